#include "tests/sim/cluster.h"

#include <memory>
#include <utility>
#include <vector>

namespace synod::sim {
namespace {

// These salts are XORed with the seed to create separate random streams for balancers, lease
// holders, and the watcher.
constexpr uint64_t kBalancerSalt = 0xd0045;
constexpr uint64_t kLeaseSalt = 0x1ea5ed;
constexpr uint64_t kWatcherSalt = 0x3a7c4;

constexpr int kNumLeaseHolders = 4;

// A simulation that uses leases must not have clock jumps, because the leader relies on its clock
// to expire leases.
void RemoveClockJumps(RunOptions& options) {
  std::erase_if(options.schedule,
                [](const PlannedFault& fault) { return fault.fault == Fault::kClockJump; });
}

// Makes two busy balancers evict each other's sessions. Otherwise, a session is rarely evicted
// between two attempts of a write that has already been applied.
void MakeSessionsScarce(RunOptions& options) {
  options.num_balancers = 2;
  options.node.dedup.max_sessions_per_principal = 1;
  options.client.think_time = absl::Milliseconds(5);
}

RunOptions DrawOptions(uint64_t seed, Random random) {
  RunOptions options = DrawRunOptions(std::move(random));
  MaybeAddLongOutage(seed, options);
  MaybeAddBalancers(seed, options);
  MaybeAddApplierStalls(seed, options);
  ConfigureIdentity(seed, options.node);
  ConfigureFailover(seed, options.node);
  MaybeAddLeaderPriorities(seed, options);
  options.node.finalize_delay = DrawFinalizeDelay(seed);
  if (ShouldInjectDamage(seed)) AddRepairFaults(seed, options);
  if (options.node.expects_damage && ShouldDamageAllNodes(seed)) AddSharedDamage(seed, options);
  MaybeAddReadErrors(seed, options);
  MaybeAddFailingWrites(seed, options);
  MaybeAddRepeatedSnapshots(seed, options);
  // The checks of repairs expect every read of a value to use the value log.
  options.node.has_production_sizes =
      !options.node.expects_damage && ShouldUseProductionSizes(seed);
  return options;
}

}  // namespace

Cluster::Cluster(const RunSpec& spec, std::ostream* trace)
    : random_(spec.seed),
      options_(DrawOptions(spec.seed, random_.Fork())),
      world_(trace),
      network_(world_, options_.network, random_.Fork(), options_.num_nodes + options_.num_spares),
      observer_(world_, options_.num_nodes + options_.num_spares, options_.num_nodes,
                options_.node.replica.window),
      coverage_tracker_(world_, options_.node.replica.max_promise_bytes),
      barriers_(world_, history_),  // Writes that check for progress after faults are healed.
      operator_(world_, observer_, nodes_,
                {options_.faulty_disks, ShouldProposeDirectly(spec.seed)}),
      nemesis_(world_, network_, operator_, nodes_, balancers_),
      watcher_(world_, nodes_, Random(spec.seed ^ kWatcherSalt)) {
  options_.node.bug = spec.bug;
  if (RequiresDamage(spec.bug) && !options_.node.expects_damage)
    AddRepairFaults(spec.seed, options_);
  if (spec.bug == Bug::kInstallOlderSnapshot) MakeSnapshotsSlow(options_.node);
  if (spec.bug == Bug::kCompareLostValue) options_.client.compares_values = true;
  const bool use_leases = ShouldUseLeases(spec.seed) || RequiresLeases(spec.bug);
  if (use_leases) lease_checker_.emplace(world_);
  options_.client.retry_writes = ShouldUseRequestIds(spec.seed) || RequiresRequestIds(spec.bug);
  if (options_.client.retry_writes) small_dedup_limits_ = DrawSmallDedupLimits(spec.seed);
  if (small_dedup_limits_) options_.node.dedup = *small_dedup_limits_;
  if (ShouldHideFailures(spec.seed) || RequiresFailureHiding(spec.bug)) {
    // The reference model does not cover sessions that compete with request IDs for a full table.
    EnableFailureHiding(spec.seed, /*use_sessions=*/!small_dedup_limits_, options_);
    watcher_.UseResumableStream();
  }
  if (spec.bug == Bug::kRenewEvictedSession) MakeSessionsScarce(options_);
  if (trace != nullptr) *trace << "seed=" << spec.seed << " " << DescribeRun(options_) << "\n";
  MakeNodes();
  MakeBalancers(Random(spec.seed ^ kBalancerSalt));
  if (spec.schedule) options_.schedule = *spec.schedule;
  for (int i = 0; i < options_.num_clients; ++i) {
    clients_.push_back(std::make_unique<Client>(world_, Client::Deps{nodes_, balancers_, history_},
                                                i, options_.client, random_.Fork()));
  }
  if (!use_leases) return;
  RemoveClockJumps(options_);
  Random random(spec.seed ^ kLeaseSalt);
  for (int i = 0; i < kNumLeaseHolders; ++i) {
    lease_holders_.push_back(
        std::make_unique<LeaseHolder>(world_, LeaseHolder::Deps{nodes_, history_, *lease_checker_},
                                      options_.num_clients + i, random.Fork()));
  }
}

RunResult Cluster::Result(uint64_t seed) const {
  RunResult result = result_;
  result.seed = seed;
  result.failure = world_.verdict.failure();
  result.trace_hash = world_.trace.hash();
  result.events = world_.loop.num_executed();
  result.simulated_time = world_.loop.now().SinceOrigin();
  result.schedule = options_.schedule;
  result.coverage = world_.coverage;
  result.faults = nemesis_.num_injected();
  result.disturbed_messages = network_.num_disturbed();
  result.elections = observer_.elections();
  result.chosen_slots = observer_.chosen_slots();
  result.operations = history_.size();
  for (const auto& client : clients_) result.successful_operations += client->num_succeeded();
  return result;
}

void Cluster::MakeNodes() {
  std::vector<NodeId> voters;
  for (int i = 1; i <= options_.num_nodes; ++i) voters.emplace_back(i);
  for (int i = 1; i <= options_.num_nodes + options_.num_spares; ++i) {
    NodeOptions node = options_.node;
    node.replica.self = NodeId(static_cast<uint64_t>(i));
    if (!options_.leader_priorities.empty())
      node.replica.leader_priority = options_.leader_priorities.at(node.replica.self);
    if (i <= options_.num_nodes) node.voters = voters;
    node.tick_interval *= 1 + options_.clock_drift * (2 * random_.NextDouble() - 1);
    nodes_.push_back(
        std::make_unique<Node>(world_,
                               Node::Deps{network_, observer_, coverage_tracker_, nodes_,
                                          lease_checker_.has_value() ? &*lease_checker_ : nullptr},
                               std::move(node), random_.Fork()));
    // A node's contacts correspond to the peers on a real node's command line. If the node has lost
    // its state and its log is truncated, it asks these contacts for a snapshot.
    std::vector<NodeId> peer_ids = voters;
    std::erase(peer_ids, NodeId(static_cast<uint64_t>(i)));
    nodes_.back()->SetContacts(std::move(peer_ids));
  }
}

void Cluster::MakeBalancers(Random random) {
  options_.balancer.bug = options_.node.bug;
  for (int i = 0; i < options_.num_balancers; ++i) {
    balancers_.push_back(std::make_unique<Balancer>(
        world_, Balancer::Deps{nodes_, balancers_, history_}, options_.balancer, random.Fork()));
  }
}

Schedule Cluster::ScheduleOf(uint64_t seed) {
  Random random(seed);
  return DrawOptions(seed, random.Fork()).schedule;
}

}  // namespace synod::sim
