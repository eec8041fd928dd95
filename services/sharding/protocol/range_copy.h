// Copies a moving range page by page. The next page is exported while the previous one is imported.
// The destination stores the cursor, so a new coordinator continues where the last one stopped.
//
// The copy is a pipeline of two stages, each of which holds at most one page:
//
//   export:  kIdle --Export()--> kRunning --OnExported()--> kPageReady --PassPage()--> kIdle
//   import:  kIdle --Import()--> kRunning --OnImported()--> kIdle
//
// An export that fails or finds nothing new returns to kIdle directly. A failed call is never
// repeated as such. The next export starts at the destination's cursor, and the destination rejects
// a page that starts anywhere else, so lost and duplicate calls are harmless.
//
// Not thread-safe. Runs on LocalShard::tasks.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_RANGE_COPY_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_RANGE_COPY_H_

#include <memory>
#include <optional>
#include <string>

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
    kFailed,     // The copy cannot continue without an operator. See failure().
  };
  // Starts the calls that are due, and returns the progress since the previous call.
  // Precondition: the syncer has a status of both shards from the
  // range's current phase.
  Progress Advance();

  int64_t id() const { return id_; }  // See Range.copy_id.
  const std::string& failure() const { return failure_; }

 private:
  enum class ExportState : uint8_t { kIdle, kRunning, kPageReady };
  enum class ImportState : uint8_t { kIdle, kRunning };
  enum class Pace : uint8_t {
    kStreaming,  // The source has more data, so exports follow each other without a pause.
    kPolling,    // The last export reached the source's revision.
  };

  bool IsExportDue(bool is_frozen) const;
  void Export(const shardpb::Cursor& from);
  void OnExported(MonotonicTime deadline, absl::StatusOr<shardpb::Response> response);
  // Imports the exported page if it starts at the destination's `cursor`, and otherwise drops it.
  void PassPage(const shardpb::Cursor& cursor);
  void Import(shardpb::Import page);
  void OnImported(MonotonicTime deadline, const absl::StatusOr<shardpb::Response>& response);
  void OnError(const absl::Status& error, MonotonicTime deadline);
  void PauseExports();

  const Deps deps_;
  const int64_t id_;
  const shardpb::Shard source_;
  const shardpb::Shard destination_;
  size_t page_bytes_;
  // The timeout starts short, so that a lost call is soon repeated, and grows on a slow link.
  absl::Duration timeout_ = kBatchCallTimeout;
  Progress pending_progress_ = Progress::kCopying;  // The next result of Advance().
  std::string failure_;
  std::optional<MonotonicTime> blocked_since_;  // Since when exports have needed an operator.

  ExportState export_state_ = ExportState::kIdle;
  Pace pace_ = Pace::kStreaming;
  MonotonicTime pause_end_;
  kv::Revision source_revision_ = 0;  // The source's known revision when the last export started.
  shardpb::Import exported_page_;     // Valid in kPageReady.

  ImportState import_state_ = ImportState::kIdle;
  shardpb::Cursor import_end_;  // In kRunning, the destination's cursor if the import succeeds.
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_RANGE_COPY_H_
