// The phases of a simulation run (see run.h), and the liveness and consistency checks at the end of
// each phase. docs/internals/testing.md explains the labels in the failure messages, such as L1.
#include <algorithm>
#include <utility>

#include "tests/sim/checks/witness.h"
#include "tests/sim/cluster.h"
#include "tests/sim/node/repair_checks.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

// If a run executes more events than this, the simulator assumes that it is stuck in a livelock.
constexpr uint64_t kMaxEvents = 20'000'000;

// Once a majority of the nodes can communicate, they must elect a leader within this many election
// timeouts.
constexpr double kMaxTimeoutsUntilLeader = 5;

// Progress is guaranteed only if messages arrive within this fraction of an election timeout.
// Heartbeats and their replies then arrive before any follower or the leader times out.
constexpr double kMaxMessageDelayRatio = 0.25;

// Covers the scrub interval and the repairer's pauses between attempts.
constexpr absl::Duration kRepairTimeout = absl::Seconds(90);

// A node notices within this time that its log is readable again, and restarts.
constexpr absl::Duration kRereadTimeout = absl::Seconds(10);

// A lagging member may wait a minute after the rejected snapshot of a damaged peer.
constexpr absl::Duration kRebuildTimeout = absl::Minutes(3);

}  // namespace

void Cluster::Simulate() {
  for (int i = 0; i < options_.num_nodes; ++i) nodes_[static_cast<size_t>(i)]->Start();
  for (const auto& balancer : balancers_) balancer->Start();
  for (const auto& client : clients_) client->Start();
  for (const auto& holder : lease_holders_) holder->Start();
  watcher_.Start();
  nemesis_.Start(options_.schedule);
  RunFor(options_.fault_phase_duration);
  // Any member may be the only intact one.
  const NodeSet healed_nodes = options_.damages_all_nodes
                                   ? kAllNodes
                                   : oracle_.DrawHealthyMajority(random_, options_.absent_node);
  HealMajority(healed_nodes);
  if (options_.has_read_errors) RunFor(kRereadTimeout);
  if ((!options_.damages_all_nodes || ExpectNewStates()) && ExpectProgress(healed_nodes)) {
    HealAll();
    ExpectConvergence();
    if (options_.node.expects_damage) ExpectRepairs();
    CompareStates();
  }
  VerifyHistory();
}

template <class Done>
bool Cluster::RunUntil(absl::Duration duration, Done done) {
  const MonotonicTime end = world_.loop.now() + duration;
  while (!world_.verdict.failed() && world_.loop.now() < end) {
    if (done()) return true;
    if (!world_.loop.RunOne()) break;
    if (world_.loop.num_executed() > kMaxEvents)
      world_.verdict.Fail("L5: the run exceeded the event limit, probably because of a livelock");
  }
  return false;
}

void Cluster::RunFor(absl::Duration duration) {
  RunUntil(duration, [] { return false; });
}

absl::Duration Cluster::ElectionTimeout() const {
  return 1.5 * (1 + options_.clock_drift) * options_.node.replica.election_ticks *
         options_.node.tick_interval;
}

absl::Duration Cluster::MaxMessageDelay() const {
  return kMaxMessageDelayRatio * (1 - options_.clock_drift) * options_.node.replica.election_ticks *
         options_.node.tick_interval;
}

absl::Duration Cluster::TimePerPromisePart() const {  // A large Promise is sent in several parts.
  return 4 * MaxMessageDelay() + options_.node.sync_latency;
}

absl::Duration Cluster::ProgressTimeout() const {
  return 40 * ElectionTimeout() + 4 * options_.network.clog_time +
         5000 * options_.node.sync_latency +
         2 * static_cast<double>(observer_.chosen_slots()) * options_.node.apply_latency +
         absl::Seconds(10);
}

void Cluster::RetireRemovedMembers() {
  if (!observer_.IsMembershipSettled()) return;
  for (const auto& node : nodes_) {
    if (node->started() && !oracle_.IsMember(*node)) node->Retire();
  }
}

void Cluster::HealMajority(NodeSet healed_nodes) {
  world_.Record(NodeId(), "heal-majority", {{"nodes", healed_nodes}});
  if (!observer_.IsMembershipSettled())
    world_.coverage.Hit(CoveragePoint::kHealedDuringMembershipChange);
  nemesis_.Stop();
  nemesis_.Heal(healed_nodes);
  network_.StopFaults(MaxMessageDelay());
  for (const auto& a : nodes_) {
    for (const auto& b : nodes_) {
      if (a != b && ContainsNode(healed_nodes, a->id()) != ContainsNode(healed_nodes, b->id())) {
        network_.Cut(a->id(), b->id());
      }
    }
  }
  ReseedBalancers(healed_nodes);
  // Stop the clients, because their load could keep a slow replica from ever catching up. From now
  // on, the simulator tests progress with barriers. A barrier is a write that is retried until it
  // succeeds (see clients/barriers.h).
  for (const auto& client : clients_) client->Stop();
  for (const auto& holder : lease_holders_) holder->Stop();
}

void Cluster::ReseedBalancers(NodeSet healed_nodes) {
  const std::vector<NodeId>& voters = observer_.latest_epoch().voters;
  for (const auto& balancer : balancers_) {
    if (std::none_of(voters.begin(), voters.end(), [&](NodeId voter) {
          return ContainsNode(healed_nodes, voter) && balancer->IsMonitoring(voter);
        })) {
      balancer->AddSeeds(voters);
    }
  }
}

bool Cluster::AllNodeBarriersPassed(NodeSet expected_nodes) const {
  return std::none_of(nodes_.begin(), nodes_.end(), [&](const auto& node) {
    return ContainsNode(expected_nodes, node->id()) && !barriers_.HasPassed(*node) &&
           !node->retired() && oracle_.IsHealthyVoter(node->id());
  });
}

bool Cluster::AllBalancerBarriersPassed() const {
  return std::all_of(balancers_.begin(), balancers_.end(),
                     [this](const auto& balancer) { return barriers_.HasPassed(*balancer); });
}

MonotonicTime Cluster::QuiescentAt(NodeSet healed_nodes) const {
  MonotonicTime quiescent_time = std::max(world_.loop.now(), network_.busy_until());
  for (const auto& node : nodes_) {
    if (ContainsNode(healed_nodes, node->id()))
      quiescent_time = std::max(quiescent_time, node->disk_busy_until());
  }
  return quiescent_time;
}

bool Cluster::ExpectLeader(NodeSet healed_nodes) {
  const MonotonicTime quiescent_time = QuiescentAt(healed_nodes);
  if (quiescent_time > std::max(world_.loop.now(), network_.busy_until()) + ElectionTimeout())
    world_.coverage.Hit(CoveragePoint::kHealedDuringSlowSync);
  MonotonicTime adjusted_start = quiescent_time;  // Moves forward to exclude allowed delays.
  uint64_t previous_num_promise_parts =
      world_.coverage.Count(CoveragePoint::kPromiseRemainderRequested);
  MonotonicTime promise_part_start = quiescent_time;
  const auto has_serving_leader = [&] {
    const MonotonicTime now = world_.loop.now();
    const bool is_restarting = std::ranges::any_of(nodes_, [&](const auto& node) {
      return ContainsNode(healed_nodes, node->id()) && node->restart_time() >= now;
    });
    if (is_restarting || oracle_.IsWaitingForSnapshots(healed_nodes))
      adjusted_start = promise_part_start = std::max(adjusted_start, now);
    const uint64_t num_promise_parts =
        world_.coverage.Count(CoveragePoint::kPromiseRemainderRequested);
    if (std::exchange(previous_num_promise_parts, num_promise_parts) != num_promise_parts &&
        now > promise_part_start) {
      adjusted_start += std::min(now - promise_part_start, TimePerPromisePart());
      promise_part_start = now;
      world_.coverage.Hit(CoveragePoint::kSplitPromiseAfterHealing);
    }
    return oracle_.HasServingLeader(healed_nodes);
  };
  if (!RunUntil(ProgressTimeout(), has_serving_leader) && oracle_.HasBootstrapFailed()) {
    result_.bootstrap_failed = true;
    world_.coverage.Hit(CoveragePoint::kBootstrapFailed);
    return false;
  }
  const MonotonicTime now = world_.loop.now();
  result_.timeouts_until_leader =
      std::max(0.0, absl::FDivDuration(now - adjusted_start, ElectionTimeout()));
  result_.election_time_adjusted =
      now - quiescent_time > kMaxTimeoutsUntilLeader * ElectionTimeout();
  if (result_.timeouts_until_leader > kMaxTimeoutsUntilLeader) {
    world_.verdict.Fail(Concat("L3: a healed majority has no leader after ",
                               result_.timeouts_until_leader, " election timeouts"));
  }
  return true;
}

bool Cluster::ExpectProgress(NodeSet healed_nodes) {
  const MonotonicTime start = world_.loop.now();
  // On slow links, a write may take longer than the clients' request timeout.
  for (const auto& node : nodes_) node->SetRequestTimeout(ProgressTimeout());
  NodeSet expected_nodes = 0;  // Excludes nodes that become voters later.
  for (const uint64_t id : oracle_.HealthyVoters()) {
    if (!ContainsNode(healed_nodes, NodeId(id))) continue;
    expected_nodes |= NodeSet{1} << id;
    barriers_.Begin(*nodes_[id - 1], ElectionTimeout());
  }
  // A balancer may need extra time to find a healthy node.
  for (const auto& balancer : balancers_) {
    barriers_.Begin(*balancer, ElectionTimeout() + absl::Milliseconds(100));
  }
  if (!ExpectLeader(healed_nodes)) return false;
  if (!RunUntil(ProgressTimeout(), [&] { return AllNodeBarriersPassed(expected_nodes); })) {
    world_.verdict.Fail(Concat("L1: a healed majority made no progress within ",
                               absl::FormatDuration(ProgressTimeout())));
  }
  if (!RunUntil(ProgressTimeout(), [this] { return AllBalancerBarriersPassed(); })) {
    world_.verdict.Fail(Concat("L4: a healed majority completed no write via a balancer within ",
                               absl::FormatDuration(ProgressTimeout())));
  }
  for (const uint64_t id : oracle_.HealthyVoters()) {
    if (ContainsNode(healed_nodes & ~expected_nodes, NodeId(id)))
      world_.coverage.Hit(CoveragePoint::kPromotedAfterHealing);
  }
  result_.timeouts_until_recovery =
      absl::FDivDuration(world_.loop.now() - start, ElectionTimeout());
  return true;
}

bool Cluster::ExpectNewStates() {
  const auto is_waiting = [this](const auto& node) {
    return oracle_.MustConverge(*node) && (!node->HasJoined() || node->NeedsNewState());
  };
  const MonotonicTime deadline = world_.loop.now() + kRebuildTimeout;
  while (world_.loop.now() < deadline) {
    if (std::ranges::none_of(nodes_, is_waiting)) return true;
    RunFor(absl::Seconds(1));
    if (world_.verdict.failed()) return false;
  }
  for (const auto& node : nodes_) {
    if (node->HasJoined()) {
      const auto view = node->NewestState()->machine->View();
      world_.Record(
          node->id(), "newest-state", {},
          Concat("slot ", view->applied(), ", revisions ", view->compact_revision(), " to ",
                 view->revision(), ", log after slot ", node->truncated_through()));
    }
    if (is_waiting(node) && (!node->HasJoined() || oracle_.CanRegainState(*node)))
      world_.verdict.Fail(
          Concat("R4: node ", node->id(), " has no intact state despite an intact voter"));
  }
  world_.coverage.Hit(CoveragePoint::kNoIntactVoter);
  return false;
}

void Cluster::HealAll() {
  world_.Record(NodeId(), "heal-all", {});
  nemesis_.Heal(kAllNodes);
  RetireRemovedMembers();
}

bool Cluster::HasConverged() const {
  for (const auto& client : clients_) {
    if (!client->idle()) return false;
  }
  // The set of nodes that must converge is not fixed, because the membership can still change this
  // late in the run.
  for (const auto& node : nodes_) {
    const bool is_behind = node->applied().value() != observer_.chosen_slots();
    if (is_behind && oracle_.MustConverge(*node)) return false;
  }
  return true;
}

void Cluster::ExpectConvergence() {
  if (lease_checker_.has_value() &&
      !RunUntil(ProgressTimeout(), [this] { return lease_checker_->HaveAllLeasesEnded(); })) {
    world_.verdict.Fail("T3: a lease that is no longer renewed did not expire");
  }
  if (!RunUntil(ProgressTimeout(), [this] { return HasConverged(); })) {
    std::string applied_slots;
    for (const auto& node : nodes_) {
      if (oracle_.MustConverge(*node))
        applied_slots += Concat(" node", node->id(), "=", node->applied());
    }
    world_.verdict.Fail(Concat("L2: healed nodes did not converge within ",
                               absl::FormatDuration(ProgressTimeout()), "; chosen through slot ",
                               observer_.chosen_slots(), "; applied slots:", applied_slots));
  }
}

std::string Cluster::FindPendingRepair() const {
  std::vector<const group::State*> states;
  for (const auto& node : nodes_) {
    if (oracle_.MustConverge(*node)) states.push_back(&node->state());
  }
  for (const auto& node : nodes_) {
    if (!oracle_.MustConverge(*node)) continue;
    if (const std::string damage = FindRepairableDamage(node->state(), states); !damage.empty())
      return Concat("node ", node->id(), " still has ", damage);
    const cluster::DamageReport report = node->ReportedDamage();
    if (report.is_state_damaged || report.lost_values != ListDamagedValues(node->state()).size())
      return Concat("node ", node->id(), " does not report its damage correctly");
  }
  return "";
}

void Cluster::ExpectRepairs() {
  const MonotonicTime deadline = world_.loop.now() + kRepairTimeout + ProgressTimeout();
  const uint64_t earlier_repairs = world_.coverage.Count(CoveragePoint::kValueRepaired);
  while (true) {
    if (world_.verdict.failed()) return;
    const std::string pending_repair = FindPendingRepair();
    if (pending_repair.empty()) break;
    if (world_.loop.now() > deadline) return world_.verdict.Fail("R2: " + pending_repair);
    RunFor(absl::Seconds(2));
    ExpectConvergence();
  }
  if (world_.coverage.Count(CoveragePoint::kValueRepaired) > earlier_repairs)
    world_.coverage.Hit(CoveragePoint::kRepairedWhileIdle);
  for (const auto& node : nodes_) {
    if (!oracle_.MustConverge(*node)) continue;
    for (const auto& [id, address] : ListDamagedValues(node->state())) {
      world_.coverage.Hit(CoveragePoint::kValueLostEverywhere);
      FaultyEngine::Of(node->state()).RestoreValue(address);
    }
  }
}

void Cluster::CompareStates() {
  if (world_.verdict.failed()) return;
  const Node* first_node = nullptr;
  for (const auto& node : nodes_) {
    if (!oracle_.MustConverge(*node)) continue;
    if (first_node == nullptr) first_node = node.get();
    const auto hash = first_node->StateHash();
    const auto other_hash = node->StateHash();
    if (!hash.ok() || !other_hash.ok() || *hash != *other_hash) {
      world_.verdict.Fail(Concat("E1: nodes ", first_node->id(), " and ", node->id(),
                                 " have different state hashes"));
    }
    if (first_node->cluster_version() != node->cluster_version()) {
      world_.verdict.Fail(Concat("E1: nodes ", first_node->id(), " and ", node->id(),
                                 " have different cluster versions"));
    }
  }
}

void Cluster::VerifyHistory() {
  if (world_.verdict.failed()) return;
  for (const Operation& operation : history_) {
    const auto* write = std::get_if<WriteOperation>(&operation.body);
    if (write != nullptr && write->reply.outcome == Outcome::kAmbiguous &&
        observer_.IsChosen(write->command)) {
      world_.coverage.Hit(CoveragePoint::kAmbiguousWriteApplied);
    }
  }
  const kv::DedupLimits& dedup = options_.node.dedup;
  if (std::string error = CheckHistory(observer_.ChosenLog(), history_, dedup); !error.empty()) {
    world_.verdict.Fail(std::move(error));
  }
  if (std::string error = watcher_.Check(observer_.ChosenLog(), dedup); !error.empty()) {
    world_.verdict.Fail(std::move(error));
  }
  if (lease_checker_.has_value()) return;  // The search below does not model lease expiry.
  if (small_dedup_limits_) return;         // Nor does it model revisions without key changes.
  result_.search_outcome = SearchLinearization(history_, SearchLimits());
  if (result_.search_outcome == SearchOutcome::kNotLinearizable) {
    world_.verdict.Fail("W5: the history is not linearizable");
  }
}

}  // namespace synod::sim
