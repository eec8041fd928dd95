#include "services/store/kv/shard/shard_commands.h"

#include <algorithm>
#include <limits>
#include <optional>
#include <utility>

#include "absl/strings/match.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/store/kv/auth/logins.h"
#include "services/store/kv/lease/leases.h"
#include "services/store/kv/shard/export.h"
#include "services/store/kv/shard/grant_fences.h"
#include "services/store/kv/shard/import.h"
#include "services/store/kv/shard/rollback.h"

namespace synod::kv {
namespace {

// Changing this limit, or those in common/etcd/shard_map.h, requires a new cluster version.
constexpr size_t kMaxShardMapBytes = 1 << 20;

// Returns true if a revision or version leaves room for any number of increments.
bool IsValidCounter(int64_t value) {
  return value >= 0 && value <= std::numeric_limits<int64_t>::max() / 4 * 3;
}

// A map comes from another process. The rest of the store relies on the properties checked here,
// in particular that the ranges are sorted and disjoint, and that at most one of them is moving.
bool IsValidMap(const shardpb::ShardMap& map) {
  if (map.version() == 0 || !IsValidCounter(map.version()) ||
      !IsValidCounter(map.final_revision()) || map.shards().empty() ||
      map.shards(0).name() != etcd::kRootShard || map.shards_size() > etcd::kMaxShards ||
      map.ranges_size() > etcd::kMaxShardRanges || map.ByteSizeLong() > kMaxShardMapBytes) {
    return false;
  }
  for (const shardpb::Shard& shard : map.shards()) {
    if (shard.name().empty() || etcd::FindShard(map, shard.name()) != &shard) return false;
  }
  for (const shardpb::RevisionSpan& span : map.unordered()) {
    if (!IsValidCounter(span.last())) return false;
  }
  absl::string_view previous;
  int moving_count = 0;
  for (const shardpb::Range& range : map.ranges()) {
    const bool follows_previous = range.prefix() > previous &&
                                  (previous.empty() || !absl::StartsWith(range.prefix(), previous));
    if (!follows_previous || range.prefix().size() > etcd::kMaxShardPrefixBytes ||
        !shardpb::Range::Phase_IsValid(range.phase()) || !IsValidCounter(range.final_revision()) ||
        etcd::FindShard(map, range.owner()) == nullptr) {
      return false;
    }
    // An owner must never import or purge the keys that it serves.
    if (range.owner() == range.other() && range.phase() != shardpb::Range::DISCARDING) return false;
    moving_count +=
        range.phase() == shardpb::Range::COPYING || range.phase() == shardpb::Range::FROZEN;
    previous = range.prefix();
  }
  return moving_count <= 1;
}

bool IsValidPage(const shardpb::Import& page, absl::string_view prefix) {
  const auto is_valid = [&](const shardpb::Import::Key& key) {
    if (key.version() != 0 && key.mod_revision() <= 0) return false;
    return absl::StartsWith(key.key(), prefix) && IsValidCounter(key.version()) &&
           key.mod_revision() <= page.to().revision() + 1;
  };
  return IsValidCounter(page.to().revision()) &&
         std::all_of(page.keys().begin(), page.keys().end(), is_valid);
}

int64_t CoveredIsolationCount(const shardpb::ShardState& state) {
  const shardpb::Shard* const shard = etcd::FindShard(state.map(), state.name());
  return shard != nullptr ? shard->isolation_count() : 0;
}

bool MustPurge(const shardpb::Range& range, absl::string_view name) {
  if (range.phase() == shardpb::Range::PURGING) return range.other() == name;
  return range.phase() == shardpb::Range::DISCARDING &&
         (range.owner() == name || range.other() == name);
}

// Returns true if `map` has a range of which the shard may store keys.
bool MayStoreRange(const shardpb::ShardState& state, const shardpb::ShardMap& map) {
  for (const shardpb::Range& range : map.ranges()) {
    if (range.owner() != state.name() && range.other() != state.name()) continue;
    const std::optional<int> purge = FindPurge(state, range.prefix(), range.phase_version());
    if (!purge || !state.purges(*purge).is_complete()) return true;
  }
  return false;
}

// Returns true if `new_map` gives the shard keys that it does not own yet. The ranges of both maps
// count, because a range that leaves the map returns to the root.
bool AcquiresKeys(const shardpb::ShardState& state, const shardpb::ShardMap& new_map) {
  const auto owns = [&](const shardpb::ShardMap& map, const shardpb::Range& range) {
    return AccessTo(etcd::FindRange(map, range.prefix()), state.name()) >= KeyAccess::kOwned;
  };
  for (const shardpb::ShardMap* map : {&state.map(), &new_map}) {
    for (const shardpb::Range& range : map->ranges()) {
      if (owns(new_map, range) && !owns(state.map(), range)) return true;
    }
  }
  return false;
}

}  // namespace

absl::StatusOr<bool> ShardCommands::Apply(const shardpb::Command& command,
                                          const ClusterVersionRules& rules) {
  if (command.has_join()) return Join(command.join());
  if (command.has_change_map()) return ChangeMap(command.change_map());
  if (command.has_stop_serving()) return StopServing(command.stop_serving());
  if (deps_.shard == nullptr) return false;
  if (command.has_sync()) return Sync(command.sync());
  if (current().has_stop()) return false;  // The keys may be needed for a recovery.
  if (command.has_import_page()) return Import(command.import_page());
  if (command.has_purge()) return Purge(command.purge());
  if (command.has_end_lease()) return EndLease(command.end_lease().grant(), rules);
  if (command.has_fence_grants()) return FenceGrants(command.fence_grants());
  if (command.has_record_checkpoints()) return RecordCheckpoints(command.record_checkpoints());
  return false;
}

void ShardCommands::IncrementAuthVersion() {
  SYNOD_CHECK(IsRoot(&current())) << "users changed in shard " << current().name();
  shardpb::ShardState next = current();
  next.set_auth_version(next.auth_version() + 1);
  Save(std::move(next));
}

absl::StatusOr<bool> ShardCommands::Join(const shardpb::Join& join) {
  if (join.name().empty() || join.name() == etcd::kRootShard || join.secret().empty() ||
      join.ByteSizeLong() > kMaxShardMapBytes || !IsValidMap(join.map())) {
    return false;
  }
  if (deps_.shard != nullptr) {
    // A repeated Join succeeds while the shard is still empty, so that the root can retry.
    return current().name() == join.name() && current().secret() == join.secret() &&
           !MayStoreRange(current(), current().map()) &&
           deps_.writes.buckets().FindCoveredRange("", "").live_keys == 0;
  }
  ASSIGN_OR_RETURN(const auto leases, ListLeases(deps_.writes, /*after_id=*/0, /*limit=*/1));
  if (deps_.state.revision != 1 || !leases.empty() || !deps_.auth->users().empty()) return false;
  shardpb::ShardState initial;
  initial.set_name(join.name());
  initial.set_secret(join.secret());
  initial.set_clock_key(join.clock_key());
  initial.set_token_key_proof(join.token_key_proof());
  if (MayStoreRange(initial, join.map())) return false;  // The shard has lost its data.
  InstallMap(initial, join.map());
  return true;
}

bool ShardCommands::ChangeMap(const shardpb::ChangeMap& change) {
  if (!IsValidMap(change.map())) return false;
  if (deps_.shard != nullptr) {
    if (!IsRoot(&current()) || current().has_stop() ||
        change.map().version() != current().map().version() + 1)
      return false;
    InstallMap(current(), change.map());
    if (!change.token_key().empty()) ReplaceTokenKey(change.token_key());
    return true;
  }
  // The first map turns an unsharded cluster into a root.
  if (change.map().version() != 1 || change.secret().empty()) return false;
  shardpb::ShardState initial;
  initial.set_name(etcd::kRootShard);
  initial.set_secret(change.secret());
  initial.set_clock_key(change.clock_key());
  initial.set_token_key_proof(change.token_key_proof());
  initial.set_auth_version(1);
  InstallMap(initial, change.map());
  return true;
}

absl::StatusOr<bool> ShardCommands::Sync(const shardpb::Sync& sync) {
  const bool has_new_map = !IsRoot(&current()) && sync.map().version() > current().map().version();
  const bool has_new_auth = !IsRoot(&current()) && sync.auth_version() > current().auth_version();
  State& state = deps_.state;
  AuthStore auth;
  if (!IsValidCounter(sync.revision())) return false;
  if (sync.compact_revision() > std::max(sync.revision(), state.revision)) return false;
  if (has_new_map && !IsValidMap(sync.map())) return false;
  if (has_new_auth && !auth.Decode(sync.auth_store())) return false;
  const bool is_accepted = !sync.has_checkpoint() || AcceptCheckpoint(sync);
  if (current().has_stop()) return true;  // The status tells the root.
  RaiseRevision(sync.revision());
  if (sync.isolated_revision() > 0) RecordIsolation(sync.isolated_revision());
  if (!is_accepted) return true;
  if (sync.compact_revision() > std::max<Revision>(state.compact_revision, 0)) {
    state.compact_revision = sync.compact_revision();
    SYNOD_CHECK(state.compact_revision <= state.revision);
  }
  if (has_new_map) InstallMap(current(), sync.map());
  if (has_new_auth) RETURN_IF_ERROR(InstallAuth(std::move(auth), sync));
  return true;
}

void ShardCommands::RecordIsolation(Revision revision) {
  shardpb::ShardState next = current();
  shardpb::Isolation& isolation = *next.mutable_isolation();
  if (isolation.first_revision() == 0 || revision < isolation.first_revision())
    isolation.set_first_revision(revision);
  isolation.set_count(std::max(isolation.count(), CoveredIsolationCount(next)) + 1);
  Save(std::move(next));
}

bool ShardCommands::AcceptCheckpoint(const shardpb::Sync& sync) {
  const bool has_new_map = sync.map().version() > current().map().version();
  const shardpb::Stop::Reason reason = current().stop().reason();
  const bool may_resume =
      reason == shardpb::Stop::ROOT_REPLACED || (reason == shardpb::Stop::REMOVED && has_new_map);
  if (current().has_stop() && !may_resume) return false;

  std::string evidence = FindShardRollback(current(), deps_.state.revision, sync.checkpoint());
  const bool is_same = IsSameCheckpoint(sync.checkpoint(), current().checkpoint());
  const bool is_current =
      is_same || sync.checkpoint().sequence() > current().checkpoint().sequence();
  if (evidence.empty() && is_current && has_new_map)
    evidence = FindMissingRange(current(), sync.map());
  if (!evidence.empty()) {
    Stop(shardpb::Stop::ROLLED_BACK, std::move(evidence));
    return false;
  }
  if (is_current && (!is_same || current().has_stop())) {
    shardpb::ShardState next = current();
    *next.mutable_checkpoint() = sync.checkpoint();
    next.clear_stop();
    Save(std::move(next));
  }
  return is_current;
}

absl::StatusOr<bool> ShardCommands::Import(const shardpb::Import& page) {
  // A page must continue at the stored cursor, so a repeated or delayed page has no effect.
  if (!current().has_copy() || current().copy().id() != page.copy_id() ||
      !IsSameCursor(current().copy().cursor(), page.from())) {
    return false;
  }
  const shardpb::Range* const range = etcd::FindMovingRange(current().map());
  SYNOD_CHECK(range != nullptr && AccessTo(range, current().name()) == KeyAccess::kNone)
      << "an import must not overwrite keys that the shard serves";
  if (!IsValidPage(page, range->prefix())) return false;
  shardpb::ShardState next = current();
  shardpb::Copy& copy = *next.mutable_copy();
  for (const shardpb::Import::Key& key : page.keys()) {
    RETURN_IF_ERROR(ImportKey(deps_.writes, key, RulesOf(deps_.state.cluster_version)));
    RaiseRevision(key.mod_revision());  // The page may include a part of the next revision.
    copy.set_imported_bytes(copy.imported_bytes() + std::ssize(key.key()) +
                            std::ssize(key.value()));
  }
  RaiseRevision(page.to().revision());
  *copy.mutable_cursor() = page.to();
  Save(std::move(next));
  return true;
}

absl::StatusOr<bool> ShardCommands::Purge(const shardpb::Purge& purge) {
  const std::optional<int> index = FindPurge(current(), purge.prefix(), purge.phase_version());
  if (!index) return false;
  shardpb::ShardState next = current();
  shardpb::PurgeProgress& progress = *next.mutable_purges(*index);
  const Span range = SpanOfPrefix(purge.prefix());
  const Span span = Intersect(range, {progress.next_key(), purge.end_key()});
  if (progress.is_complete() || span.empty()) return true;
  SYNOD_CHECK(deps_.shard->ownership().PartAt(span.lower).access == KeyAccess::kNone)
      << "a purge must not erase keys that the shard serves";
  RETURN_IF_ERROR(PurgeKeys(deps_.writes, span, deps_.state.compact_revision));
  progress.set_next_key(span.upper);
  progress.set_is_complete(span.upper == range.upper);
  if (progress.is_complete()) next.set_completed_purges(next.completed_purges() + 1);
  Save(std::move(next));
  return true;
}

absl::StatusOr<bool> ShardCommands::EndLease(const shardpb::Grant& grant,
                                             const ClusterVersionRules& rules) {
  if (grant.lease() == 0 || grant.grant_id() <= 0) return false;
  Mutation mutation(deps_.writes, {deps_.state.revision, deps_.state.compact_revision});
  RETURN_IF_ERROR(DeleteGrantKeys(mutation, {grant.lease(), grant.grant_id()}, rules));
  deps_.state.revision = mutation.revision();
  return true;
}

bool ShardCommands::FenceGrants(const shardpb::FenceGrants& fence) {
  if (!IsValidCounter(fence.revision())) return false;
  RaiseRevision(fence.revision());
  for (const int64_t grant_id : fence.grant_ids())
    FenceGrant(deps_.writes, grant_id, deps_.state.applied.next());
  return true;
}

bool ShardCommands::RecordCheckpoints(const shardpb::RecordCheckpoints& record) {
  if (!IsRoot(&current())) return false;
  shardpb::ShardState next = current();
  auto& stored = *next.mutable_checkpoints();
  for (const shardpb::Checkpoint& checkpoint : record.checkpoints()) {
    if (checkpoint.sequence() != CheckpointOf(next, checkpoint.uuid()).sequence() + 1) continue;
    const auto found = std::find_if(stored.begin(), stored.end(), [&](const auto& entry) {
      return entry.uuid() == checkpoint.uuid();
    });
    (found != stored.end() ? *found : *stored.Add()) = checkpoint;
  }
  Save(std::move(next));
  return true;
}

bool ShardCommands::StopServing(const shardpb::StopServing& command) {
  const shardpb::Stop& stop = command.stop();
  if (stop.reason() == shardpb::Stop::NONE) return false;
  if (deps_.shard == nullptr) {
    // A root that has been rolled back to before its first shard has no sharding state.
    shardpb::ShardState state;
    state.set_name(etcd::kRootShard);
    Save(std::move(state));
  }
  if (current().has_stop()) return true;
  if (stop.reason() == shardpb::Stop::REMOVED && command.map_version() != current().map().version())
    return false;
  Stop(stop.reason(), stop.evidence());
  return true;
}

void ShardCommands::Stop(shardpb::Stop::Reason reason, std::string evidence) {
  shardpb::ShardState next = current();
  next.mutable_stop()->set_reason(reason);
  next.mutable_stop()->set_evidence(std::move(evidence));
  Save(std::move(next));
}

void ShardCommands::ReplaceTokenKey(const std::string& key) {
  if (!deps_.auth->enabled()) return;
  const auto auth = std::make_shared<AuthStore>(*deps_.auth);
  auth->ClearTokenKey();
  SYNOD_CHECK(auth->Apply(InitTokenKey{key}) == Error::kNone);
  deps_.writes.PutMeta(kAuthKey, auth->Encode());
  deps_.auth = auth;
  IncrementAuthVersion();
}

void ShardCommands::InstallMap(const shardpb::ShardState& previous, const shardpb::ShardMap& map) {
  SYNOD_CHECK(map.version() > previous.map().version()) << "version=" << map.version();
  shardpb::ShardState next = previous;
  *next.mutable_map() = map;
  next.set_map_slot(deps_.state.applied.next().value());
  if (next.isolation().count() <= CoveredIsolationCount(next)) next.clear_isolation();

  // The new revision distinguishes the views that own the keys from all earlier views.
  const bool acquires_keys = AcquiresKeys(previous, map);
  if (acquires_keys) RaiseRevision(deps_.state.revision + 1);
  // Later writes must get higher revisions than the writes of any previous owner.
  RaiseRevision(map.final_revision() + 1);
  for (const shardpb::Range& range : map.ranges()) RaiseRevision(range.final_revision() + 1);
  if (acquires_keys) next.set_acquired_revision(deps_.state.revision);

  next.clear_copy();
  next.clear_frozen_revision();
  const shardpb::Range* const moving = etcd::FindMovingRange(map);
  if (moving != nullptr && moving->other() == next.name()) {
    if (previous.copy().id() == moving->copy_id()) *next.mutable_copy() = previous.copy();
    next.mutable_copy()->set_id(moving->copy_id());
  } else if (moving != nullptr && AccessTo(moving, next.name()) == KeyAccess::kOwned) {
    // The shard may have skipped the maps in which the range was unfrozen and frozen again.
    const bool is_same_freeze =
        previous.frozen_revision() > 0 && moving->phase_version() <= previous.map().version();
    next.set_frozen_revision(is_same_freeze ? previous.frozen_revision() : deps_.state.revision);
  }

  next.clear_purges();
  for (const shardpb::Range& range : map.ranges()) {
    if (!MustPurge(range, next.name())) continue;
    shardpb::PurgeProgress& progress = *next.add_purges();
    if (const auto index = FindPurge(previous, range.prefix(), range.phase_version()))
      progress = previous.purges(*index);
    progress.set_prefix(range.prefix());
    progress.set_phase_version(range.phase_version());
  }
  Save(std::move(next));
}

// A user who was deleted and added again between two syncs looks like one who has changed the
// password. The deduplication entries must stay in that case, because a retry would otherwise
// execute again. They grant no access, because old tokens are invalid and a retry with a request ID
// is reauthorized.
absl::Status ShardCommands::InstallAuth(AuthStore auth, const shardpb::Sync& sync) {
  SYNOD_CHECK(!IsRoot(&current()) && sync.auth_version() > current().auth_version());
  for (const auto& [name, user] : deps_.auth->users()) {
    if (auth.FindUser(name) != nullptr) continue;
    RETURN_IF_ERROR(deps_.dedup_table.RemoveUser(name));
    EraseLogins(deps_.writes, name);
  }
  deps_.writes.PutMeta(kAuthKey, sync.auth_store());
  deps_.auth = std::make_shared<const AuthStore>(std::move(auth));
  shardpb::ShardState next = current();
  next.set_auth_version(sync.auth_version());
  Save(std::move(next));
  return absl::OkStatus();
}

void ShardCommands::RaiseRevision(Revision revision) {
  State& state = deps_.state;
  if (revision > state.revision) state.last_empty_revision = state.revision = revision;
}

void ShardCommands::Save(shardpb::ShardState state) {
  SYNOD_CHECK(deps_.shard == nullptr || state.name() == current().name());
  SYNOD_CHECK(!state.has_copy() || state.frozen_revision() == 0)
      << "a shard is never both the source and the destination of a move";
  deps_.writes.PutMeta(kShardStateKey, state.SerializeAsString());
  deps_.shard = std::make_shared<const ShardRecord>(std::move(state));
  deps_.writes.set_ownership(&deps_.shard->ownership());
}

}  // namespace synod::kv
