// Copies a moving range page by page. The next page is exported while the previous one is imported.
// The destination stores the cursor, so a new coordinator continues where the last one stopped.
//
// Not thread-safe. Runs on LocalShard::tasks.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_RANGE_COPY_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_RANGE_COPY_H_

#include <memory>
#include <optional>

#include "services/sharding/protocol/shard_syncer.h"

namespace synod::sharding {

class RangeCopy : public std::enable_shared_from_this<RangeCopy> {
 public:
  // The pointers must outlive the copy. `wake` schedules a call of Advance().
  struct Deps {
    LocalShard* local;
    ShardCaller* caller;
    ShardSyncer* syncer;
    std::function<void()> wake;
  };
  // Must be owned by a shared_ptr. `range` is the moving range of `map`.
  RangeCopy(Deps deps, const shardpb::ShardMap& map, const shardpb::Range& range);

  enum class Progress : uint8_t {
    kCopying,
    kCaughtUp,   // The destination lacks at most one page. Reported once per export.
    kComplete,   // The destination has everything through the source's frozen revision.
    kCompacted,  // The source has compacted changes that the destination lacks.
    kNoRoom,     // The next page would bring the destination too close to its quota.
  };
  // Starts the calls that are due. Precondition: the syncer has a status of both shards from the
  // range's current phase.
  Progress Advance();

  int64_t id() const { return id_; }

 private:
  void Export(const shardpb::Cursor& from);
  void OnExported(shardpb::ExportResponse response);
  void Import();
  void OnError(const absl::Status& error, MonotonicTime deadline);
  void Pause();

  const Deps deps_;
  const int64_t id_;
  const shardpb::Shard source_;
  const shardpb::Shard destination_;
  size_t page_bytes_;
  // Starts short, so that a lost call is soon repeated, and grows until it suits the link.
  absl::Duration timeout_ = kBatchCallTimeout;
  Progress pending_progress_ = Progress::kCopying;  // The next result of Advance().
  bool is_exporting_ = false;
  kv::Revision source_revision_ = 0;  // As known at the start of the last export.
  bool was_caught_up_ = false;        // According to the last export.
  MonotonicTime pause_end_;
  std::optional<shardpb::Import> next_page_;
  std::optional<shardpb::Cursor> import_end_;  // Set while a page is being imported.
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_RANGE_COPY_H_
