#include "tests/sim/faults/swarm.h"

#include <algorithm>
#include <array>
#include <bit>

#include "balancer/policies/policy.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

template <class T, size_t N>
T OneOf(Random& random, const std::array<T, N>& choices) {
  return choices[random.Below(N)];
}

NodeOptions DrawNodeOptions(Random& random) {  // To "draw" is to pick at random.
  NodeOptions node;
  node.tick_interval = absl::Milliseconds(OneOf<int>(random, std::array{10, 20, 50, 100}));
  node.replica.heartbeat_ticks = static_cast<int>(random.Between(1, 3));
  node.replica.election_ticks =
      node.replica.heartbeat_ticks * static_cast<int>(random.Between(4, 12));
  node.replica.log_stall_ticks = 2 * node.replica.election_ticks;
  node.replica.window = OneOf<size_t>(random, std::array<size_t, 4>{1, 4, 32, 128});
  node.replica.max_batch_bytes = OneOf<size_t>(random, std::array<size_t, 3>{64, 1024, 8192});
  node.replica.max_promise_bytes = node.replica.max_batch_bytes;
  node.replica.max_pending_bytes =
      OneOf<size_t>(random, std::array<size_t, 3>{512, 64 << 10, 64 << 20});
  node.replica.max_pending_reads = OneOf<size_t>(random, std::array<size_t, 3>{1, 16, 4096});
  node.applier.max_batch_slots = OneOf<size_t>(random, std::array<size_t, 3>{1, 4, 64});
  node.applier.flush_threshold_slots =
      OneOf<uint64_t>(random, std::array<uint64_t, 4>{1, 10, 100, 1 << 30});
  node.applier.durable_check_interval = node.tick_interval * OneOf<int>(random, std::array{5, 50});
  node.apply_latency = DrawBetween(random, absl::Microseconds(50), absl::Milliseconds(20));
  node.sync_latency = DrawBetween(random, absl::Microseconds(100), node.tick_interval / 4);
  if (random.Chance(0.5)) node.driver_wake_up_delay = absl::Microseconds(random.Between(10, 2000));
  node.reject_commands_backlog_bytes =
      OneOf<size_t>(random, std::array<size_t, 3>{2000, 64 << 10, 32 << 20});
  node.drop_messages_backlog_bytes = 4 * node.reject_commands_backlog_bytes;
  node.snapshot.stream_timeout =
      20 * node.tick_interval +
      DrawBetween(random, node.tick_interval / 4, 20 * node.tick_interval);
  node.segment_bytes = OneOf<uint64_t>(random, std::array<uint64_t, 2>{32 << 10, 96 << 10});
  if (random.Chance(0.5)) node.max_log_bytes = node.segment_bytes * random.Between(2, 8);
  return node;
}

NetworkOptions DrawNetworkOptions(Random& random, absl::Duration tick_interval) {
  NetworkOptions network;  // A "clog" is a long delay of one message.
  network.latency = DrawBetween(random, absl::Microseconds(100), tick_interval / 2);
  if (random.Chance(0.5))
    network.loss_probability = OneOf<double>(random, std::array{0.001, 0.02, 0.1});
  if (random.Chance(0.5))
    network.duplication_probability = OneOf<double>(random, std::array{0.01, 0.1, 0.5});
  if (random.Chance(0.5)) network.clog_probability = OneOf<double>(random, std::array{0.001, 0.02});
  network.clog_time = tick_interval * static_cast<int64_t>(random.Between(5, 100));
  network.ordered = random.Chance(0.3);
  network.vary_link_latency = random.Chance(0.3);
  return network;
}

ClientOptions DrawClientOptions(Random& random) {
  ClientOptions client;
  client.think_time = absl::Milliseconds(OneOf<int>(random, std::array{5, 50, 200}));
  client.request_timeout = absl::Milliseconds(OneOf<int>(random, std::array{500, 2000, 5000}));
  client.num_keys = static_cast<int>(random.Between(1, 12));
  client.read_fraction = OneOf<double>(random, std::array{0.1, 0.5, 0.9});
  client.switch_probability = OneOf<double>(random, std::array{0.0, 0.1, 1.0});
  client.max_value_bytes = OneOf<size_t>(random, std::array<size_t, 3>{0, 64, 2000});
  return client;
}

uint64_t DrawMinorityMask(Random& random, int nodes) {  // Bit N stands for node N.
  uint64_t minority = 0;
  for (int remaining = (nodes - 1) / 2; remaining > 0; --remaining) {
    minority |= uint64_t{1} << random.Between(1, static_cast<uint64_t>(nodes));
  }
  return minority;
}

// Limits the number of client operations, so that the history is short enough for the exhaustive
// linearizability search (checks/linearizer.h). Spreads the operations over the fault phase.
void LimitHistoryLength(RunOptions& options) {
  constexpr int kMaxHistoryLength = 240;
  options.client.max_operations = static_cast<uint64_t>(kMaxHistoryLength / options.num_clients);
  options.client.think_time =
      0.8 * options.num_clients * options.fault_phase_duration / kMaxHistoryLength;
}

// The ranges are chosen so that a snapshot transfer takes at most a few seconds.
SnapshotOptions DrawSnapshotOptions(Random& random, SnapshotOptions snapshot) {
  snapshot.chunk_bytes = OneOf<size_t>(random, std::array<size_t, 3>{700, 4096, 1 << 20});
  snapshot.mean_chunk_interval = DrawBetween(
      random, absl::Microseconds(10), absl::Milliseconds(snapshot.chunk_bytes < 4096 ? 2 : 10));
  snapshot.idle_timeout = absl::Milliseconds(OneOf<int>(random, std::array{20, 1000, 30'000}));
  snapshot.read_drain_time = DrawBetween(random, absl::Microseconds(10), absl::Milliseconds(500));
  return snapshot;
}

// Truncates the log so aggressively that any node that falls behind needs a snapshot.
void EnableAggressiveTruncation(NodeOptions& node) {
  node.segment_bytes = 16 << 10;
  node.max_log_bytes = 2 * node.segment_bytes;
  node.applier.flush_threshold_slots = 4;
}

void MergeIntoSchedule(const Schedule& extra_faults, Schedule& schedule) {
  schedule.insert(schedule.end(), extra_faults.begin(), extra_faults.end());
  std::stable_sort(
      schedule.begin(), schedule.end(),
      [](const PlannedFault& a, const PlannedFault& b) { return a.start_time < b.start_time; });
}

// Adds faults that affect the key-value store's files and snapshots. `random` is a separate random
// stream, so adding these faults does not change the other faults that a seed produces.
void AddStateFaults(ScheduleOptions faults, Random& random, Schedule& schedule) {
  faults.allowed_faults = random.Below(uint64_t{1} << (kFirstThreadFault - kFirstStateFault))
                          << kFirstStateFault;
  faults.mean_interval = DrawBetween(random, absl::Milliseconds(300), absl::Seconds(2));
  MergeIntoSchedule(DrawSchedule(faults, random.Fork()), schedule);
}

}  // namespace

RunOptions DrawRunOptions(Random random) {
  RunOptions options;
  Random state_random = Random(random).Fork();
  options.num_nodes = OneOf<int>(random, std::array{1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 5, 5, 6, 7});
  options.num_clients = static_cast<int>(random.Between(1, 8));
  options.node = DrawNodeOptions(random);
  if (random.Chance(0.5)) options.clock_drift = 0.2;
  options.network = DrawNetworkOptions(random, options.node.tick_interval);
  options.client = DrawClientOptions(random);
  options.node.request_timeout = options.client.request_timeout;
  options.fault_phase_duration = absl::Seconds(random.Between(10, 30));
  if (random.Chance(0.25)) LimitHistoryLength(options);
  ScheduleOptions faults;
  faults.length = options.fault_phase_duration;
  faults.allowed_faults = random.Below(uint64_t{1} << kFirstBalancerFault);
  faults.mean_interval = DrawBetween(random, absl::Milliseconds(200), absl::Seconds(2));
  faults.mean_duration = DrawBetween(random, options.node.tick_interval, absl::Seconds(4));
  const uint64_t membership_faults =
      (faults.allowed_faults >> static_cast<int>(Fault::kAddMember)) & 7;  // Add, promote, remove.
  if (membership_faults != 0) options.num_spares = static_cast<int>(random.Between(0, 3));
  faults.num_nodes = options.num_nodes + options.num_spares;
  if (random.Chance(0.5)) options.faulty_disks = DrawMinorityMask(random, options.num_nodes);
  faults.faulty_disks = options.faulty_disks;
  options.schedule = DrawSchedule(faults, random.Fork());
  AddStateFaults(faults, state_random, options.schedule);
  options.node.snapshot = DrawSnapshotOptions(state_random, options.node.snapshot);
  if (state_random.Chance(0.2)) EnableAggressiveTruncation(options.node);
  if (state_random.Chance(0.4))
    options.client.compaction_fraction = state_random.Chance(0.5) ? 0.1 : 0.01;
  return options;
}

void MaybeAddBalancers(uint64_t seed, RunOptions& options) {
  constexpr uint64_t kSalt = 0x4700000;
  Random random(seed ^ kSalt);
  if (!random.Chance(0.4)) return;
  options.num_balancers = static_cast<int>(random.Between(1, 2));
  const std::vector<std::string> policies = balancer::PolicyNames();
  options.balancer.settings.policy = policies[random.Below(policies.size())];
  if (random.Chance(0.3)) {
    options.balancer.settings.write_routing = balancer::WriteRouting::kPolicy;
  }
  options.balancer.num_seed_nodes = options.num_nodes;
  options.balancer.latency = DrawBetween(random, absl::Microseconds(50), absl::Milliseconds(5));
  options.client.monotonic_reads = random.Chance(0.7);
  if (random.Chance(0.5)) options.client.serializable_fraction = 0.5;
  ScheduleOptions faults;
  faults.length = options.fault_phase_duration;
  faults.allowed_faults = random.Below(uint64_t{1} << (kFirstStateFault - kFirstBalancerFault))
                          << kFirstBalancerFault;
  faults.mean_interval = DrawBetween(random, absl::Seconds(1), absl::Seconds(5));
  faults.mean_duration = DrawBetween(random, absl::Milliseconds(100), absl::Seconds(4));
  faults.num_nodes = options.num_nodes + options.num_spares;
  MergeIntoSchedule(DrawSchedule(faults, random.Fork()), options.schedule);
}

void MaybeAddApplierStalls(uint64_t seed, RunOptions& options) {
  constexpr uint64_t kSalt = 0x57a11;
  Random random(seed ^ kSalt);
  if (!random.Chance(0.3)) return;
  ScheduleOptions faults;
  faults.length = options.fault_phase_duration;
  faults.allowed_faults = uint64_t{1} << kFirstThreadFault;
  faults.mean_interval = DrawBetween(random, absl::Seconds(1), absl::Seconds(5));
  faults.mean_duration = DrawBetween(random, absl::Milliseconds(100), absl::Seconds(4));
  faults.num_nodes = options.num_nodes + options.num_spares;
  Schedule stalls = DrawSchedule(faults, random.Fork());
  for (PlannedFault& stall : stalls)
    stall.duration = std::min(stall.duration, faults.length - stall.start_time);
  MergeIntoSchedule(stalls, options.schedule);
}

void MaybeAddLongOutage(uint64_t seed, RunOptions& options) {
  constexpr uint64_t kSalt = 0x0a7a6e;
  Random random(seed ^ kSalt);
  if (options.num_nodes < 3 || options.num_nodes > 5) return;
  if (!random.Chance(options.num_nodes == 3 ? 0.3 : 0.1)) return;
  options.num_spares = static_cast<int>(random.Between(3, 4));  // At least as many as before.
  // The check rejects new members while one of three voters is down, unless they join by
  // themselves.
  options.node.strict_reconfig_check = false;
  do {
    options.absent_node = NodeId(random.Between(1, static_cast<uint64_t>(options.num_nodes)));
  } while ((options.faulty_disks >> options.absent_node.value() & 1) != 0);
  // The other nodes may all be needed for a quorum, so many faults would prevent every change.
  std::erase_if(options.schedule, [&](const PlannedFault&) { return random.Chance(0.75); });
  MergeIntoSchedule({{DrawBetween(random, absl::Milliseconds(500), absl::Seconds(3)),
                      random.Chance(0.5) ? Fault::kKill : Fault::kIsolate,
                      options.fault_phase_duration, options.absent_node, NodeId()}},
                    options.schedule);
  for (const Fault fault : {Fault::kAddMember, Fault::kPromote, Fault::kRemoveMember}) {
    const ScheduleOptions faults{
        .allowed_faults = uint64_t{1} << static_cast<int>(fault),
        .num_nodes = options.num_nodes,
        .mean_interval = (fault == Fault::kRemoveMember ? 10 : 1) *
                         DrawBetween(random, absl::Milliseconds(300), absl::Seconds(2)),
        .length = options.fault_phase_duration};
    MergeIntoSchedule(DrawSchedule(faults, random.Fork()), options.schedule);
  }
}

void ConfigureIdentity(uint64_t seed, NodeOptions& node) {
  constexpr uint64_t kSalt = 0x1de27;
  node.replica.candidate_uuid = ClusterUuid(0, 1);
  node.knows_uuid_at_start = Random(seed ^ kSalt).Chance(0.5);
}

void ConfigureFailover(uint64_t seed, NodeOptions& node) {
  constexpr uint64_t kSalt = 0xfa110;
  Random random(seed ^ kSalt);
  node.peer_down_probability = OneOf<double>(random, std::array{0.0, 0.5, 1.0});
}

void MaybeAddLeaderPriorities(uint64_t seed, RunOptions& options) {
  constexpr uint64_t kSalt = 0x9210;
  Random random(seed ^ kSalt);
  if (random.Chance(0.5)) return;
  for (int i = 1; i <= options.num_nodes + options.num_spares; ++i)
    options.leader_priorities[NodeId(static_cast<uint64_t>(i))] =
        static_cast<uint32_t>(random.Below(4));
}

bool ShouldProposeDirectly(uint64_t seed) {  // Applies to membership changes (see swarm.h).
  constexpr uint64_t kSalt = 0xd12ec7;
  return Random(seed ^ kSalt).Chance(0.5);
}

bool ShouldInjectDamage(uint64_t seed) {
  constexpr uint64_t kSalt = 0xda3a6e;
  return Random(seed ^ kSalt).Chance(0.35);
}

void AddRepairFaults(uint64_t seed, RunOptions& options) {
  constexpr uint64_t kSalt = 0x5c2ab;
  Random random(seed ^ kSalt);
  options.node.expects_damage = true;
  options.node.scrub_interval = absl::Seconds(OneOf<int>(random, std::array{2, 5, 20}));
  // The corruption check reads every value, which leaves little for the scrubber to find.
  if (random.Chance(0.7)) options.node.corruption_check_interval = absl::ZeroDuration();
  options.client.compares_values = random.Chance(0.5);
  ScheduleOptions faults;
  faults.length = options.fault_phase_duration;
  faults.allowed_faults =
      random.Between(1, (uint64_t{1} << (kFirstSharedFault - kFirstRepairFault)) - 1)
      << kFirstRepairFault;
  faults.mean_interval = DrawBetween(random, absl::Milliseconds(200), absl::Seconds(2));
  faults.num_nodes = options.num_nodes + options.num_spares;
  faults.faulty_disks = options.faulty_disks;
  MergeIntoSchedule(DrawSchedule(faults, random.Fork()), options.schedule);
}

bool ShouldDamageAllNodes(uint64_t seed) {
  constexpr uint64_t kSalt = 0x3e26e;
  return Random(seed ^ kSalt).Chance(0.15);
}

void AddSharedDamage(uint64_t seed, RunOptions& options) {
  constexpr uint64_t kSalt = 0x7ab1e5;
  Random random(seed ^ kSalt);
  options.damages_all_nodes = true;
  // A node with a complete log rebuilds its state without a peer.
  if (random.Chance(0.7)) EnableAggressiveTruncation(options.node);
  // A damaged voter does not restart while the quorum depends on it, so it would wait for an
  // operator to replace the wiped voter.
  std::erase_if(options.schedule,
                [](const PlannedFault& fault) { return fault.fault == Fault::kWipe; });
  ScheduleOptions faults;
  faults.length = options.fault_phase_duration;
  faults.allowed_faults = uint64_t{1} << kFirstSharedFault;
  faults.mean_interval = DrawBetween(random, absl::Seconds(2), absl::Seconds(8));
  faults.num_nodes = options.num_nodes;
  MergeIntoSchedule(DrawSchedule(faults, random.Fork()), options.schedule);
}

void MaybeAddReadErrors(uint64_t seed, RunOptions& options) {
  constexpr uint64_t kSalt = 0x2eade22;
  Random random(seed ^ kSalt);
  if (!random.Chance(0.2)) return;
  options.has_read_errors = true;
  options.node.scrub_interval = absl::Seconds(OneOf<int>(random, std::array{2, 5}));
  ScheduleOptions faults;
  faults.length = options.fault_phase_duration;
  faults.allowed_faults = random.Between(1, 3) << static_cast<int>(Fault::kReadErrors);
  faults.mean_interval = DrawBetween(random, absl::Seconds(1), absl::Seconds(8));
  faults.mean_duration = DrawBetween(random, absl::Milliseconds(100), absl::Seconds(3));
  faults.num_nodes = options.num_nodes + options.num_spares;
  MergeIntoSchedule(DrawSchedule(faults, random.Fork()), options.schedule);
}

void MaybeAddFailingWrites(uint64_t seed, RunOptions& options) {
  constexpr uint64_t kSalt = 0xfa11ed;
  if (options.num_balancers == 0 || !Random(seed ^ kSalt).Chance(0.08)) return;
  options.client.compaction_fraction = 0.7;  // Most of these revisions are already compacted.
  options.client.read_fraction = 0.1;
}

void MaybeAddRepeatedSnapshots(uint64_t seed, RunOptions& options) {
  constexpr uint64_t kSalt = 0x2e9ea7;
  Random random(seed ^ kSalt);
  if (options.faulty_disks == 0 || !random.Chance(0.05)) return;
  EnableAggressiveTruncation(options.node);
  const NodeId node(std::countr_zero(options.faulty_disks));
  constexpr absl::Duration kOutage = absl::Seconds(1);
  Schedule faults;
  for (auto start = kOutage; start < options.fault_phase_duration; start += 2 * kOutage) {
    for (const Fault fault : {Fault::kIsolate, Fault::kDamageSnapshot})
      faults.push_back({start, fault, kOutage, node, NodeId(), random.Next()});
  }
  MergeIntoSchedule(faults, options.schedule);
}

void MakeSnapshotsSlow(NodeOptions& node) {
  EnableAggressiveTruncation(node);
  node.snapshot.chunk_bytes = 4096;
  node.snapshot.mean_chunk_interval = absl::Milliseconds(30);
}

bool ShouldUseLeases(uint64_t seed) {
  constexpr uint64_t kSalt = 0x1ea5e;
  return Random(seed ^ kSalt).Chance(0.2);
}

bool ShouldUseRequestIds(uint64_t seed) {
  constexpr uint64_t kSalt = 0x1d5;
  return Random(seed ^ kSalt).Chance(0.3);
}

std::optional<kv::DedupLimits> DrawSmallDedupLimits(uint64_t seed) {
  constexpr uint64_t kSalt = 0xded0b;
  Random random(seed ^ kSalt);
  if (random.Below(3) == 0) return std::nullopt;
  return kv::DedupLimits{.max_entries = static_cast<int64_t>(random.Between(4, 64)),
                         .guaranteed_entries = static_cast<int64_t>(random.Between(2, 12)),
                         .eviction_batch_size = static_cast<int64_t>(random.Between(1, 4))};
}

bool ShouldHideFailures(uint64_t seed) {
  constexpr uint64_t kSalt = 0x5e5504e;
  return Random(seed ^ kSalt).Chance(0.5);
}

void EnableFailureHiding(uint64_t seed, bool use_sessions, RunOptions& options) {
  constexpr uint64_t kSalt = 0xe71c7;
  Random random(seed ^ kSalt);
  options.balancer.max_wait = absl::Seconds(OneOf<int>(random, std::array{1, 15}));
  options.balancer.use_sessions = use_sessions;
  options.node.dedup.max_sessions_per_principal = OneOf<int>(random, std::array{1, 1, 2, 1024});
  options.client.token_ttl = OneOf(
      random, std::array{absl::Milliseconds(300), absl::Seconds(2), absl::InfiniteDuration()});
}

bool ShouldUseProductionSizes(uint64_t seed) {
  constexpr uint64_t kSalt = 0x512e5;
  return Random(seed ^ kSalt).Chance(0.25);
}

std::optional<absl::Duration> DrawFinalizeDelay(uint64_t seed) {
  constexpr uint64_t kSalt = 0x468cc2;
  Random random(seed ^ kSalt);
  if (random.Chance(0.5)) return std::nullopt;
  return DrawBetween(random, absl::Milliseconds(500), absl::Seconds(10));
}

std::string DescribeRun(const RunOptions& options) {
  return Concat("nodes=", options.num_nodes, " clients=", options.num_clients,
                " balancers=", options.num_balancers, " policy=", options.balancer.settings.policy,
                " max_wait=", absl::FormatDuration(options.balancer.max_wait),
                " tick=", absl::FormatDuration(options.node.tick_interval),
                " election_ticks=", options.node.replica.election_ticks,
                " window=", options.node.replica.window,
                " latency=", absl::FormatDuration(options.network.latency),
                " sync=", absl::FormatDuration(options.node.sync_latency),
                " loss=", options.network.loss_probability,
                " duplication=", options.network.duplication_probability,
                " clog=", options.network.clog_probability, " faults=", options.schedule.size(),
                options.leader_priorities.empty() ? "" : " priorities=random");
}

}  // namespace synod::sim
