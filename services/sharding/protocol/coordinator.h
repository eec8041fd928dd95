// Runs on the root's leader. Keeps the shards in sync, and takes ranges through their phases (see
// docs/internals/sharding-protocol.md).
//
// Each step is derived from the map and from the shards' responses, and is committed only if the
// map is still the same. A new leader therefore needs no other state, and a deposed one does no
// harm.
//
// Not thread-safe. Runs on LocalShard::tasks.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_COORDINATOR_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_COORDINATOR_H_

#include <map>
#include <memory>
#include <optional>
#include <string>

#include "absl/functional/function_ref.h"
#include "services/sharding/protocol/map_rules.h"
#include "services/sharding/protocol/range_copy.h"

namespace synod::sharding {

class Coordinator : public std::enable_shared_from_this<Coordinator> {
 public:
  using Deps = RangeCopy::Deps;

  // Must be owned by a shared_ptr. A coordinator serves one period of leadership.
  explicit Coordinator(Deps deps) : deps_(std::move(deps)), local_(*deps_.local) {}

  // Starts the steps that are due. Call it after each change of the map, and when `wake` asks for
  // it.
  void Advance(const ShardView& view);
  // Records a checkpoint of each shard after its next sync, although the shard has not changed.
  void RequestCheckpoints() {
    for (auto& [uuid, work] : work_) work.has_checkpoint = false;
  }

 private:
  // The coordinator's calls to one shard. At most one sync and one purge are in flight.
  struct ShardWork {
    enum class Contact : uint8_t { kNone, kUp, kDown };

    Contact contact = Contact::kNone;
    bool is_syncing = false;
    int64_t sent_map_version = 0;
    MonotonicTime next_sync_time;
    MonotonicTime next_cover_time;  // See MaybeCoverIsolation().
    // The last sync has shown changes that the shard's checkpoint does not cover.
    bool needs_checkpoint = false;
    bool has_checkpoint = false;  // This coordinator has proposed one since the last request.
    bool is_purging = false;
    // The phase version of the last purge that the shard has completed, by prefix.
    std::map<std::string, int64_t> purged;
  };
  // The search for clients that the running move would break.
  struct Observation {
    int64_t move_id = 0;
    // Infinite while a poll is in flight.
    MonotonicTime next_poll_time = {};
    std::optional<MonotonicTime> end_time = {};  // Set once the source's members are observing.
    // The members stop observing at this time unless they are polled. The observation must then
    // start over, because it has a gap.
    MonotonicTime expiry = MonotonicTime::InfiniteFuture();
    int incomplete_polls = 0;   // Consecutive polls that have missed a running member.
    bool is_complete = false;   // The range may be frozen.
    std::string conflict = {};  // If not empty, the reason for aborting the move.
  };

  // Syncs `shard` to `revision` if the interval has passed or the map has changed.
  void MaybeSync(const shardpb::ShardMap& map, const shardpb::Shard& shard, kv::Revision revision);
  // A shard that has been rolled back to before its Join rejects the root's credentials. After
  // another Join, the next sync stops it. The call does not change any other shard.
  void RepeatJoin(const std::string& name);
  // Records the checkpoints of all shards that need one, unless another record is pending.
  void MaybeRecordCheckpoints(const shardpb::ShardMap& map);
  // Adds the revisions at which `shard` has written without the root to the unordered ones.
  void MaybeCoverIsolation(const shardpb::Shard& shard);
  // Copies changes of a shard's membership into the map, from which balancers learn them.
  void MaybeUpdateUrls(const shardpb::ShardMap& map, const std::string& name);
  // Returns null unless the shard has responded to this coordinator and knows the phase of `range`.
  const shardpb::Status* StatusInPhase(const shardpb::ShardMap& map, const std::string& name,
                                       const shardpb::Range& range);

  void AdvanceMove(const shardpb::ShardMap& map);
  void AdvanceCopy(const shardpb::ShardMap& map, const shardpb::Range& range);
  void MaybeObserve(const shardpb::ShardMap& map, const shardpb::Status& source);
  void OnObserved(const shardpb::Move& move, MonotonicTime start,
                  const absl::StatusOr<shardpb::CheckMoveResponse>& result);
  void Fail(const shardpb::ShardMap& map, MoveRecovery recovery, const std::string& error);

  void AdvancePurge(const shardpb::ShardMap& map, const shardpb::Range& range);
  // Returns true if the shard has erased its copy of `range`. Otherwise continues to erase it.
  bool EnsurePurged(const shardpb::ShardMap& map, const std::string& name,
                    const shardpb::Range& range);

  // Proposes the successor of `map`, unless another change is pending. Dropping a change is safe,
  // because a later Advance() derives it again if it is still needed.
  void Change(const shardpb::ShardMap& map, absl::FunctionRef<void(shardpb::ShardMap&)> edit);

  const Deps deps_;
  LocalShard& local_;
  // Keyed by UUID. Entries are never erased, because callbacks refer to them.
  std::map<std::string, ShardWork> work_;
  bool is_changing_map_ = false;
  bool is_recording_checkpoints_ = false;
  bool is_covering_isolation_ = false;
  std::shared_ptr<RangeCopy> copy_;
  Observation observation_;
  // The moving range's phase, and when this coordinator first saw it.
  int64_t phase_version_ = 0;
  MonotonicTime phase_start_;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_COORDINATOR_H_
