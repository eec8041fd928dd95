#include "tests/sim/sharding/log_checker.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "common/base/check.h"
#include "services/store/watch/watcher_placement.h"
#include "tests/sim/checks/change_text.h"
#include "tests/sim/checks/serialize_result.h"
#include "tests/sim/world/format.h"
#include "tests/support/memory_engine.h"

namespace synod::sim {
namespace {

kv::RangeRequest ReadOfAllKeys(kv::Revision revision = 0) {
  return {.key = std::string(1, '\0'), .range_end = std::string(1, '\0'), .revision = revision};
}

// Returns true if `step` may change the keys of `range` in a shard that does not serve them.
bool MayModify(const std::string& shard, const shardpb::Range& range,
               const shardpb::Command& step) {
  if (range.phase() == shardpb::Range::DISCARDING) return step.has_purge();
  if (range.other() != shard || range.phase() == shardpb::Range::MOVED) return false;
  return range.phase() == shardpb::Range::PURGING ? step.has_purge() : step.has_import_page();
}

class EventCollector final : public kv::ChangeReader {
 public:
  Interest InterestIn(kv::Revision, absl::string_view, bool) override {
    return Interest::kChangeWithPrevKv;
  }
  bool WantsBulkDelete(kv::Revision, absl::string_view, absl::string_view) override { return true; }
  void OnChange(const kv::Change& change) override {
    events.push_back({change.kv.mod_revision, FormatChange(change, /*with_prev_kv=*/true)});
    if (change.deleted) deleted_keys.push_back(IndexOfKey(change.kv.key));
    if (change.kv.lease == 0) detached_keys.push_back(IndexOfKey(change.kv.key));
  }

  std::vector<KeyHistory::Event> events;
  std::vector<size_t> deleted_keys;
  std::vector<size_t> detached_keys;  // Deleted, or put without a lease.
};

std::string DescribeMap(const shardpb::ShardMap& map) {
  std::string text = Concat("version ", map.version(), ":");
  for (const shardpb::Shard& shard : map.shards()) text += Concat(" ", shard.name());
  for (const shardpb::Range& range : map.ranges())
    text += Concat(" {", range.ShortDebugString(), "}");
  return Concat(text, " move {", map.move().ShortDebugString(), "}");
}

}  // namespace

void LogChecker::AddShard(const std::string& shard) {
  Replica& replica = replicas_[shard];
  replica.name = shard;
  replica.engine = storage::OpenMemoryEngine(std::make_shared<storage::MemoryDisk>()).value();
  replica.machine =
      kv::StateMachine::Open(replica.engine.get(), {.cache_bytes = 4096, .max_bucket_keys = 4})
          .value();
  replica.view = replica.machine->View();
  if (shard == etcd::kRootShard) replica.served_keys.set();
}

void LogChecker::Fail(const Replica& replica, absl::string_view rule, absl::string_view text) {
  world_.verdict.Fail(
      Concat(rule, ": shard ", replica.name, " at revision ", replica.view->revision(), " ", text));
}

void LogChecker::OnProposed(const std::string& shard, paxos::CommandId id,
                            std::shared_ptr<KeyOperation> operation) {
  replicas_.at(shard).operations[id] = std::move(operation);
}

void LogChecker::OnChosen(const std::string& shard, const paxos::Value& value) {
  Replica& replica = replicas_.at(shard);
  if (value.kind() != paxos::Value::Kind::kConfiguration) {
    for (const paxos::CommandView& command : value.Commands()) {
      if (!world_.verdict.failed())
        Apply(replica, command.id, kv::DecodeCommand(command.payload).value());
    }
  }
  replica.last_slots.push_back(replica.machine->applied());
}

void LogChecker::Apply(Replica& replica, paxos::CommandId id, kv::Command command) {
  if (auto& session = command.header.session)
    session->session = replica.session_ids[session->secret];
  command.header.lease_check_slot = replica.last_slots.at(command.header.lease_check_slot.value());
  const std::string bytes = kv::EncodeCommand(command.request, command.header);
  const auto results = replica.machine->Apply({{replica.machine->applied().next(), {bytes}}});
  if (!results.ok()) return Fail(replica, "S2", results.status().ToString());
  const kv::Result& result = results->front();
  const auto old_view = std::exchange(replica.view, replica.machine->View());
  const std::shared_ptr<KeyOperation> operation = std::move(replica.operations[id]);
  shardpb::Command step;
  if (const auto* request = std::get_if<kv::ShardRequest>(&command.request))
    SYNOD_CHECK(step.ParseFromString(request->command));
  world_.Record(NodeId(), "command", {{"revision", static_cast<uint64_t>(result.revision)}},
                !world_.trace.is_printing()
                    ? ""
                    : Concat(replica.name, " type=", command.request.index(),
                             " operation=", operation ? operation->id : 0,
                             " error=", static_cast<int>(result.error),
                             " revision=", result.revision, " ", step.ShortDebugString()));

  if (const auto* session = std::get_if<kv::OpenSessionResponse>(&result.response))
    replica.session_ids[std::get<kv::OpenSessionRequest>(command.request).secret] = session->id;
  const shardpb::ShardState* const state = replica.view->shard_state();
  if (replica.name == etcd::kRootShard) {
    history_.set_compact_revision(replica.view->compact_revision());
    TrackGrants(result);
    if (state != nullptr && state->map().version() != map().version()) OnNewMap(state->map());
  }
  // The simulation never rolls back or copies a cluster, so only a removed shard may stop.
  if (kv::HasStopped(state) && (state->stop().reason() != shardpb::Stop::REMOVED ||
                                !WasRemoved(replica.name, state->map().version())))
    return Fail(replica, "H9", Concat("stops without cause: ", state->stop().ShortDebugString()));
  if (operation) {
    CheckWrite(replica, operation, command.header, result,
               std::max(old_view->revision(), state != nullptr ? command.header.min_revision : 0));
  }
  CheckEvents(
      replica, old_view->revision(),
      step.has_end_lease() || std::holds_alternative<kv::LeaseRevokeRequest>(command.request));
  if (state == nullptr || std::holds_alternative<kv::PutRequest>(command.request)) return;

  const KeyMask old_served_keys = replica.served_keys;
  if (!operation) CheckOwnership(replica, *old_view);
  CheckPairs(replica, step, old_served_keys);
  if (state->has_copy()) CheckCopy(replica);
  if (operation) return;
  for (const shardpb::Range& range : map().ranges()) {
    if (range.owner() == replica.name) CheckReadable(range.prefix(), range.final_revision() + 1);
    if (range.other() == replica.name) CheckReadable(range.prefix(), range.final_revision());
  }
  const auto offset = static_cast<kv::Revision>(random_.Below(32));
  CheckReadable(kMovablePrefixes[random_.Below(kMovablePrefixes.size())],
                history_.compact_revision() + offset);
}

std::optional<kv::Revision> LogChecker::FindUnsafeWatchRevision() const {
  // A lost shard cannot report its writes.
  if (std::ranges::any_of(replicas_ | std::views::values, &Replica::is_lost)) return std::nullopt;
  for (const kv::Revision revision : undercut_revisions_) {
    if (!watch::FindSafeStart(map(), revision + 1)) return revision + 1;
  }
  return std::nullopt;
}

bool LogChecker::WasRemoved(const std::string& shard, int64_t after_version) const {
  return std::any_of(maps_.begin() + after_version, maps_.end(), [&](const auto& later_map) {
    return etcd::FindShard(later_map, shard) == nullptr;
  });
}

void LogChecker::CheckWrite(Replica& replica, const std::shared_ptr<KeyOperation>& write,
                            const kv::CommandHeader& header, const kv::Result& result,
                            kv::Revision old_revision) {
  using enum kv::Error;
  KeyOperation& operation = *write;
  const bool is_served = (operation.keys & ~replica.served_keys).none();
  if (result.error == kWrongShard && !result.is_duplicate) {
    coverage_.Hit(ShardPoint::kWriteRejected);
    if (operation.shard == replica.name && !header.request_id.empty())
      Fail(replica, "H7", Concat("redirects operation ", operation.id, " after executing it"));
    if (is_served)
      Fail(replica, "W2", Concat("rejects operation ", operation.id, " for its own keys"));
    return;
  }
  if (result.is_duplicate && result.error == kNone && !is_served)
    coverage_.Hit(ShardPoint::kRetryAtPreviousOwner);
  if (result.error == kRequestIdTooOld && !header.session)
    coverage_.Hit(ShardPoint::kOldRequestIdRejected);
  if (result.error == kStaleLeaseCheck) coverage_.Hit(ShardPoint::kPutRacedWithLeaseEnd);
  // The model knows nothing of deduplication, alarms and allowances. CheckEvents() verifies that
  // these commands had no effect.
  if (result.is_duplicate || result.error == kRequestIdTooOld || result.error == kFutureRevision ||
      result.error == kNoSpace || kv::MustProposeAgain(result.error))
    return;

  if (!is_served)
    Fail(replica, "H1", Concat("executes operation ", operation.id, " without serving its keys"));
  if (old_revision < operation.clock_revision)
    Fail(replica, "H10",
         Concat("executes operation ", operation.id, " below its balancer's clock"));
  if (old_revision < operation.aligned_revision)
    Fail(replica, "H10", Concat("executes operation ", operation.id, " below an earlier write"));
  if (old_revision < operation.acknowledged_revision) {
    coverage_.Hit(ShardPoint::kWriteOutOfOrder);
    undercut_revisions_.insert(operation.acknowledged_revision);
  }
  if (operation.result)
    Fail(replica, "H7", Concat("repeats operation ", operation.id, " of shard ", operation.shard));
  const auto* const put = std::get_if<kv::PutRequest>(&*operation.write);
  const int64_t lease = put != nullptr ? put->lease : 0;
  const int64_t grant_id = lease != 0 ? ResolveLease(replica, operation, lease, header) : 0;
  const kv::Result expected = lease != 0 && grant_id == 0
                                  ? kv::Result{kLeaseNotFound, {}, old_revision}
                                  : history_.Apply(*operation.write, operation.keys, old_revision);
  if (SerializeForComparison(result) != SerializeForComparison(expected))
    Fail(replica, "W2", Concat("computes the wrong result for operation ", operation.id));
  if (result.error != kNone) return;
  if (operation.is_rejected)
    Fail(replica, "W1", Concat("executes the rejected operation ", operation.id));
  operation.result = result;
  operation.shard = replica.name;
  if (grant_id == 0) return;
  if (grants_.at(grant_id).is_revoked_everywhere)
    Fail(replica, "H8", Concat("attaches ", put->key, " to the revoked grant ", grant_id));
  attachments_[IndexOfKey(put->key)] = {grant_id};
}

int64_t LogChecker::ResolveLease(const Replica& replica, const KeyOperation& operation,
                                 int64_t lease, const kv::CommandHeader& header) {
  const auto live = std::ranges::find_if(grants_, [lease](const auto& grant) {
    return grant.second.lease == lease && !grant.second.has_ended;
  });
  if (replica.name == etcd::kRootShard) return live != grants_.end() ? live->first : 0;
  const int64_t grant_id = header.lease_grants.empty() ? 0 : header.lease_grants.front().grant_id;
  if (grant_id != 0 && grants_.at(grant_id).lease != lease)
    Fail(replica, "T2", Concat("received the grant of another lease for operation ", operation.id));
  if (grant_id == 0 && live != grants_.end() && live->second.start_time < operation.start_time)
    Fail(replica, "T2", Concat("did not find the lease of operation ", operation.id));
  if (grant_id != 0 && grants_.at(grant_id).end_time < operation.start_time)
    Fail(replica, "T2", Concat("found the revoked lease of operation ", operation.id));
  return grant_id;
}

void LogChecker::OnLeaseResponse(const kv::Result& result) {
  if (result.error != kv::Error::kNone) return;
  if (const auto* grant = std::get_if<kv::LeaseGrantResponse>(&result.response))
    grants_.at(grant->grant_id).start_time = world_.loop.now();
  if (const auto* revoke = std::get_if<kv::LeaseRevokeResponse>(&result.response))
    grants_.at(revoke->grant_id).end_time = world_.loop.now();
}

void LogChecker::TrackGrants(const kv::Result& result) {
  if (result.error != kv::Error::kNone) return;
  if (const auto* revoke = std::get_if<kv::LeaseRevokeResponse>(&result.response))
    grants_.at(revoke->grant_id).has_ended = true;
  const auto* const grant = std::get_if<kv::LeaseGrantResponse>(&result.response);
  if (grant == nullptr) return;
  grants_[grant->grant_id].lease = grant->id;
  for (const Attachment& attachment : attachments_) {
    if (attachment.grant_id != 0 && grants_.at(attachment.grant_id).lease == grant->id)
      return coverage_.Hit(ShardPoint::kLeaseIdReused);
  }
}

bool LogChecker::HasEndedLease(size_t key) const {
  return attachments_[key].grant_id != 0 && grants_.at(attachments_[key].grant_id).has_ended;
}

std::optional<std::string> LogChecker::FindKeyOfEndedLease() const {
  for (size_t key = 0; key < kNumKeys; ++key) {
    if (HasEndedLease(key)) return AllKeys()[key];
  }
  return std::nullopt;
}

void LogChecker::OnRevocationCompleted(int64_t grant_id) {
  grants_.at(grant_id).is_revoked_everywhere = true;
  for (size_t key = 0; key < kNumKeys; ++key) {
    if (attachments_[key].grant_id == grant_id)
      world_.verdict.Fail(
          Concat("H8: key ", AllKeys()[key], " outlives the revocation of grant ", grant_id));
  }
}

void LogChecker::CheckEvents(Replica& replica, kv::Revision old_revision, bool ends_lease) {
  EventCollector collector;
  const kv::Revision first = std::max(old_revision + 1, replica.view->compact_revision());
  if (first <= replica.view->revision() &&
      replica.view->Changes({{first, 0}}, collector).error_or(kv::Error::kNone) != kv::Error::kNone)
    return Fail(replica, "H5", "cannot read its newest events");
  if (ends_lease) {
    kv::TxnRequest deletions;
    KeyMask keys;
    for (const size_t key : collector.deleted_keys) {
      if (!HasEndedLease(key))
        Fail(replica, "T4", Concat("deletes ", AllKeys()[key], ", whose lease has not ended"));
      if (replica.name != etcd::kRootShard) coverage_.Hit(ShardPoint::kLeasedKeyDeleted);
      deletions.success.emplace_back(kv::DeleteRangeRequest{AllKeys()[key]});
      keys.set(key);
    }
    history_.Apply(deletions, keys, old_revision);
  }
  for (const size_t key : collector.detached_keys) attachments_[key] = {};
  if (collector.events != history_.Events(replica.served_keys, old_revision + 1,
                                          replica.view->revision(), /*with_prev_kv=*/true))
    Fail(replica, "H6", "has events that differ from those of its writes and ended leases");
}

void LogChecker::OnNewMap(const shardpb::ShardMap& next) {
  using enum ShardPoint;
  using shardpb::Range;
  world_.Record(NodeId(), "map", {{"version", static_cast<uint64_t>(next.version())}},
                world_.trace.is_printing() ? DescribeMap(next) : "");
  if (next.version() != map().version() + 1)
    return world_.verdict.Fail(
        Concat("H2: map ", next.version(), " follows map ", map().version()));
  if (next.shards_size() > std::max(1, map().shards_size())) coverage_.Hit(kShardAdded);
  if (next.shards_size() < map().shards_size())
    coverage_.Hit(next.shards_size() == 1 ? kLastShardRemoved : kShardRemoved);
  for (const Range& old_range : map().ranges()) {
    const Range* const range = etcd::FindRange(next, old_range.prefix());
    const Range::Phase phase = range != nullptr ? range->phase() : Range::STABLE;
    if (phase == old_range.phase()) continue;
    if (phase == Range::DISCARDING) {
      DiscardKeys(*range);
    } else if (phase == Range::MOVED) {
      coverage_.Hit(range->owner() == etcd::kRootShard   ? kMovedToRoot
                    : range->other() == etcd::kRootShard ? kMovedFromRoot
                                                         : kMovedBetweenShards);
    } else if (old_range.phase() == Range::FROZEN) {
      coverage_.Hit(phase == Range::COPYING ? kFreezeTimedOut : kFreezeAborted);
    } else if (old_range.phase() == Range::COPYING && phase == Range::PURGING) {
      coverage_.Hit(kCopyAborted);
    } else if (old_range.phase() == Range::PURGING && !replicas_.at(old_range.other()).is_lost) {
      coverage_.Hit(kPurgeFinished);
      const auto remainder = ViewOf(old_range.other())
                                 .Range({old_range.prefix(), etcd::PrefixEnd(old_range.prefix())});
      if (remainder.value_or({}).count != 0)
        Fail(replicas_.at(old_range.other()), "L6",
             Concat("still has keys after purging ", old_range.prefix()));
    }
  }
  maps_.push_back(next);
  for (const auto& [name, replica] : replicas_) {
    if (name != etcd::kRootShard) CheckServesOnlyOwnKeys(replica);
  }
  for (const auto& hook : map_hooks_) hook();
}

void LogChecker::OnShardLost(const std::string& shard) {
  replicas_.at(shard).is_lost = true;
  replicas_.at(shard).served_keys.reset();
}

// The model deletes the keys at a compacted revision, which no reader or watcher may get past.
void LogChecker::DiscardKeys(const shardpb::Range& range) {
  coverage_.Hit(ShardPoint::kRangeDiscarded);
  const KeyMask keys = MaskOfPrefix(range.prefix());
  history_.Apply(kv::DeleteRangeRequest{range.prefix(), etcd::PrefixEnd(range.prefix())}, keys,
                 history_.compact_revision() - 2);
  for (size_t key = 0; key < kNumKeys; ++key) {
    if (keys[key]) attachments_[key] = {};
  }
}

void LogChecker::CheckServesOnlyOwnKeys(const Replica& replica) {
  for (size_t key = 0; key < kNumKeys; ++key) {
    const shardpb::Range* const range = etcd::FindRange(map(), AllKeys()[key]);
    if (replica.served_keys[key] &&
        replica.name != (range != nullptr ? range->owner() : etcd::kRootShard))
      Fail(replica, "H1",
           Concat("serves ", AllKeys()[key], ", which map ", map().version(),
                  " assigns to another shard"));
  }
}

void LogChecker::CheckOwnership(Replica& replica, const kv::ReadView& old_view) {
  const shardpb::ShardState& state = *replica.view->shard_state();
  const KeyMask old_served_keys = replica.served_keys;
  for (size_t key = 0; key < kNumKeys; ++key)
    replica.served_keys[key] = kv::Locate(state, kv::KeyRange{AllKeys()[key], ""}).is_local();
  CheckServesOnlyOwnKeys(replica);

  const int64_t version = state.map().version();
  const int64_t old_version =
      old_view.shard_state() != nullptr ? old_view.shard_state()->map().version() : 0;
  if (version == old_version) {
    if (replica.served_keys != old_served_keys)
      Fail(replica, "H2", "changes the keys that it serves without a new map");
    return;
  }
  if (old_version == 0) return;  // The map of a Join command is abridged.
  if (version < old_version || version > map().version() ||
      state.map().SerializeAsString() != maps_[static_cast<size_t>(version)].SerializeAsString())
    return Fail(replica, "H2",
                Concat("installs a map ", version, " that is not a newer map of the root"));

  const shardpb::Range* const moving = etcd::FindMovingRange(state.map());
  const KeyMask frozen_keys = moving != nullptr && state.frozen_revision() != 0
                                  ? MaskOfPrefix(moving->prefix())
                                  : KeyMask();
  for (size_t key = 0; key < kNumKeys; ++key) {
    if (frozen_keys[key]) replica.final_revisions[key] = state.frozen_revision();
    if (old_served_keys[key] || !replica.served_keys[key]) continue;
    for (const auto& [name, other] : replicas_) {
      if (&other != &replica && replica.view->revision() <= other.final_revisions[key])
        Fail(replica, "H4",
             Concat("serves ", AllKeys()[key], ", which shard ", name, " froze at revision ",
                    other.final_revisions[key]));
    }
    if (attachments_[key].grant_id != 0 && replica.final_revisions[key] == 0)
      coverage_.Hit(HasEndedLease(key) ? ShardPoint::kEndedLeaseMoved
                                       : ShardPoint::kLeasedKeyMoved);
  }
}

void LogChecker::OnReported(const std::string& shard, KeyMask keys, kv::Revision revision) {
  const Replica& replica = replicas_.at(shard);
  for (size_t key = 0; key < kNumKeys; ++key) {
    if (keys[key] && !replica.served_keys[key] && revision > replica.final_revisions[key])
      Fail(replica, "H4",
           Concat("reports revision ", revision, " for ", AllKeys()[key],
                  ", which it froze at revision ", replica.final_revisions[key]));
  }
}

LogChecker::Pairs LogChecker::ToPairs(kv::RangeResponse response) {
  Pairs pairs;
  for (kv::KeyValue& pair : response.kvs) std::swap(pairs[IndexOfKey(pair.key)], pair);
  return pairs;
}

void LogChecker::CheckPairs(Replica& replica, const shardpb::Command& step,
                            KeyMask old_served_keys) {
  auto stored = replica.view->Range(ReadOfAllKeys());
  if (stored.error_or(kv::Error::kNone) != kv::Error::kNone)
    return Fail(replica, "H5", "cannot read its keys");
  const Pairs old_pairs = std::exchange(replica.pairs, ToPairs(stored.value_or({})));
  const Pairs expected = ToPairs(history_.Read(ReadOfAllKeys()));
  KeyMask mutable_keys;
  for (const shardpb::Range& range : replica.view->shard_state()->map().ranges()) {
    if (MayModify(replica.name, range, step)) mutable_keys |= MaskOfPrefix(range.prefix());
  }
  for (size_t key = 0; key < kNumKeys; ++key) {
    if (replica.served_keys[key] || old_served_keys[key]) {
      if (replica.pairs[key] != expected[key])
        Fail(replica, old_served_keys[key] ? "W2" : "H3",
             Concat("has the wrong version of ", AllKeys()[key]));
    } else if (!mutable_keys[key] && replica.pairs[key] != old_pairs[key]) {
      Fail(replica, "H6", Concat("modifies ", AllKeys()[key], " without serving it"));
    }
  }
}

void LogChecker::CheckCopy(const Replica& replica) {
  const shardpb::ShardState& state = *replica.view->shard_state();
  const shardpb::Cursor& cursor = state.copy().cursor();
  const KeyMask keys = MaskOfPrefix(etcd::FindMovingRange(state.map())->prefix());
  const bool is_partial = cursor.sub_revision() != 0 || !cursor.change_key().empty();
  if (is_partial) coverage_.Hit(ShardPoint::kPartialRevisionImported);
  const Pairs expected = ToPairs(history_.Read(ReadOfAllKeys(cursor.revision())));
  const Pairs next =
      is_partial ? ToPairs(history_.Read(ReadOfAllKeys(cursor.revision() + 1))) : Pairs();
  for (size_t key = 0; key < kNumKeys; ++key) {
    const kv::KeyValue& pair = replica.pairs[key];
    const bool is_copied = cursor.has_all_keys() || AllKeys()[key] < cursor.next_key();
    const bool is_correct =
        is_copied ? pair == expected[key] || (is_partial && pair == next[key]) : pair.version == 0;
    if (keys[key] && !is_correct)
      Fail(replica, "H3",
           Concat("has the wrong copy of ", AllKeys()[key], " at cursor {",
                  cursor.ShortDebugString(), "}"));
  }
}

void LogChecker::CheckReadable(const std::string& prefix, kv::Revision revision) {
  if (revision < std::max<kv::Revision>(history_.compact_revision(), 1)) return;
  const kv::RangeRequest request{
      .key = prefix, .range_end = etcd::PrefixEnd(prefix), .revision = revision};
  const auto segments = etcd::SplitAtRanges(map(), request.key, request.range_end);
  const Replica& replica =
      replicas_.at(std::string(etcd::ShardFor(segments.front().range, revision)));
  const shardpb::ShardState* const state = replica.view->shard_state();
  if (segments.size() > 1 || state == nullptr || revision > replica.view->revision()) return;
  const kv::Placement placement = kv::Locate(*state, {request.key, request.range_end}, revision);
  const bool awaits_map =
      placement.kind == kv::Placement::Kind::kFrozen || placement.map_version < map().version();
  if (!placement.is_local() && awaits_map) return;
  const auto stored = replica.view->Range(request);
  if (!placement.is_local() || stored.error_or(kv::Error::kNone) != kv::Error::kNone ||
      stored.value_or({}).kvs != history_.Read(request).kvs)
    Fail(replica, "H5", Concat("cannot read range ", prefix, " as of revision ", revision));
}

}  // namespace synod::sim
