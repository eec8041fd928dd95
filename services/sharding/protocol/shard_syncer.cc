#include "services/sharding/protocol/shard_syncer.h"

#include <algorithm>
#include <set>

#include "absl/strings/escaping.h"
#include "common/base/utf8.h"
#include "services/sharding/protocol/map_rules.h"
#include "services/store/kv/shard/rollback.h"

namespace synod::sharding {
namespace {

constexpr size_t kMinShardBytesPerSecond = 64 << 10;  // The slowest supported link.
constexpr absl::Duration kMaxBriefSyncWait = absl::Seconds(1);

}  // namespace

ShardSyncer::ShardSyncer(LocalShard* local, ShardCaller* caller)
    : local_(*local),
      caller_(*caller),
      alignments_(local, etcd::kRootShard,
                  [this](const auto&, ShardCallback<cluster::Alignment> done) {
                    if (!local_.View().is_root()) return AlignThroughRoot(done);
                    AlignInRoot(local_.Now() + kBatchCallTimeout, done);
                  }) {}

void ShardSyncer::Sync(const std::string& name, kv::Revision revision, MonotonicTime deadline,
                       ShardCallback<shardpb::Status> done) {
  auto& batcher =
      batchers_.try_emplace(name, &local_, name, std::bind_front(&ShardSyncer::Send, this, name))
          .first->second;
  auto on_result = [this, name, start = local_.Now(),
                    done = std::move(done)](const absl::StatusOr<shardpb::Status>& status) {
    const ShardView view = local_.View();
    const shardpb::Shard* shard = etcd::FindShard(view.map(), name);
    // Record a failure only after a long attempt, because a client's short deadline says nothing
    // about the shard.
    if (!status.ok() && shard != nullptr &&
        (absl::IsDataLoss(status.status()) || local_.Now() - start >= kShardProbeTimeout / 2)) {
      Contact& contact = contacts_[shard->uuid()];
      if (contact.error.empty()) contact.error_start = start;
      contact.error = std::string(status.status().message());
    }
    done(status);
  };
  batcher.Add(revision, deadline, std::move(on_result));
}

void ShardSyncer::Send(const std::string& name, const std::vector<kv::Revision>& revisions,
                       ShardCallback<shardpb::Status> done) {
  const ShardView view = local_.View();
  const shardpb::Shard* shard = etcd::FindShard(view.map(), name);
  if (shard == nullptr) return done(UnknownShardError(name));
  if (view.has_stopped())
    return done(etcd::ShardStoppedError(etcd::kRootShard, view.state().stop()));
  shardpb::Request request;
  shardpb::Sync& sync = *request.mutable_sync();
  // Raise the shard to at least the compact revision, because a shard cannot compact a revision
  // that it has not reached.
  sync.set_revision(std::max(std::ranges::max(revisions), view.store->compact_revision()));
  const int64_t map_version = view.map().version();
  const int64_t auth_version = view.state().auth_version();
  if (const shardpb::Status& known = StatusOf(*shard); name != etcd::kRootShard) {
    // What this member has seen since the checkpoint is evidence too.
    shardpb::Checkpoint& seen = *sync.mutable_checkpoint();
    seen = kv::CheckpointOf(view.state(), shard->uuid());
    seen.set_revision(std::max(seen.revision(), known.revision()));
    seen.set_map_version(std::max(seen.map_version(), known.map_version()));
    seen.set_auth_version(std::max(seen.auth_version(), known.auth_version()));
    sync.set_compact_revision(view.store->compact_revision());
    if (known.map_version() < map_version) *sync.mutable_map() = view.map();
    // The users can be large, so the first call only asks whether the shard needs them.
    if (known.applied_slot() > 0 && known.auth_version() < auth_version) {
      sync.set_auth_version(auth_version);
      sync.set_auth_store(view.store->auth().Encode());
    }
  }
  // A short timeout lets the next call use new URLs, and reports the cause of a failure early.
  const absl::Duration timeout =
      kBatchCallTimeout + absl::Seconds(request.ByteSizeLong() / kMinShardBytesPerSecond);
  auto on_response = [=, this, target = *shard, compact_revision = sync.compact_revision()](
                         const shardpb::Response& response) {
    const shardpb::Status& status = response.status();
    if (status.has_stop()) {
      *contacts_[target.uuid()].status.mutable_stop() = status.stop();
      return done(etcd::ShardStoppedError(name, status.stop()));
    }
    CheckRoot(target, status, /*is_linearizable=*/false, done, [=, this] {
      OnStatus(target, status);
      // The shard also ignores what a member sends along with an outdated checkpoint.
      if (status.auth_version() < auth_version || status.map_version() < map_version ||
          std::max<kv::Revision>(status.compact_revision(), 0) < compact_revision)
        return Send(name, revisions, done);
      done(status);
    });
  };
  caller_.Call(name, std::move(request), local_.Now() + timeout,
               OrFail(done, std::move(on_response)));
}

void ShardSyncer::CheckRoot(const shardpb::Shard& shard, const shardpb::Status& status,
                            bool is_linearizable, ShardCallback<shardpb::Status> done,
                            std::function<void()> proceed) {
  std::string evidence = kv::FindRootRollback(local_.View().state(), shard, status);
  if (evidence.empty()) return proceed();
  if (!is_linearizable) {  // This member may merely lag behind the one that has synced the shard.
    return local_.Read(local_.Now() + kBatchCallTimeout, OrFail(done, [=, this](const ShardView&) {
                         CheckRoot(shard, status, /*is_linearizable=*/true, done, proceed);
                       }));
  }
  shardpb::Stop stop;
  stop.set_reason(shardpb::Stop::ROLLED_BACK);
  local_.CommitStop(stop.reason(), std::move(evidence), /*map_version=*/0,
                    [=] { done(etcd::ShardStoppedError(etcd::kRootShard, stop)); });
}

bool ShardSyncer::HasConfirmedCheckpoint(const shardpb::Shard& shard) {
  const shardpb::Status& status = StatusOf(shard);
  return status.applied_slot() > 0 && !status.has_stop() &&
         kv::IsSameCheckpoint(status.checkpoint(),
                              kv::CheckpointOf(local_.View().state(), shard.uuid()));
}

void ShardSyncer::RecordCheckpoints(const std::vector<std::string>& names, MonotonicTime deadline,
                                    ShardCallback<bool> done) {
  const ShardView view = local_.View();
  shardpb::Command command;
  for (const std::string& name : names) {
    const shardpb::Shard* const shard = etcd::FindShard(view.map(), name);
    if (shard == nullptr || !HasConfirmedCheckpoint(*shard)) continue;
    const shardpb::Status& status = StatusOf(*shard);
    shardpb::Checkpoint& next = *command.mutable_record_checkpoints()->add_checkpoints();
    next.set_uuid(shard->uuid());
    next.set_sequence(status.checkpoint().sequence() + 1);
    next.set_nonce(local_.options.random());
    next.set_revision(status.revision());
    next.set_map_version(status.map_version());
    next.set_auth_version(status.auth_version());
  }
  if (!command.has_record_checkpoints()) return done(false);
  local_.Commit(command, deadline, std::move(done));
}

void ShardSyncer::OnStatus(const shardpb::Shard& shard, const shardpb::Status& status) {
  Contact& contact = contacts_[shard.uuid()];
  contact.error.clear();
  contact.status.clear_stop();
  // Responses come from different members and can arrive out of order.
  if (status.applied_slot() < contact.status.applied_slot()) return;
  // Calling the leader saves the shard from forwarding each page. The preference changes only with
  // the leader, so that it does not keep overriding the choice of a member that is reachable.
  for (const shardpb::Status::Member& member : status.members()) {
    const bool is_new_leader =
        member.name() == status.leader() && status.leader() != contact.status.leader();
    if (is_new_leader && member.client_urls_size() > 0)
      caller_.Prefer(shard.name(), member.client_urls(0));
  }
  contact.status = status;
}

void ShardSyncer::SyncAll(std::vector<std::string> names, kv::Revision revision,
                          MonotonicTime deadline, ShardCallback<kv::Revision> done) {
  if (const ShardView view = local_.View(); names.empty()) {
    for (const shardpb::Shard& shard : view.map().shards()) names.push_back(shard.name());
  }
  RunAll<shardpb::Status>(
      names.size(),
      [&](size_t i, ShardCallback<shardpb::Status> synced) {
        Sync(names[i], revision, deadline, std::move(synced));
      },
      [this, revision, done](const std::vector<absl::StatusOr<shardpb::Status>>& results) {
        kv::Revision highest = revision;
        for (const absl::StatusOr<shardpb::Status>& result : results) {
          if (!result.ok() && !absl::IsNotFound(result.status())) return done(result.status());
          // The root has passed all writes of a shard that was removed in the meantime.
          highest =
              std::max(highest, result.ok() ? result->revision() : local_.View().store->revision());
        }
        done(highest);
      });
}

// The first round of syncs finds the highest revision, and the second raises the lagging shards to
// it. Later writes are ignored, because a busy shard would otherwise keep the alignment from
// ending.
void ShardSyncer::Align(const std::vector<std::string>& names, MonotonicTime deadline,
                        ShardCallback<kv::Revision> done) {
  auto on_synced = [=, this](kv::Revision revision) {
    const ShardView view = local_.View();
    std::vector<std::string> lagging;
    for (const shardpb::Shard& shard : view.map().shards()) {
      const bool is_lagging =
          shard.name() == etcd::kRootShard
              ? view.store->revision() < revision
              : (names.empty() || std::ranges::count(names, shard.name()) > 0) &&
                    StatusOf(shard).revision() < revision;
      if (is_lagging) lagging.push_back(shard.name());
    }
    if (lagging.empty()) return done(revision);
    SyncAll(lagging, revision, deadline, OrFail(done, [=](kv::Revision) { done(revision); }));
  };
  SyncAll(names, local_.View().store->revision(), deadline, OrFail(done, std::move(on_synced)));
}

void ShardSyncer::SyncBriefly(
    const std::vector<std::string>& names, kv::Revision revision, MonotonicTime deadline,
    std::function<void(std::vector<absl::StatusOr<shardpb::Status>>)> done) {
  const MonotonicTime brief_deadline = local_.Now() + (deadline - local_.Now()) / 3;
  const auto sync = [&](size_t i, ShardCallback<shardpb::Status> synced) {
    const std::string& name = names[i];
    if (name == etcd::kRootShard) return Sync(name, revision, deadline, std::move(synced));
    const MonotonicTime end =
        std::min(brief_deadline, caller_.BriefDeadline(name, kMaxBriefSyncWait));
    if (!caller_.HasTimedOut(name, kMaxBriefSyncWait))
      return Sync(name, revision, end, std::move(synced));
    // Writes wait for alignments, so a dead shard must cost them only one timeout. This sync ends
    // the silence when the shard is back.
    Sync(name, revision, end, [](const auto&) {});
    synced(ShardUnavailableError(name));
  };
  RunAll<shardpb::Status>(names.size(), sync, std::move(done));
}

void ShardSyncer::SyncReachable(std::function<void(const std::vector<std::string>&)> done) {
  const ShardView view = local_.View();
  std::vector<std::string> names;
  for (const shardpb::Shard& shard : view.map().shards()) {
    if (shard.name() != etcd::kRootShard) names.push_back(shard.name());
  }
  SyncBriefly(names, /*revision=*/0, local_.Now() + kBatchCallTimeout, [=](const auto& statuses) {
    std::vector<std::string> skipped;
    for (size_t i = 0; i < names.size(); ++i) {
      if (absl::IsUnavailable(statuses[i].status())) skipped.push_back(names[i]);
    }
    done(skipped);
  });
}

// A batch may wait longer for a dead shard than the caller can. The caller must still learn the
// revisions of the other shards, so the root then aligns them separately.
void ShardSyncer::AlignReachable(MonotonicTime deadline, ShardCallback<cluster::Alignment> done) {
  const bool is_root = local_.View().is_root();
  alignments_.Add({}, local_.Now() + (deadline - local_.Now()) / (is_root ? 4 : 2),
                  [=, this](const absl::StatusOr<cluster::Alignment>& alignment) {
                    if (!alignment.ok() && is_root) return AlignInRoot(deadline, done);
                    done(alignment.value_or(cluster::Alignment()));
                  });
}

// The rounds are those of Align(). The root's own sync is the linearizable read, after which the
// map shows whether a range has moved to a shard that was not asked.
void ShardSyncer::AlignInRoot(MonotonicTime deadline, ShardCallback<cluster::Alignment> done) {
  const ShardView view = local_.View();
  std::set<std::string> shards;
  for (const shardpb::Range& range : view.map().ranges())
    shards.insert({range.owner(), range.other().empty() ? range.owner() : range.other()});
  shards.erase(etcd::kRootShard);
  std::vector<std::string> names{etcd::kRootShard};
  names.insert(names.end(), shards.begin(), shards.end());
  const auto on_synced = [=, this, version = view.map().version()](const auto& statuses) {
    if (!statuses.front().ok()) return done(statuses.front().status());
    if (local_.View().map().version() != version) return AlignInRoot(deadline, done);
    cluster::Alignment alignment{.is_complete = true};
    for (const absl::StatusOr<shardpb::Status>& status : statuses) {
      alignment.is_complete &= status.ok();
      if (status.ok()) alignment.revision = std::max(alignment.revision, status->revision());
    }
    std::vector<std::string> lagging;
    for (size_t i = 0; i < names.size(); ++i) {
      if (statuses[i].ok() && statuses[i]->revision() < alignment.revision)
        lagging.push_back(names[i]);
    }
    SyncBriefly(lagging, alignment.revision, deadline, [=, this](const auto& raised) mutable {
      // A range may have left its source before that was raised.
      if (local_.View().map().version() != version) return AlignInRoot(deadline, done);
      for (size_t i = 0; i < lagging.size(); ++i) {
        if (!raised[i].ok() && lagging[i] == etcd::kRootShard) return done(raised[i].status());
        alignment.is_complete &= raised[i].ok();
      }
      done(alignment);
    });
  };
  SyncBriefly(names, view.store->revision(), deadline, on_synced);
}

void ShardSyncer::AlignThroughRoot(ShardCallback<cluster::Alignment> done) {
  shardpb::Request request;
  request.mutable_align()->set_only_reachable(true);
  request.mutable_align()->set_revision(local_.View().store->revision());
  const absl::Duration max_wait = 2 * kMaxBriefSyncWait;  // The root may wait for another shard.
  if (caller_.HasTimedOut(etcd::kRootShard, max_wait)) {
    // One call at a time is enough to notice that the root is back.
    if (!std::exchange(is_probing_root_, true)) {
      caller_.Call(etcd::kRootShard, std::move(request), local_.Now() + kBatchCallTimeout,
                   [this](const auto&) { is_probing_root_ = false; });
    }
    return done(cluster::Alignment());
  }
  const auto on_response = [=, this](const absl::StatusOr<shardpb::Response>& response) {
    if (!response.ok()) return done(cluster::Alignment());
    const cluster::Alignment alignment{response->align().revision(),
                                       !response->align().is_incomplete()};
    if (local_.View().store->revision() >= alignment.revision) return done(alignment);
    // Catch up with a linearizable read, because another member of this shard has received the
    // Sync.
    local_.Read(local_.Now() + kBatchCallTimeout,
                OrFail(done, [done, alignment](const ShardView&) { done(alignment); }));
  };
  caller_.CallBriefly(etcd::kRootShard, std::move(request), max_wait, on_response);
}

void ShardSyncer::PrepareCompaction(kv::Revision revision, MonotonicTime deadline,
                                    StatusCallback done) {
  // Wait only until halfway to the deadline, because the compaction itself needs the other half of
  // the time.
  const MonotonicTime halfway = local_.Now() + (deadline - local_.Now()) / 2;
  if (revision <= local_.View().store->revision())
    return AwaitCopy(revision, halfway, std::move(done));
  Align({}, halfway, [=, this](const absl::StatusOr<kv::Revision>& aligned) {
    // The coordinator may have raised the revision even though one shard is unavailable.
    if (revision > local_.View().store->revision()) return done(aligned.status());
    AwaitCopy(revision, halfway, done);
  });
}

void ShardSyncer::AwaitCopy(kv::Revision revision, MonotonicTime deadline, StatusCallback done) {
  const ShardView view = local_.View();
  const shardpb::Range* range = etcd::FindMovingRange(view.map());
  if (range == nullptr || local_.Now() >= deadline) return done(absl::OkStatus());
  auto on_synced = [=, this](const absl::StatusOr<shardpb::Status>& status) {
    if (!status.ok() || status->copy().cursor().revision() >= revision)
      return done(absl::OkStatus());
    local_.tasks.RunAfter(kShardRetryDelay, [=, this] { AwaitCopy(revision, deadline, done); });
  };
  Sync(range->other(), /*revision=*/0, deadline, std::move(on_synced));
}

shardpb::Report ShardSyncer::MakeReport(const shardpb::ShardMap& map) {
  shardpb::Report report;
  report.set_compact_revision(std::max<kv::Revision>(local_.View().store->compact_revision(), 0));
  for (const shardpb::Shard& shard : map.shards()) {
    const auto& [status, error, error_start] = contacts_[shard.uuid()];
    shardpb::Report::ShardState& entry = *report.add_shards();
    entry.set_name(shard.name());
    // Escape a binary message, because a protobuf string must be valid UTF-8.
    entry.set_error(IsUtf8(error) ? error : absl::CHexEscape(error));
    if (!error.empty())
      entry.set_unreachable_ms(absl::ToInt64Milliseconds(local_.Now() - error_start));
    entry.set_revision(status.revision());
    entry.set_map_version(status.map_version());
    *entry.mutable_alarms() = status.alarms();
    entry.set_db_size_bytes(status.db_size_bytes());
    entry.set_leader(status.leader());
    if (status.has_stop()) *entry.mutable_stop() = status.stop();
    entry.set_member_count(static_cast<uint32_t>(status.members_size()));
  }
  const shardpb::Range* range = etcd::FindMovingRange(map);
  if (range == nullptr) return report;
  const shardpb::Status& source = StatusOf(*etcd::FindShard(map, range->owner()));
  const shardpb::Status& destination = StatusOf(*etcd::FindShard(map, range->other()));
  // Older statuses would describe a previous copy.
  if (std::min(source.map_version(), destination.map_version()) < range->copy_id()) return report;
  report.set_total_keys(source.moving_keys());
  report.set_copied_keys(destination.moving_keys());
  report.set_copied_bytes(destination.copy().imported_bytes());
  if (const kv::Revision copied = destination.copy().cursor().revision(); copied > 0)
    report.set_lag_revisions(std::max<int64_t>(source.revision() - copied, 0));
  return report;
}

}  // namespace synod::sharding
