// Each simulation run builds a cluster from a seed, injects faults, heals the cluster, and checks
// the result.
//
//   1. Fault phase: clients send requests while faults are injected (faults/nemesis.h).
//   2. The clients stop, and a majority of the nodes is healed. The rest stay down or partitioned.
//      Every node in the majority and every balancer must complete a write within a bounded time.
//   3. All nodes are healed. Every node must apply every chosen slot.
//   4. The nodes' states must match, and the client history must be linearizable.
#ifndef SYNOD_TESTS_SIM_RUN_H_
#define SYNOD_TESTS_SIM_RUN_H_

#include <cstdint>
#include <optional>
#include <ostream>
#include <string>

#include "absl/time/time.h"
#include "tests/sim/checks/linearizer.h"
#include "tests/sim/faults/fault.h"
#include "tests/sim/node/bug.h"
#include "tests/sim/world/coverage.h"
#include "tests/sim/world/shard_coverage.h"

namespace synod::sim {

// The complete input of a run.
struct RunSpec {
  uint64_t seed = 1;
  Bug bug = Bug::kNone;
  std::optional<Schedule> schedule{};  // Overrides the fault schedule derived from the seed.
  bool is_sharded = false;             // Simulates several shards (sharded_run.h).

  bool has_shards() const { return is_sharded || RequiresShards(bug); }
};

struct RunResult {
  uint64_t seed = 0;
  std::string failure;  // Empty if the run passed.
  uint64_t trace_hash = 0;
  uint64_t events = 0;  // Number of actions that the event loop executed.
  absl::Duration simulated_time;
  Schedule schedule;  // The fault schedule that was used.
  Coverage coverage;
  ShardCoverage shard_coverage;
  uint64_t faults = 0;              // Number of faults injected.
  uint64_t disturbed_messages = 0;  // Number of messages lost, duplicated, or delayed.
  uint64_t elections = 0;
  uint64_t chosen_slots = 0;
  uint64_t operations = 0;
  uint64_t successful_operations = 0;
  bool bootstrap_failed = false;  // If true, no quorum could form and liveness was not checked.
  // True if the election met its deadline only because it was allowed extra time for snapshot
  // downloads or multi-message promises. See check L3 in docs/internals/testing.md.
  bool election_time_adjusted = false;
  // Result of the linearizability search. A violation is also reported in `failure`.
  SearchOutcome search_outcome = SearchOutcome::kNotStarted;
  // Time from healing a majority until a leader is ready to serve requests, and until every node in
  // that majority has completed a write, respectively. Both are measured in election timeouts.
  double timeouts_until_leader = 0;
  double timeouts_until_recovery = 0;
};

// Executes a run. The result depends only on `spec`. `trace` may be null.
RunResult Run(const RunSpec& spec, std::ostream* trace);

// Returns the fault schedule derived from `spec.seed`.
Schedule ScheduleOf(const RunSpec& spec);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_RUN_H_
