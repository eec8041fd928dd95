// One file, though long: the phases of a run follow one another, and all of them use the whole
// cluster.
#include "tests/sim/run.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "tests/sim/checks/coverage_tracker.h"
#include "tests/sim/checks/lease_checker.h"
#include "tests/sim/checks/liveness_oracle.h"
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
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

// A run that needs more has a livelock that costs no virtual time.
constexpr uint64_t kMaxEvents = 20'000'000;

// Within so many election timeouts somebody must lead once a majority is connected.
constexpr double kLeaderTimeouts = 5;

// Progress is promised while messages arrive within this share of an election timeout: a follower
// then hears its leader, and the leader a quorum, before either gives up.
constexpr double kMaxMessageDelayRatio = 0.25;

// What random numbers are drawn from for balancers and watchers, apart from the others.
constexpr uint64_t kBalancerStream = 0xd0045;
constexpr uint64_t kLeaseStream = 0x1ea5ed;
constexpr int kLeaseHolders = 4;

// A leader cannot know better than its clock, which must be right about a second.
void RemoveClockJumps(RunOptions& options) {
  std::erase_if(options.schedule,
                [](const PlannedFault& fault) { return fault.fault == Fault::kClockJump; });
}
constexpr uint64_t kWatcherStream = 0x3a7c4;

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
        network_(world_, options_.network, random_.Fork(), options_.nodes + options_.spares),
        observer_(world_, options_.nodes + options_.spares, options_.nodes,
                  options_.node.replica.window),
        coverage_tracker_(world_, options_.node.replica.max_promise_bytes),
        barriers_(world_, history_),
        operator_(world_, observer_, nodes_, options_.nodes, options_.faulty_disks),
        nemesis_(world_, network_, operator_, nodes_, balancers_),
        watcher_(world_, nodes_, Random(spec.seed ^ kWatcherStream)) {
    options_.node.bug = spec.bug;
    if (trace != nullptr) *trace << "seed=" << spec.seed << " " << DescribeRun(options_) << "\n";
    const bool leases = DrawLeases(spec.seed) || RequiresLeases(spec.bug);
    if (leases) lease_checker_.emplace(world_);
    options_.client.retry_writes = DrawRequestIds(spec.seed) || RequiresRequestIds(spec.bug);
    if (options_.client.retry_writes) small_dedup_ = DrawSmallDedupLimits(spec.seed);
    if (small_dedup_) options_.node.dedup = *small_dedup_;
    MakeNodes();
    MakeBalancers(Random(spec.seed ^ kBalancerStream));
    if (spec.schedule) options_.schedule = *spec.schedule;
    for (int i = 0; i < options_.clients; ++i) {
      clients_.push_back(std::make_unique<Client>(
          world_, Client::Deps{nodes_, balancers_, history_}, i, options_.client, random_.Fork()));
    }
    if (!leases) return;
    RemoveClockJumps(options_);
    Random random(spec.seed ^ kLeaseStream);
    for (int i = 0; i < kLeaseHolders; ++i) {
      holders_.push_back(std::make_unique<LeaseHolder>(
          world_, LeaseHolder::Deps{nodes_, history_, *lease_checker_}, options_.clients + i,
          random.Fork()));
    }
  }

  // What is still under way holds parts of the nodes, snapshots on their disks for example.
  ~Cluster() { world_.loop.Clear(); }

  void Simulate() {
    for (int i = 0; i < options_.nodes; ++i) nodes_[static_cast<size_t>(i)]->Start();
    for (const auto& balancer : balancers_) balancer->Start();
    for (const auto& client : clients_) client->Start();
    for (const auto& holder : holders_) holder->Start();
    watcher_.Start();
    nemesis_.Start(options_.schedule);
    RunFor(options_.fault_phase_duration);
    const NodeSet core = oracle_.DrawCore(random_);
    HealCore(core);
    if (ExpectProgress(core)) {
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
    result.events = world_.loop.executed();
    result.simulated = world_.loop.now();
    result.schedule = options_.schedule;
    result.coverage = world_.coverage;
    result.faults = nemesis_.injected();
    result.disturbed = network_.disturbed();
    result.elections = observer_.elections();
    result.chosen_slots = observer_.chosen_slots();
    result.operations = history_.size();
    for (const auto& client : clients_) result.succeeded += client->succeeded();
    return result;
  }

 private:
  void MakeNodes() {
    std::vector<NodeId> voters;
    for (int i = 1; i <= options_.nodes; ++i) voters.emplace_back(i);
    for (int i = 1; i <= options_.nodes + options_.spares; ++i) {
      NodeOptions node = options_.node;
      node.replica.group = kGroup;
      node.replica.self = NodeId(static_cast<uint64_t>(i));
      if (i <= options_.nodes) node.voters = voters;
      node.tick *= 1 + options_.clock_drift * (2 * random_.Unit() - 1);
      nodes_.push_back(std::make_unique<Node>(
          world_,
          Node::Deps{network_, observer_, coverage_tracker_, nodes_,
                     lease_checker_.has_value() ? &*lease_checker_ : nullptr},
          std::move(node), random_.Fork()));
      // A node that has lost its state and the log's beginning asks those that its flags name.
      std::vector<NodeId> others = voters;
      std::erase(others, NodeId(static_cast<uint64_t>(i)));
      nodes_.back()->SetContacts(std::move(others));
    }
  }

  void MakeBalancers(Random random) {
    options_.balancer.bug = options_.node.bug;
    for (int i = 0; i < options_.balancers; ++i) {
      balancers_.push_back(std::make_unique<Balancer>(
          world_, Balancer::Deps{nodes_, balancers_, history_}, options_.balancer, random.Fork()));
    }
  }

  // Until `done` or `time` has passed or a rule is broken; true when done.
  template <class Done>
  bool RunUntil(absl::Duration time, Done done) {
    const absl::Duration end = world_.loop.now() + time;
    while (!world_.verdict.failed() && world_.loop.now() < end) {
      if (done()) return true;
      if (!world_.loop.RunOne()) break;
      if (world_.loop.executed() > kMaxEvents) world_.verdict.Fail("too many events");
    }
    return false;
  }
  void RunFor(absl::Duration time) {
    RunUntil(time, [] { return false; });
  }

  absl::Duration ElectionTimeout() const {
    return 1.5 * (1 + options_.clock_drift) * options_.node.replica.election_ticks *
           options_.node.tick;
  }

  absl::Duration MaxMessageDelay() const {
    return kMaxMessageDelayRatio * (1 - options_.clock_drift) *
           options_.node.replica.election_ticks * options_.node.tick;
  }

  // For each further part of a full promise (docs/protocol.md, "How long a new leader takes").
  absl::Duration PromisePartTime() const {
    return 4 * MaxMessageDelay() + options_.node.sync_latency;
  }

  // Time enough for old messages to arrive, for a slow sync to end, for a few elections, and for
  // a node that flushed nothing to apply everything again.
  absl::Duration ProgressTimeout() const {
    return 40 * ElectionTimeout() + 4 * options_.network.clog_time +
           5000 * options_.node.sync_latency +
           2 * static_cast<double>(observer_.chosen_slots()) * options_.node.apply_latency +
           absl::Seconds(10);
  }

  // Stops members that have been removed and did not hear of it, as an operator would.
  void RetireRemovedMembers() {
    if (!observer_.Settled()) return;
    for (const auto& node : nodes_) {
      if (node->started() && !oracle_.IsMember(*node)) node->Retire();
    }
  }

  void HealCore(NodeSet core) {
    world_.Record(NodeId(), "heal-core", {{"core", core}});
    nemesis_.Stop();
    nemesis_.Heal(core);
    network_.StopFaults(MaxMessageDelay());
    for (const auto& a : nodes_) {
      for (const auto& b : nodes_) {
        if (a != b && In(core, a->id()) != In(core, b->id())) {
          network_.Cut(a->id(), b->id());
        }
      }
    }
    ReseedBalancers(core);
    // The barriers are work enough: clients could outrun a slow replica for as long as they like.
    for (const auto& client : clients_) client->Stop();
    for (const auto& holder : holders_) holder->Stop();
  }

  // A balancer that started when all nodes of its flags had left finds none by itself: its
  // operator tells it which to ask.
  void ReseedBalancers(NodeSet core) {
    const std::vector<NodeId>& voters = observer_.latest().voters;
    for (const auto& balancer : balancers_) {
      if (std::none_of(voters.begin(), voters.end(), [&](NodeId voter) {
            return In(core, voter) && balancer->IsMonitoring(voter);
          })) {
        balancer->AddSeeds(voters);
      }
    }
  }

  // Every one of `asked` that is still a sound voter.
  bool AllNodeBarriersPassed(NodeSet expected) const {
    return std::none_of(nodes_.begin(), nodes_.end(), [&](const auto& node) {
      return In(expected, node->id()) && !barriers_.Passed(*node) && !node->retired() &&
             oracle_.IsHealthyVoter(node->id());
    });
  }
  bool AllBalancerBarriersPassed() const {
    return std::all_of(balancers_.begin(), balancers_.end(),
                       [this](const auto& balancer) { return barriers_.Passed(*balancer); });
  }

  // When nothing that began among the faults keeps anybody waiting: what the network had held up
  // has arrived, and slow disks are done.
  absl::Duration QuiescentAt(NodeSet core) const {
    absl::Duration clear = std::max(world_.loop.now(), network_.busy_until());
    for (const auto& node : nodes_) {
      if (In(core, node->id())) clear = std::max(clear, node->disk_busy_until());
    }
    return clear;
  }

  // False when none can be expected.
  bool ExpectLeader(NodeSet core) {
    const absl::Duration quiet = QuiescentAt(core);
    absl::Duration clear = quiet;  // moves on by the time that is excused
    uint64_t parts = world_.coverage.Count(CoveragePoint::kPromiseRemainderRequested);
    absl::Duration part_start = quiet;
    const auto serves = [&] {
      const absl::Duration now = world_.loop.now();
      if (oracle_.WaitsForSnapshots(core)) clear = part_start = std::max(clear, now);
      const uint64_t requested_parts =
          world_.coverage.Count(CoveragePoint::kPromiseRemainderRequested);
      if (std::exchange(parts, requested_parts) != requested_parts && now > part_start) {
        clear += std::min(now - part_start, PromisePartTime());
        part_start = now;
      }
      return oracle_.HasServingLeader(core);
    };
    if (!RunUntil(ProgressTimeout(), serves) && oracle_.BootstrapFailed()) {
      result_.bootstrap_failed = true;
      return false;
    }
    const absl::Duration now = world_.loop.now();
    result_.leader_timeouts = std::max(0.0, absl::FDivDuration(now - clear, ElectionTimeout()));
    result_.election_time_discounted = now - quiet > kLeaderTimeouts * ElectionTimeout();
    if (result_.leader_timeouts > kLeaderTimeouts) {
      world_.verdict.Fail(Concat("L3: a healed majority has no leader after ",
                                 result_.leader_timeouts, " election timeouts"));
    }
    return true;
  }

  // False when none can be expected.
  bool ExpectProgress(NodeSet core) {
    const absl::Duration start = world_.loop.now();
    // A write may take longer over slow links than the clients had patience.
    for (const auto& node : nodes_) node->SetRequestTimeout(ProgressTimeout());
    NodeSet expected = 0;  // who becomes a voter later has no barrier
    for (const uint64_t id : oracle_.HealthyVoters()) {
      if (!In(core, NodeId(id))) continue;
      expected |= NodeSet{1} << id;
      barriers_.Begin(*nodes_[id - 1], ElectionTimeout());
    }
    // A balancer need not find a good node at once.
    for (const auto& balancer : balancers_) {
      barriers_.Begin(*balancer, ElectionTimeout() + absl::Milliseconds(100));
    }
    if (!ExpectLeader(core)) return false;
    if (!RunUntil(ProgressTimeout(), [&] { return AllNodeBarriersPassed(expected); })) {
      world_.verdict.Fail(Concat("L1: a healed majority makes no progress within ",
                                 absl::FormatDuration(ProgressTimeout())));
    }
    if (!RunUntil(ProgressTimeout(), [this] { return AllBalancerBarriersPassed(); })) {
      world_.verdict.Fail(Concat("L4: a healed majority serves no write through a balancer within ",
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

  bool Converged() const {
    for (const auto& client : clients_) {
      if (!client->idle()) return false;
    }
    // A late change of configuration may still come to be; then others must converge.
    for (const auto& node : nodes_) {
      const bool behind = node->applied().value() != observer_.chosen_slots();
      if (behind && oracle_.MustConverge(*node)) return false;
    }
    return true;
  }

  void ExpectConvergence() {
    if (lease_checker_.has_value() &&
        !RunUntil(ProgressTimeout(), [this] { return lease_checker_->AllEnded(); })) {
      world_.verdict.Fail("T3: a lease that is no longer renewed did not expire");
    }
    if (!RunUntil(ProgressTimeout(), [this] { return Converged(); })) {
      std::string applied_slots;
      for (const auto& node : nodes_) {
        if (oracle_.MustConverge(*node))
          applied_slots += Concat(" node ", node->id(), " ", node->applied());
      }
      world_.verdict.Fail(Concat("L2: healed nodes do not converge within ",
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
      const auto other = node->StateHash();
      if (!hash.ok() || !other.ok() || *hash != *other) {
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
    if (lease_checker_.has_value()) return;  // the search cannot know when leases ended
    if (small_dedup_) return;                // nor when the store advanced by an empty revision
    result_.search = SearchLinearization(history_, SearchLimits());
    if (result_.search == SearchOutcome::kNotLinearizable) {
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
  std::optional<LeaseChecker> lease_checker_;   // when clients have leases
  std::optional<kv::DedupLimits> small_dedup_;  // when request IDs are evicted
  std::vector<std::unique_ptr<Node>> nodes_;
  std::vector<std::unique_ptr<Balancer>> balancers_;
  const LivenessOracle oracle_{observer_, nodes_, options_.faulty_disks};
  Barriers barriers_;
  Operator operator_;
  Nemesis nemesis_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<std::unique_ptr<LeaseHolder>> holders_;
  Watcher watcher_;
  RunResult result_;  // what was found on the way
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
