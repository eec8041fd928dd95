#include "services/sharding/protocol/coordinator.h"

#include <algorithm>
#include <set>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "services/sharding/protocol/conflicts.h"
#include "services/store/kv/shard/rollback.h"

namespace synod::sharding {
namespace {

constexpr absl::Duration kObservationLifetime = absl::Seconds(10);  // See ObserveRequest.
// The peers of a member that has just failed need some time to notice that.
constexpr int kMaxIncompletePolls = 8;
// A shard that the root reaches, but that cannot reach the root, reports a new isolation after each
// write. Covering one changes the map, which causes the next sync at once.
constexpr absl::Duration kMinCoverInterval = absl::Seconds(1);

bool HasChangedSince(const shardpb::Checkpoint& checkpoint, const shardpb::Status& status) {
  return status.revision() != checkpoint.revision() ||
         status.map_version() != checkpoint.map_version() ||
         status.auth_version() != checkpoint.auth_version();
}

}  // namespace

using shardpb::Range;
using shardpb::ShardMap;

void Coordinator::Advance(const ShardView& view) {
  const ShardMap& map = view.map();
  // All shards follow the highest revision, because Kubernetes compacts all of them at one
  // revision. They must also pass the unordered revisions, from which no watcher can start.
  kv::Revision revision = std::max(view.store->revision(), etcd::LastUnorderedRevision(map) + 1);
  for (const shardpb::Shard& shard : map.shards())
    revision = std::max(revision, deps_.syncer->StatusOf(shard).revision());
  for (const shardpb::Shard& shard : map.shards()) MaybeSync(map, shard, revision);
  MaybeRecordCheckpoints(map);
  for (const shardpb::Shard& shard : map.shards()) MaybeCoverIsolation(shard);
  AdvanceMove(map);
  for (const Range& range : map.ranges()) AdvancePurge(map, range);
}

void Coordinator::MaybeSync(const ShardMap& map, const shardpb::Shard& shard,
                            kv::Revision revision) {
  ShardWork& work = work_[shard.uuid()];
  const MonotonicTime now = local_.Now();
  if (work.is_syncing || (now < work.next_sync_time && work.sent_map_version == map.version()))
    return;
  work.is_syncing = true;
  work.sent_map_version = map.version();
  work.next_sync_time = now + local_.options.sync_interval;
  local_.tasks.RunAt(work.next_sync_time, deps_.wake);
  auto on_synced = [this, self = shared_from_this(), &work, name = shard.name(),
                    uuid = shard.uuid()](const absl::StatusOr<shardpb::Status>& status) {
    using enum ShardWork::Contact;
    const auto previous = std::exchange(work.contact, status.ok() ? kUp : kDown);
    if (status.ok() && previous == kDown)
      local_.logger.Info("shard is reachable again").With("shard", name);
    if (absl::IsUnavailable(status.status()) && previous != kDown) {
      local_.logger.Warn("shard is unreachable")
          .AsTransition()
          .With("shard", name)
          .With("error", status.status().message());
    }
    if (status.ok()) MaybeUpdateUrls(local_.View().map(), name);
    if (absl::IsUnavailable(status.status())) RepeatJoin(name);
    // A new coordinator always records one, so that two copies of the root differ at once.
    work.needs_checkpoint =
        status.ok() && name != etcd::kRootShard &&
        (!work.has_checkpoint ||
         HasChangedSince(kv::CheckpointOf(local_.View().state(), uuid), *status));
    work.is_syncing = false;
    deps_.wake();
  };
  deps_.syncer->Sync(shard.name(), revision, now + kBatchCallTimeout, std::move(on_synced));
}

void Coordinator::RepeatJoin(const std::string& name) {
  const ShardView view = local_.View();
  const shardpb::Shard* const shard = etcd::FindShard(view.map(), name);
  if (shard == nullptr || name == etcd::kRootShard) return;
  deps_.caller->CallCluster(*shard, MakeJoinRequest(view.state(), view.map(), *shard),
                            local_.Now() + kShardProbeTimeout, [](const auto&) {});
}

void Coordinator::MaybeRecordCheckpoints(const ShardMap& map) {
  if (is_recording_checkpoints_) return;
  std::vector<std::string> names;
  for (const shardpb::Shard& shard : map.shards()) {
    ShardWork& work = work_[shard.uuid()];
    if (!std::exchange(work.needs_checkpoint, false)) continue;
    work.has_checkpoint = true;
    names.push_back(shard.name());
  }
  if (names.empty()) return;
  is_recording_checkpoints_ = true;
  deps_.syncer->RecordCheckpoints(names, local_.Now() + kBatchCallTimeout,
                                  [this, self = shared_from_this()](const absl::StatusOr<bool>&) {
                                    is_recording_checkpoints_ = false;
                                    deps_.wake();
                                  });
}

void Coordinator::MaybeCoverIsolation(const shardpb::Shard& shard) {
  const shardpb::Status& status = deps_.syncer->StatusOf(shard);
  if (status.isolation().count() <= shard.isolation_count() || is_covering_isolation_) return;
  ShardWork& work = work_[shard.uuid()];
  if (local_.Now() < work.next_cover_time) return;  // A later sync wakes the coordinator.
  work.next_cover_time = local_.Now() + kMinCoverInterval;
  is_covering_isolation_ = true;

  // The read follows the status, so it covers what clients saw here before the shard's writes.
  const auto on_read = [this, self = shared_from_this(), uuid = shard.uuid(),
                        status](const absl::StatusOr<ShardView>& view) {
    is_covering_isolation_ = false;
    if (!view.ok()) return;
    const kv::Revision revision = std::max(status.revision(), view->store->revision());
    Change(view->map(), std::bind_front(CoverIsolation, uuid, status.isolation(), revision));
  };
  local_.Read(local_.Now() + kBatchCallTimeout, on_read);
}

void Coordinator::MaybeUpdateUrls(const ShardMap& map, const std::string& name) {
  const shardpb::Shard* shard = etcd::FindShard(map, name);
  if (shard == nullptr) return;
  const std::set<std::string> old_urls(shard->client_urls().begin(), shard->client_urls().end());
  std::set<std::string> urls;
  for (const shardpb::Status::Member& member : deps_.syncer->StatusOf(*shard).members()) {
    urls.insert(member.client_urls().begin(), member.client_urls().end());
    // Keep the old URLs, because the responding member may not know the URLs of a member that is
    // down.
    if (member.client_urls().empty()) urls.insert(old_urls.begin(), old_urls.end());
  }
  if (urls.empty() || urls == old_urls) return;
  Change(map, [&](ShardMap& next) {
    for (shardpb::Shard& entry : *next.mutable_shards()) {
      if (entry.name() == name) entry.mutable_client_urls()->Assign(urls.begin(), urls.end());
    }
  });
}

const shardpb::Status* Coordinator::StatusInPhase(const ShardMap& map, const std::string& name,
                                                  const Range& range) {
  const shardpb::Shard& shard = *etcd::FindShard(map, name);
  const shardpb::Status& status = deps_.syncer->StatusOf(shard);
  const bool is_current = work_[shard.uuid()].contact == ShardWork::Contact::kUp &&
                          status.map_version() >= range.phase_version();
  return is_current ? &status : nullptr;
}

void Coordinator::AdvanceMove(const ShardMap& map) {
  const Range* range = etcd::FindMovingRange(map);
  if (range == nullptr) {
    copy_.reset();
    if (map.move().state() != shardpb::Move::RUNNING) return;
    // A restarted move must wait until its previous copy has been purged.
    const Range* previous = etcd::FindRange(map, map.move().prefix());
    if (previous == nullptr || previous->phase() == Range::STABLE) Change(map, StartCopy);
    return;
  }
  SYNOD_CHECK(map.move().state() == shardpb::Move::RUNNING &&
              map.move().prefix() == range->prefix());
  // Kubernetes fails consistent reads after three seconds, so only a forced move freezes for
  // longer.
  const int doublings = std::min(map.move().failures(), map.move().force() ? kMaxMoveRetries : 1);
  const absl::Duration max_freeze = local_.options.max_freeze * (1 << doublings);
  if (phase_version_ != range->phase_version()) {
    phase_version_ = range->phase_version();
    phase_start_ = local_.Now();
    local_.tasks.RunAfter(max_freeze, deps_.wake);
  }
  // This comes first so that a hand-over that is ready takes precedence over the timeout.
  AdvanceCopy(map, *range);
  if (range->phase() == Range::FROZEN && local_.Now() >= phase_start_ + max_freeze) {
    Fail(map, MoveRecovery::kThaw,
         absl::StrCat("the hand-over took more than ", absl::FormatDuration(max_freeze),
                      map.move().force() ? "" : "; on a slow link, use --force"));
  }
}

void Coordinator::AdvanceCopy(const ShardMap& map, const Range& range) {
  const shardpb::Status* source = StatusInPhase(map, range.owner(), range);
  const shardpb::Status* destination = StatusInPhase(map, range.other(), range);
  if (source == nullptr || destination == nullptr) return;
  if (destination->alarms_size() > 0)
    return Fail(map, MoveRecovery::kAbort,
                absl::StrCat("shard ", range.other(), " has a ", destination->alarms(0),
                             " alarm; fix its cause and run 'synodctl alarm disarm'"));
  // A NOSPACE alarm of the source is no obstacle, because the move is a way to free space.
  if (std::count(source->alarms().begin(), source->alarms().end(), "CORRUPT") > 0)
    return Fail(map, MoveRecovery::kAbort,
                absl::StrCat("shard ", range.owner(), " has a CORRUPT alarm"));
  MaybeObserve(map, *source);
  if (!observation_.conflict.empty()) return Fail(map, MoveRecovery::kAbort, observation_.conflict);

  if (copy_ == nullptr || copy_->id() != range.copy_id())
    copy_ = std::make_shared<RangeCopy>(deps_, map, range);
  switch (copy_->Advance()) {
    case RangeCopy::Progress::kCopying:
      return;
    case RangeCopy::Progress::kCaughtUp:
      if (range.phase() != Range::COPYING || !observation_.is_complete) return;
      // The writes that a failed hand-over has delayed need time to complete before the next
      // freeze.
      if (map.move().failures() > 0 && local_.Now() < phase_start_ + local_.options.max_freeze)
        return;
      return Change(map, FreezeRange);
    case RangeCopy::Progress::kComplete:
      // Check the phase again, because the shards' statuses may be newer than `map`.
      if (range.phase() != Range::FROZEN) return;
      // The hand-over cannot be undone, so the copy is checked independently of its cursor.
      if (source->moving_keys() != destination->moving_keys()) {
        return Fail(map, MoveRecovery::kAbort,
                    absl::StrCat("the copy has ", destination->moving_keys(), " keys instead of ",
                                 source->moving_keys()));
      }
      return Change(map, std::bind_front(HandOverRange, source->frozen_revision()));
    case RangeCopy::Progress::kCompacted:
      return Fail(map, MoveRecovery::kRestart,
                  "a compaction removed changes that had not been copied yet");
    case RangeCopy::Progress::kFailed:
      return Fail(map, MoveRecovery::kAbort, copy_->failure());
  }
}

void Coordinator::MaybeObserve(const ShardMap& map, const shardpb::Status& source) {
  const shardpb::Move& move = map.move();
  const MonotonicTime start = local_.Now();
  if (observation_.move_id != move.id() || start >= observation_.expiry)
    observation_ = {.move_id = move.id(), .is_complete = move.force()};
  if (move.force() || start < observation_.next_poll_time) return;
  observation_.next_poll_time = MonotonicTime::InfiniteFuture();
  shardpb::ObserveRequest request;
  request.set_id(move.id());
  request.set_prefix(move.prefix());
  request.set_destination(move.destination());
  CollectConflicts(*deps_.caller, *etcd::FindShard(map, move.source()), source, request,
                   start + kShardProbeTimeout,
                   std::bind_front(&Coordinator::OnObserved, shared_from_this(), move, start));
}

void Coordinator::OnObserved(const shardpb::Move& move, MonotonicTime start,
                             const absl::StatusOr<shardpb::CheckMoveResponse>& result) {
  if (observation_.move_id != move.id()) return;
  observation_.next_poll_time = local_.Now() + local_.options.sync_interval;
  const bool is_incomplete = absl::IsFailedPrecondition(result.status());
  observation_.incomplete_polls = is_incomplete ? observation_.incomplete_polls + 1 : 0;
  if (observation_.incomplete_polls >= kMaxIncompletePolls)
    observation_.conflict = std::string(result.status().message());
  if (!result.ok()) {
    observation_.is_complete = false;
    local_.logger.Warn("failed to observe the clients of a range; will retry")
        .With("error", result.status().message());
    return;
  }
  for (const std::string& member : result->unobserved_members())
    local_.logger.Warn("a move cannot observe the clients of a member").With("member", member);
  if (result->conflicts_size() > 0) observation_.conflict = DescribeConflict(result->conflicts(0));
  observation_.expiry = start + kObservationLifetime;
  // The first poll only starts the observation.
  observation_.is_complete = observation_.end_time && start >= *observation_.end_time;
  if (!observation_.end_time)
    observation_.end_time = local_.Now() + absl::Milliseconds(move.observe_ms());
  deps_.wake();
}

void Coordinator::Fail(const ShardMap& map, MoveRecovery recovery, const std::string& error) {
  Change(map, [&](ShardMap& next) { FailMove(recovery, error, next); });
}

void Coordinator::AdvancePurge(const ShardMap& map, const Range& range) {
  if (range.phase() == Range::MOVED) {
    // The previous owner serves the history through the final revision, and the new owner redirects
    // readers to it. The copy is needed until both report that history as compacted.
    const auto has_compacted = [&](const std::string& name) {
      const shardpb::Status* status = StatusInPhase(map, name, range);
      return status != nullptr && status->compact_revision() > range.final_revision();
    };
    if (has_compacted(range.owner()) && has_compacted(range.other()))
      Change(map, std::bind_front(StartPurge, range.prefix()));
  } else if (range.phase() == Range::PURGING || range.phase() == Range::DISCARDING) {
    // Erase the other shard's copy. A discarded range is first erased in its owner too.
    if (range.phase() == Range::DISCARDING && !EnsurePurged(map, range.owner(), range)) return;
    // The copy may be the last one if the owner has stopped or cannot be reached.
    if (StatusInPhase(map, range.owner(), range) == nullptr) return;
    if (!range.other().empty() && !EnsurePurged(map, range.other(), range)) return;
    Change(map, std::bind_front(FinishPurge, range.prefix()));
  }
}

bool Coordinator::EnsurePurged(const ShardMap& map, const std::string& name, const Range& range) {
  ShardWork& work = work_[etcd::FindShard(map, name)->uuid()];
  if (work.purged[range.prefix()] == range.phase_version()) return true;
  if (work.is_purging || StatusInPhase(map, name, range) == nullptr) return false;
  work.is_purging = true;
  shardpb::Request request;
  request.mutable_purge()->set_prefix(range.prefix());
  request.mutable_purge()->set_phase_version(range.phase_version());
  auto on_response = [this, self = shared_from_this(), &work,
                      range](const absl::StatusOr<shardpb::Response>& response) {
    work.is_purging = false;
    // Leave a failed purge to the next sync, which wakes the coordinator and so paces the retries.
    if (!response.ok()) return;
    if (response->purge().is_complete()) work.purged[range.prefix()] = range.phase_version();
    deps_.wake();
  };
  deps_.caller->Call(name, std::move(request), local_.Now() + kBatchCallTimeout,
                     std::move(on_response));
  return false;
}

void Coordinator::Change(const ShardMap& map, absl::FunctionRef<void(ShardMap&)> edit) {
  if (std::exchange(is_changing_map_, true)) return;
  shardpb::Command command;
  ShardMap& next = *command.mutable_change_map()->mutable_map() = map;
  next.set_version(map.version() + 1);
  edit(next);
  auto on_committed = [this, self = shared_from_this()](const absl::StatusOr<bool>& is_accepted) {
    SYNOD_CHECK(is_changing_map_);
    is_changing_map_ = false;
    local_.tasks.RunAfter(is_accepted.value_or(false) ? absl::ZeroDuration() : kShardRetryDelay,
                          deps_.wake);
  };
  local_.Commit(command, local_.Now() + kBatchCallTimeout, std::move(on_committed));
}

}  // namespace synod::sharding
