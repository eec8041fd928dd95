// A sweep runs the simulation for every seed in a range. The runs execute in parallel, and each run
// uses a single thread.
#ifndef SYNOD_TESTS_SIM_SWEEP_H_
#define SYNOD_TESTS_SIM_SWEEP_H_

#include <array>
#include <cstdint>
#include <functional>
#include <string>

#include "absl/time/time.h"
#include "tests/sim/node/bug.h"
#include "tests/sim/run.h"
#include "tests/sim/world/coverage.h"

namespace synod::sim {

struct SweepOptions {
  uint64_t first_seed = 1;
  uint64_t last_seed = 1;  // Inclusive.
  int jobs = 1;
  Bug bug = Bug::kNone;  // The bug to inject into every run (bug.h).
  bool is_sharded = false;
  bool stop_at_failure = false;
  uint64_t repeat_every = 20;  // Every Nth seed is run twice to check determinism.

  RunSpec SpecOf(uint64_t seed) const { return {seed, bug, std::nullopt, is_sharded}; }
};

struct SweepTotals {
  uint64_t runs = 0;
  uint64_t failures = 0;
  uint64_t first_failing_seed = 0;  // Lowest failing seed, or zero if none failed.
  std::string first_failure;
  uint64_t repeated_runs = 0;
  uint64_t combined_trace_hash = 0;  // XOR of the trace hashes of all runs.
  uint64_t events = 0;
  uint64_t faults = 0;
  uint64_t disturbed_messages = 0;  // Messages lost, duplicated, or delayed.
  uint64_t elections = 0;
  uint64_t chosen_slots = 0;
  uint64_t operations = 0;
  uint64_t successful_operations = 0;
  uint64_t verified_histories = 0;     // Histories verified by the linearizability search.
  uint64_t abandoned_searches = 0;     // Searches that reached their step limit.
  uint64_t overlong_histories = 0;     // Searches skipped because of the length of the history.
  uint64_t unsupported_histories = 0;  // See SearchOutcome::kNotStarted.
  uint64_t bootstrap_failures = 0;     // Runs in which no quorum could form.
  uint64_t runs_with_adjusted_election_time = 0;  // See RunResult::election_time_adjusted.
  absl::Duration simulated_time;
  absl::Duration cpu_time;  // Total CPU time of the runs, excluding repetitions.
  Coverage coverage;
  std::array<uint64_t, kNumCoveragePoints> example_seeds = {};  // A seed that reached each point.
  ShardCoverage shard_coverage;
  double max_timeouts_until_leader = 0;  // In election timeouts; see RunResult in run.h.
  uint64_t slowest_election_seed = 0;
  double max_timeouts_until_recovery = 0;  // In election timeouts; see RunResult in run.h.
  uint64_t slowest_recovery_seed = 0;
};

// Runs the sweep. `on_failure` is called on the thread that executed the failed run, but never on
// two threads at once.
SweepTotals Sweep(const SweepOptions& options,
                  const std::function<void(const RunResult&)>& on_failure);

// Returns the command line that reproduces a run.
std::string ReplayCommand(const RunSpec& spec);

// Installs signal handlers that print the current run's replay command to stderr if the process
// aborts or crashes.
void InstallCrashHandler();
// Records the calling thread's current run for the crash handler.
void SetCurrentRun(const RunSpec& spec);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SWEEP_H_
