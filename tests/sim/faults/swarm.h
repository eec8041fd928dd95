// Derives the parameters of a run from its seed: sizes, latencies, the workload, and the enabled
// fault types. Each run disables a random subset of the fault types, because one type of fault can
// mask the bugs that another type would expose (Groce et al., "Swarm Testing", 2012).
#ifndef SYNOD_TESTS_SIM_FAULTS_SWARM_H_
#define SYNOD_TESTS_SIM_FAULTS_SWARM_H_

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "common/base/random.h"
#include "tests/sim/clients/balancer.h"
#include "tests/sim/clients/client.h"
#include "tests/sim/faults/fault.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/network.h"

namespace synod::sim {

struct RunOptions {
  int num_nodes = 3;
  int num_spares = 0;         // Number of nodes that may join later.
  uint64_t faulty_disks = 0;  // Bit set of the nodes that may lose data. Always a minority.
  bool damages_all_nodes = false;
  bool has_read_errors = false;
  NodeId absent_node;  // See MaybeAddLongOutage().
  int num_clients = 4;
  int num_balancers = 0;  // If zero, clients connect directly to the nodes.
  NodeOptions node;       // Shared by all nodes, except for the ID, voters and clock drift.
  std::map<NodeId, uint32_t> leader_priorities;  // Empty if all nodes have the default.
  BalancerOptions balancer;
  double clock_drift = 0;  // Maximum relative deviation of each node's tick interval.
  NetworkOptions network;
  ClientOptions client;
  absl::Duration fault_phase_duration = absl::Seconds(20);  // See run.h for the phases.
  Schedule schedule;  // Faults injected during the fault phase.
};

RunOptions DrawRunOptions(Random random);

// Each function below that takes a seed uses its own random stream and so does not affect the run's
// other random choices.

// For some seeds, adds balancers and balancer faults to the run.
void MaybeAddBalancers(uint64_t seed, RunOptions& options);

// For some seeds, adds faults that stall the thread that applies commands. No stall outlasts the
// fault phase.
void MaybeAddApplierStalls(uint64_t seed, RunOptions& options);

// For some seeds, keeps one node down for most of the run while the membership changes often.
void MaybeAddLongOutage(uint64_t seed, RunOptions& options);

// Chooses the cluster UUID, and whether the nodes know it from the start.
void ConfigureIdentity(uint64_t seed, NodeOptions& node);

// Chooses how often nodes are notified of dead or unreachable peers.
void ConfigureFailover(uint64_t seed, NodeOptions& node);

// For half of the seeds, gives each node a random leader priority, which may be 0.
void MaybeAddLeaderPriorities(uint64_t seed, RunOptions& options);

// Returns true if the simulated operator (operator.h) should submit membership changes straight to
// the leader's Paxos core, bypassing the safety checks that client requests go through.
bool ShouldProposeDirectly(uint64_t seed);

// Returns true if the run should damage values and tables.
bool ShouldInjectDamage(uint64_t seed);

// Adds faults that damage values and tables, and enables the scrubber.
void AddRepairFaults(uint64_t seed, RunOptions& options);

// Returns true if a run with damage should also call AddSharedDamage().
bool ShouldDamageAllNodes(uint64_t seed);

// Adds faults that damage the tables of all nodes.
void AddSharedDamage(uint64_t seed, RunOptions& options);

// For some seeds, adds read errors on any number of nodes, and enables the scrubber.
void MaybeAddReadErrors(uint64_t seed, RunOptions& options);

// For a few seeds with balancers, makes many writes return an error, which a session must store.
void MaybeAddFailingWrites(uint64_t seed, RunOptions& options);

// For a few seeds, makes a node with a faulty disk install one snapshot after another.
void MaybeAddRepeatedSnapshots(uint64_t seed, RunOptions& options);

// Makes snapshots frequent and slow, so that the log sometimes overtakes a download.
void MakeSnapshotsSlow(NodeOptions& node);

// Returns true if clients should use leases.
bool ShouldUseLeases(uint64_t seed);

// Returns true if clients should attach request IDs to their writes and retry failed writes.
bool ShouldUseRequestIds(uint64_t seed);

// For two out of three seeds, returns very small limits, which force the deduplication table to
// evict request IDs constantly. Returns nullopt for the other seeds.
std::optional<kv::DedupLimits> DrawSmallDedupLimits(uint64_t seed);

// Returns true if balancers should hide node failures, and if the watcher should use a stream that
// a balancer resumes.
bool ShouldHideFailures(uint64_t seed);

// Lets the calls of balancers wait and move. If `use_sessions` is true, balancers also use
// sessions, and in most runs the nodes keep so few sessions that evictions are common. In
// two out of three runs, the tokens of the clients expire.
void EnableFailureHiding(uint64_t seed, bool use_sessions, RunOptions& options);

// Returns the delay after which the leader raises the cluster version, or nullopt if the run stays
// at the initial version.
std::optional<absl::Duration> DrawFinalizeDelay(uint64_t seed);

// Draws NodeOptions::has_production_sizes.
bool ShouldUseProductionSizes(uint64_t seed);

// Returns a one-line, human-readable summary of `options`.
std::string DescribeRun(const RunOptions& options);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_FAULTS_SWARM_H_
