// The phases of a run are kept in one file because they execute in sequence and all use the whole
// cluster.
#include "tests/sim/run.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "tests/sim/checks/coverage_tracker.h"
#include "tests/sim/checks/lease_checker.h"
#include "tests/sim/checks/observer.h"
#include "tests/sim/checks/witness.h"
#include "tests/sim/clients/balancer.h"
#include "tests/sim/clients/barriers.h"
#include "tests/sim/clients/client.h"
#include "tests/sim/clients/lease_holder.h"
#include "tests/sim/clients/watcher.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/faults/operator.h"
#include "tests/sim/faults/swarm.h"
#include "tests/sim/liveness_oracle.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

// A run that exceeds this limit is assumed to be in a livelock that consumes no virtual time.
constexpr uint64_t kMaxEvents = 20'000'000;

// A connected majority must elect a leader within this many election timeouts.
constexpr double kMaxTimeoutsUntilLeader = 5;

// Progress is guaranteed only if messages arrive within this fraction of an election timeout.
// Followers then receive heartbeats, and the leader receives a quorum of replies, before either
// times out.
constexpr double kMaxMessageDelayRatio = 0.25;

// Salts for the separate random streams of balancers and lease holders.
constexpr uint64_t kBalancerSalt = 0xd0045;
constexpr uint64_t kLeaseSalt = 0x1ea5ed;
constexpr int kLeaseHolders = 4;

// Lease expiry relies on the leader's clock to measure elapsed time correctly.
void RemoveClockJumps(RunOptions& options) {
  std::erase_if(options.schedule,
                [](const PlannedFault& fault) { return fault.fault == Fault::kClockJump; });
}
constexpr uint64_t kWatcherSalt = 0x3a7c4;

RunOptions DrawOptions(uint64_t seed, Random random) {
  RunOptions options = DrawRunOptions(std::move(random));
  DrawBalancers(seed, options);
  DrawStalls(seed, options);
  return options;
}

class Cluster {
 public:
  Cluster(const RunSpec& spec, std::ostream* trace)
      : random_(spec.seed),
        options_(DrawOptions(spec.seed, random_.Fork())),
        world_(trace),
        network_(world_, options_.network, random_.Fork(),
                 options_.num_nodes + options_.num_spares),
        observer_(world_, options_.num_nodes + options_.num_spares, options_.num_nodes,
                  options_.node.replica.window),
        coverage_tracker_(world_, options_.node.replica.max_promise_bytes),
        barriers_(world_, history_),
        operator_(world_, observer_, nodes_, options_.num_nodes, options_.faulty_disks),
        nemesis_(world_, network_, operator_, nodes_, balancers_),
        watcher_(world_, nodes_, Random(spec.seed ^ kWatcherSalt)) {
    options_.node.bug = spec.bug;
    if (trace != nullptr) *trace << "seed=" << spec.seed << " " << DescribeRun(options_) << "\n";
    const bool use_leases = DrawLeases(spec.seed) || RequiresLeases(spec.bug);
    if (use_leases) lease_checker_.emplace(world_);
    options_.client.retry_writes = DrawRequestIds(spec.seed) || RequiresRequestIds(spec.bug);
    if (options_.client.retry_writes) small_dedup_limits_ = DrawSmallDedupLimits(spec.seed);
    if (small_dedup_limits_) options_.node.dedup = *small_dedup_limits_;
    MakeNodes();
    MakeBalancers(Random(spec.seed ^ kBalancerSalt));
    if (spec.schedule) options_.schedule = *spec.schedule;
    for (int i = 0; i < options_.num_clients; ++i) {
      clients_.push_back(std::make_unique<Client>(
          world_, Client::Deps{nodes_, balancers_, history_}, i, options_.client, random_.Fork()));
    }
    if (!use_leases) return;
    RemoveClockJumps(options_);
    Random random(spec.seed ^ kLeaseSalt);
    for (int i = 0; i < kLeaseHolders; ++i) {
      lease_holders_.push_back(std::make_unique<LeaseHolder>(
          world_, LeaseHolder::Deps{nodes_, history_, *lease_checker_}, options_.num_clients + i,
          random.Fork()));
    }
  }

  // Pending events hold node resources, such as snapshots on disk, and must be destroyed first.
  ~Cluster() { world_.loop.Clear(); }

  void Simulate() {
    for (int i = 0; i < options_.num_nodes; ++i) nodes_[static_cast<size_t>(i)]->Start();
    for (const auto& balancer : balancers_) balancer->Start();
    for (const auto& client : clients_) client->Start();
    for (const auto& holder : lease_holders_) holder->Start();
    watcher_.Start();
    nemesis_.Start(options_.schedule);
    RunFor(options_.fault_phase_duration);
    const NodeSet healed_nodes = oracle_.DrawHealthyMajority(random_);
    HealMajority(healed_nodes);
    if (ExpectProgress(healed_nodes)) {
      HealAll();
      ExpectConvergence();
      CompareStates();
    }
    VerifyHistory();
  }

  RunResult Result(uint64_t seed) const {
    RunResult result = result_;
    result.seed = seed;
    result.failure = world_.verdict.failure();
    result.trace_hash = world_.trace.hash();
    result.events = world_.loop.num_executed();
    result.simulated_time = world_.loop.now();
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

 private:
  void MakeNodes() {
    std::vector<NodeId> voters;
    for (int i = 1; i <= options_.num_nodes; ++i) voters.emplace_back(i);
    for (int i = 1; i <= options_.num_nodes + options_.num_spares; ++i) {
      NodeOptions node = options_.node;
      node.replica.self = NodeId(static_cast<uint64_t>(i));
      if (i <= options_.num_nodes) node.voters = voters;
      node.tick_interval *= 1 + options_.clock_drift * (2 * random_.NextDouble() - 1);
      nodes_.push_back(std::make_unique<Node>(
          world_,
          Node::Deps{network_, observer_, coverage_tracker_, nodes_,
                     lease_checker_.has_value() ? &*lease_checker_ : nullptr},
          std::move(node), random_.Fork()));
      // A node that has lost its state and whose log is truncated requests a snapshot from these
      // peers, as if they were listed on its command line.
      std::vector<NodeId> peer_ids = voters;
      std::erase(peer_ids, NodeId(static_cast<uint64_t>(i)));
      nodes_.back()->SetContacts(std::move(peer_ids));
    }
  }

  void MakeBalancers(Random random) {
    options_.balancer.bug = options_.node.bug;
    for (int i = 0; i < options_.num_balancers; ++i) {
      balancers_.push_back(std::make_unique<Balancer>(
          world_, Balancer::Deps{nodes_, balancers_, history_}, options_.balancer, random.Fork()));
    }
  }

  // Runs until `done` returns true, `time` elapses, or a rule is violated. Returns true in the
  // first case.
  template <class Done>
  bool RunUntil(absl::Duration duration, Done done) {
    const absl::Duration end = world_.loop.now() + duration;
    while (!world_.verdict.failed() && world_.loop.now() < end) {
      if (done()) return true;
      if (!world_.loop.RunOne()) break;
      if (world_.loop.num_executed() > kMaxEvents) world_.verdict.Fail("too many events");
    }
    return false;
  }
  void RunFor(absl::Duration duration) {
    RunUntil(duration, [] { return false; });
  }

  absl::Duration ElectionTimeout() const {
    return 1.5 * (1 + options_.clock_drift) * options_.node.replica.election_ticks *
           options_.node.tick_interval;
  }

  absl::Duration MaxMessageDelay() const {
    return kMaxMessageDelayRatio * (1 - options_.clock_drift) *
           options_.node.replica.election_ticks * options_.node.tick_interval;
  }

  // Returns the time allowed for each additional part of a truncated promise (docs/protocol.md,
  // "How long a new leader takes").
  absl::Duration PromisePartTime() const {
    return 4 * MaxMessageDelay() + options_.node.sync_latency;
  }

  // Returns enough time for delayed messages to arrive, a slow sync to finish, a few elections to
  // complete, and a node that never flushed to reapply the whole log.
  absl::Duration ProgressTimeout() const {
    return 40 * ElectionTimeout() + 4 * options_.network.clog_time +
           5000 * options_.node.sync_latency +
           2 * static_cast<double>(observer_.chosen_slots()) * options_.node.apply_latency +
           absl::Seconds(10);
  }

  // Stops removed members that have not learned of their removal, as an operator would.
  void RetireRemovedMembers() {
    if (!observer_.IsMembershipSettled()) return;
    for (const auto& node : nodes_) {
      if (node->started() && !oracle_.IsMember(*node)) node->Retire();
    }
  }

  void HealMajority(NodeSet healed_nodes) {
    world_.Record(NodeId(), "heal-core", {{"core", healed_nodes}});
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
    // Stop the clients, which could otherwise keep a slow replica from ever catching up. The
    // barriers provide enough load.
    for (const auto& client : clients_) client->Stop();
    for (const auto& holder : lease_holders_) holder->Stop();
  }

  // A balancer that starts after all of its seed nodes were removed cannot discover the cluster.
  // Adds the current voters as seeds, as an operator would.
  void ReseedBalancers(NodeSet healed_nodes) {
    const std::vector<NodeId>& voters = observer_.latest_epoch().voters;
    for (const auto& balancer : balancers_) {
      if (std::none_of(voters.begin(), voters.end(), [&](NodeId voter) {
            return ContainsNode(healed_nodes, voter) && balancer->IsMonitoring(voter);
          })) {
        balancer->AddSeeds(voters);
      }
    }
  }

  // Returns true if every node in `expected_nodes` that is still a healthy voter has passed its
  // barrier.
  bool AllNodeBarriersPassed(NodeSet expected_nodes) const {
    return std::none_of(nodes_.begin(), nodes_.end(), [&](const auto& node) {
      return ContainsNode(expected_nodes, node->id()) && !barriers_.HasPassed(*node) &&
             !node->retired() && oracle_.IsHealthyVoter(node->id());
    });
  }
  bool AllBalancerBarriersPassed() const {
    return std::all_of(balancers_.begin(), balancers_.end(),
                       [this](const auto& balancer) { return barriers_.HasPassed(*balancer); });
  }

  // Returns the time at which all messages delayed during the fault phase have arrived and all slow
  // syncs have finished.
  absl::Duration QuiescentAt(NodeSet healed_nodes) const {
    absl::Duration quiescent_time = std::max(world_.loop.now(), network_.busy_until());
    for (const auto& node : nodes_) {
      if (ContainsNode(healed_nodes, node->id()))
        quiescent_time = std::max(quiescent_time, node->disk_busy_until());
    }
    return quiescent_time;
  }

  // Waits for a leader and checks that it was elected in time (L3). Returns false if bootstrap
  // failed and no leader can be expected.
  bool ExpectLeader(NodeSet healed_nodes) {
    const absl::Duration quiescent_time = QuiescentAt(healed_nodes);
    absl::Duration adjusted_start =
        quiescent_time;  // Advanced by the time that does not count toward L3.
    uint64_t previous_parts = world_.coverage.Count(CoveragePoint::kPromiseRemainderRequested);
    absl::Duration part_start = quiescent_time;
    const auto has_serving_leader = [&] {
      const absl::Duration now = world_.loop.now();
      if (oracle_.IsWaitingForSnapshots(healed_nodes))
        adjusted_start = part_start = std::max(adjusted_start, now);
      const uint64_t requested_parts =
          world_.coverage.Count(CoveragePoint::kPromiseRemainderRequested);
      if (std::exchange(previous_parts, requested_parts) != requested_parts && now > part_start) {
        adjusted_start += std::min(now - part_start, PromisePartTime());
        part_start = now;
      }
      return oracle_.HasServingLeader(healed_nodes);
    };
    if (!RunUntil(ProgressTimeout(), has_serving_leader) && oracle_.HasBootstrapFailed()) {
      result_.bootstrap_failed = true;
      return false;
    }
    const absl::Duration now = world_.loop.now();
    result_.leader_timeouts =
        std::max(0.0, absl::FDivDuration(now - adjusted_start, ElectionTimeout()));
    result_.election_time_adjusted =
        now - quiescent_time > kMaxTimeoutsUntilLeader * ElectionTimeout();
    if (result_.leader_timeouts > kMaxTimeoutsUntilLeader) {
      world_.verdict.Fail(Concat("L3: a healed majority has no leader after ",
                                 result_.leader_timeouts, " election timeouts"));
    }
    return true;
  }

  // Checks that a leader is elected (L3) and that writes succeed on every node (L1) and through
  // every balancer (L4). Returns false if bootstrap failed and no progress can be expected.
  bool ExpectProgress(NodeSet healed_nodes) {
    const absl::Duration start = world_.loop.now();
    // On slow links, a write may take longer than the clients' request timeout.
    for (const auto& node : nodes_) node->SetRequestTimeout(ProgressTimeout());
    NodeSet expected_nodes = 0;  // Nodes that become voters later get no barrier.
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
      world_.verdict.Fail(Concat("L1: a healed majority makes no progress within ",
                                 absl::FormatDuration(ProgressTimeout())));
    }
    if (!RunUntil(ProgressTimeout(), [this] { return AllBalancerBarriersPassed(); })) {
      world_.verdict.Fail(Concat("L4: a healed majority completed no write via a balancer within ",
                                 absl::FormatDuration(ProgressTimeout())));
    }
    result_.recovery_timeouts = absl::FDivDuration(world_.loop.now() - start, ElectionTimeout());
    return true;
  }

  void HealAll() {
    world_.Record(NodeId(), "heal-all", {});
    nemesis_.Heal(kAllNodes);
    RetireRemovedMembers();
  }

  bool HasConverged() const {
    for (const auto& client : clients_) {
      if (!client->idle()) return false;
    }
    // A late configuration change can still be chosen, which changes the set of nodes that must
    // converge.
    for (const auto& node : nodes_) {
      const bool is_behind = node->applied().value() != observer_.chosen_slots();
      if (is_behind && oracle_.MustConverge(*node)) return false;
    }
    return true;
  }

  void ExpectConvergence() {
    if (lease_checker_.has_value() &&
        !RunUntil(ProgressTimeout(), [this] { return lease_checker_->HaveAllLeasesEnded(); })) {
      world_.verdict.Fail("T3: a lease that is no longer renewed did not expire");
    }
    if (!RunUntil(ProgressTimeout(), [this] { return HasConverged(); })) {
      std::string applied_slots;
      for (const auto& node : nodes_) {
        if (oracle_.MustConverge(*node))
          applied_slots += Concat(" node ", node->id(), " ", node->applied());
      }
      world_.verdict.Fail(Concat("L2: healed nodes did not converge within ",
                                 absl::FormatDuration(ProgressTimeout()), "; chosen ",
                                 observer_.chosen_slots(), ", applied", applied_slots));
    }
  }

  void CompareStates() {
    if (world_.verdict.failed()) return;
    const Node* first = nullptr;
    for (const auto& node : nodes_) {
      if (!oracle_.MustConverge(*node)) continue;
      if (first == nullptr) first = node.get();
      const auto hash = first->StateHash();
      const auto other_hash = node->StateHash();
      if (!hash.ok() || !other_hash.ok() || *hash != *other_hash) {
        world_.verdict.Fail(
            Concat("E1: nodes ", first->id(), " and ", node->id(), " hold different states"));
      }
    }
  }

  void VerifyHistory() {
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
    if (lease_checker_.has_value()) return;  // The linearizer does not model lease expiry.
    if (small_dedup_limits_) return;         // The linearizer does not model empty revisions.
    result_.search_outcome = SearchLinearization(history_, SearchLimits());
    if (result_.search_outcome == SearchOutcome::kNotLinearizable) {
      world_.verdict.Fail("W5: the history is not linearizable");
    }
  }

  Random random_;
  RunOptions options_;
  World world_;
  Network network_;
  Observer observer_;
  CoverageTracker coverage_tracker_;
  History history_;
  std::optional<LeaseChecker> lease_checker_;          // Set if clients use leases.
  std::optional<kv::DedupLimits> small_dedup_limits_;  // Set if request IDs are evicted.
  std::vector<std::unique_ptr<Node>> nodes_;
  std::vector<std::unique_ptr<Balancer>> balancers_;
  const LivenessOracle oracle_{observer_, nodes_, options_.faulty_disks};
  Barriers barriers_;
  Operator operator_;
  Nemesis nemesis_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<std::unique_ptr<LeaseHolder>> lease_holders_;
  Watcher watcher_;
  RunResult result_;  // Results collected during the run.
};

}  // namespace

Schedule ScheduleOf(uint64_t seed) {
  Random random(seed);
  return DrawOptions(seed, random.Fork()).schedule;
}

RunResult Run(const RunSpec& spec, std::ostream* trace) {
  Cluster cluster(spec, trace);
  cluster.Simulate();
  return cluster.Result(spec.seed);
}

}  // namespace synod::sim
