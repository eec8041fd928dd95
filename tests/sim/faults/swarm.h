// Derives the parameters of a run from its seed: sizes, latencies, the workload, and the enabled
// fault types. Disabling some fault types in each run exposes bugs that those faults would mask
// (Groce et al., "Swarm Testing", 2012).
#ifndef SYNOD_TESTS_SIM_FAULTS_SWARM_H_
#define SYNOD_TESTS_SIM_FAULTS_SWARM_H_

#include <cstdint>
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
  uint64_t faulty_disks = 0;  // Bit set of the minority of nodes whose disks may lose data.
  int num_clients = 4;
  int num_balancers = 0;  // If zero, clients connect directly to the nodes.
  NodeOptions node;       // Shared settings. The ID, voters, and drift are set per node.
  BalancerOptions balancer;
  double clock_drift = 0;  // Maximum relative deviation of each node's tick interval.
  NetworkOptions network;
  ClientOptions client;
  absl::Duration fault_phase_duration = absl::Seconds(20);  // The safety phase in run.h.
  Schedule schedule;  // Faults injected during the fault phase.
};

RunOptions DrawRunOptions(Random random);

// Adds balancers for some seeds. Uses a separate random stream, so that the other random choices of
// the run are unaffected.
void DrawBalancers(uint64_t seed, RunOptions& options);

// Adds applier stalls for some seeds. The stalls end with the fault phase. Uses a separate random
// stream and skips the low seeds that tests depend on.
void DrawStalls(uint64_t seed, RunOptions& options);

// Returns true if the operator proposes configurations directly (operator.h). Uses a separate
// random stream.
bool DrawDirectReconfiguration(uint64_t seed);

// Returns true if clients use leases. Uses a separate random stream, like DrawStalls().
bool DrawLeases(uint64_t seed);

// Returns true if clients attach request IDs to writes and retry them. Uses a separate random
// stream, like DrawStalls().
bool DrawRequestIds(uint64_t seed);

// For two out of three seeds, returns limits so small that the deduplication table evicts
// constantly.
std::optional<kv::DedupLimits> DrawSmallDedupLimits(uint64_t seed);

// Returns a one-line, human-readable summary.
std::string DescribeRun(const RunOptions& options);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_FAULTS_SWARM_H_
