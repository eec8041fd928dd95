#include "tests/sim/sharding/shard_bugs.h"

#include <utility>

#include "services/store/kv/lease_reads.h"

namespace synod::sim {
namespace {

void HandOverFrozenRange(const Shard& destination, shardpb::ShardMap& map) {
  for (shardpb::Range& range : *map.mutable_ranges()) {
    if (range.phase() != shardpb::Range::FROZEN || range.other() != destination.name) continue;
    range.set_phase(shardpb::Range::MOVED);
    range.mutable_owner()->swap(*range.mutable_other());
  }
}

void ProposeInternally(Node& node, kv::Request request) {
  node.Write({std::move(request), {.member = node.id()}}, [](const WriteReply&) {});
}

void Unfreeze(Node& source) {
  const auto view = source.member().View();
  if (view->shard_state() == nullptr || view->shard_state()->frozen_revision() == 0) return;
  shardpb::Command command;
  shardpb::ShardMap& map = *command.mutable_sync()->mutable_map() = view->shard_state()->map();
  map.set_version(map.version() + 1);
  for (shardpb::Range& range : *map.mutable_ranges()) {
    if (range.phase() == shardpb::Range::FROZEN) range.set_phase(shardpb::Range::COPYING);
  }
  ProposeInternally(source, kv::ShardRequest{command.SerializeAsString()});
}

void RewriteKeys(Node& owner, const std::string& prefix) {
  const auto keys = owner.member().View()->Range({prefix, etcd::PrefixEnd(prefix)});
  for (const kv::KeyValue& pair : keys.value_or({}).kvs)
    ProposeInternally(owner, kv::PutRequest{pair.key, pair.value});
}

}  // namespace

void InjectRequestBugs(const ShardedWorld& world, const Shard& callee, shardpb::Request& request) {
  if (world.IsInjected(Bug::kServeBeforeCommit) && request.sync().has_map())
    HandOverFrozenRange(callee, *request.mutable_sync()->mutable_map());
  if (world.IsInjected(Bug::kUnconfirmedCheckpoint) && request.sync().checkpoint().sequence() > 1) {
    shardpb::Checkpoint& checkpoint = *request.mutable_sync()->mutable_checkpoint();
    checkpoint.set_sequence(checkpoint.sequence() + 1);
  }
  if (request.has_import_page()) {
    auto& keys = *request.mutable_import_page()->mutable_keys();
    for (auto key = keys.begin(); key != keys.end();) {
      if (world.IsInjected(Bug::kImportDropsGrant)) key->clear_grant();
      key = world.IsInjected(Bug::kImportSkipsDeletes) && key->version() == 0 ? keys.erase(key)
                                                                              : key + 1;
    }
  }
  if (world.IsInjected(Bug::kEndNewestGrant) && request.has_end_leases()) {
    for (shardpb::Grant& grant : *request.mutable_end_leases()->mutable_grants()) {
      if (const auto lease =
              kv::FindLease(world.checker.ViewOf(etcd::kRootShard), grant.lease()).value_or({}))
        grant.set_grant_id(lease->grant_id);
    }
  }
}

void InjectResponseBugs(const ShardedWorld& world, shardpb::Response& response) {
  if (world.IsInjected(Bug::kSkipLeaseAudit) && response.has_list_grants())
    response.mutable_list_grants()->clear_grants();
  if (world.IsInjected(Bug::kPurgeOnlyOnce) && response.has_purge())
    response.mutable_purge()->set_is_complete(true);
}

void InjectTimerBugs(ShardedWorld& world) {
  if (!world.IsInjected(Bug::kUnfreezeOnTimer) && !world.IsInjected(Bug::kImportWithEvents)) return;
  for (const shardpb::Range& range : world.checker.map().ranges()) {
    world.loop.After(absl::Milliseconds(100), [&world, range] {
      Node* const owner = world.ShardNamed(range.owner()).FindLeader();
      if (owner == nullptr) return;
      if (world.IsInjected(Bug::kUnfreezeOnTimer)) return Unfreeze(*owner);
      if (range.phase() == shardpb::Range::MOVED) RewriteKeys(*owner, range.prefix());
    });
  }
}

}  // namespace synod::sim
