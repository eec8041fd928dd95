#include "tests/sim/sweep.h"

#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <ctime>
#include <thread>
#include <utility>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

// The message that the signal handler prints. Each thread sets it before starting a run.
thread_local char crash_message[128] = "";

extern "C" void PrintCrashMessageAndExit(int signal) {
  size_t length = 0;
  while (crash_message[length] != '\0') ++length;
  // Exit with the status that a shell reports for a process killed by this signal. A core dump is
  // unnecessary because the seed reproduces the crash.
  if (write(STDERR_FILENO, crash_message, length) < 0) _exit(1);
  _exit(128 + signal);
}

absl::string_view NameOf(Bug bug) {
  for (const BugInfo& info : Bugs()) {
    if (info.bug == bug) return info.name;
  }
  return "";
}

absl::Duration ThreadCpuTime() {
  timespec time;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return absl::DurationFromTimespec(time);
}

void AddToTotals(SweepTotals& totals, const RunResult& result) {
  ++totals.runs;
  totals.combined_trace_hash ^= result.trace_hash;
  totals.events += result.events;
  totals.faults += result.faults;
  totals.disturbed_messages += result.disturbed_messages;
  totals.elections += result.elections;
  totals.chosen_slots += result.chosen_slots;
  totals.operations += result.operations;
  totals.successful_operations += result.successful_operations;
  totals.verified_histories += result.search_outcome == SearchOutcome::kLinearizable ? 1 : 0;
  totals.abandoned_searches += result.search_outcome == SearchOutcome::kStepLimitReached ? 1 : 0;
  totals.overlong_histories += result.search_outcome == SearchOutcome::kHistoryTooLong ? 1 : 0;
  totals.unsupported_histories += result.search_outcome == SearchOutcome::kNotStarted ? 1 : 0;
  totals.bootstrap_failures += result.bootstrap_failed ? 1 : 0;
  totals.runs_with_adjusted_election_time += result.election_time_adjusted ? 1 : 0;
  totals.simulated_time += result.simulated_time;
  totals.coverage.Add(result.coverage);
  for (size_t i = 0; i < kNumCoveragePoints; ++i) {
    if (result.coverage.Count(static_cast<CoveragePoint>(i)) > 0)
      totals.example_seeds[i] = result.seed;
  }
  totals.shard_coverage.Add(result.shard_coverage);
  if (result.timeouts_until_leader > totals.max_timeouts_until_leader) {
    totals.max_timeouts_until_leader = result.timeouts_until_leader;
    totals.slowest_election_seed = result.seed;
  }
  if (result.timeouts_until_recovery > totals.max_timeouts_until_recovery) {
    totals.max_timeouts_until_recovery = result.timeouts_until_recovery;
    totals.slowest_recovery_seed = result.seed;
  }
  if (result.failure.empty()) return;
  ++totals.failures;
  if (totals.first_failing_seed == 0 || result.seed < totals.first_failing_seed) {
    totals.first_failing_seed = result.seed;
    totals.first_failure = result.failure;
  }
}

// Distributes seeds to the threads of a sweep (one simulation run per seed) and collects their
// results. Some seeds are run twice to verify determinism (check D1 in docs/internals/testing.md).
class SweepRunner {
 public:
  SweepRunner(const SweepOptions& options, const std::function<void(const RunResult&)>& on_failure)
      : options_(options), on_failure_(on_failure), next_seed_(options.first_seed) {}

  void RunSeeds() {
    for (uint64_t seed = NextSeed(); seed != 0; seed = NextSeed()) {
      const RunSpec spec = options_.SpecOf(seed);
      SetCurrentRun(spec);
      const absl::Duration start = ThreadCpuTime();
      RunResult result = Run(spec, nullptr);
      const absl::Duration cpu_time = ThreadCpuTime() - start;
      const bool should_repeat = seed % options_.repeat_every == 0;
      if (should_repeat && result.failure.empty() &&
          Run(spec, nullptr).trace_hash != result.trace_hash) {
        result.failure = "D1: the same seed produced a different trace";
      }
      RecordResult(result, cpu_time, should_repeat);
    }
  }

  SweepTotals totals() const {
    absl::MutexLock lock(&mutex_);
    return totals_;
  }

 private:
  // Returns the next seed, or zero when the sweep is done.
  uint64_t NextSeed() {
    absl::MutexLock lock(&mutex_);
    const bool should_stop = options_.stop_at_failure && totals_.failures > 0;
    return should_stop || next_seed_ > options_.last_seed ? 0 : next_seed_++;
  }

  void RecordResult(const RunResult& result, absl::Duration cpu_time, bool was_repeated) {
    absl::MutexLock lock(&mutex_);
    AddToTotals(totals_, result);
    totals_.cpu_time += cpu_time;
    totals_.repeated_runs += was_repeated ? 1 : 0;
    if (!result.failure.empty()) on_failure_(result);
  }

  const SweepOptions& options_;
  const std::function<void(const RunResult&)>& on_failure_;
  mutable absl::Mutex mutex_;
  uint64_t next_seed_ ABSL_GUARDED_BY(mutex_);
  SweepTotals totals_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

std::string ReplayCommand(const RunSpec& spec) {
  std::string command = Concat("synod-sim --seed ", spec.seed);
  if (spec.is_sharded) command += " --sharded";
  if (spec.bug != Bug::kNone) command += Concat(" --bug ", NameOf(spec.bug));
  return command;
}

void SetCurrentRun(const RunSpec& spec) {
  std::snprintf(crash_message, sizeof crash_message, "crashed; replay: %s\n",
                ReplayCommand(spec).c_str());
}

void InstallCrashHandler() {
  std::signal(SIGABRT, PrintCrashMessageAndExit);
  std::signal(SIGSEGV, PrintCrashMessageAndExit);
}

SweepTotals Sweep(const SweepOptions& options,
                  const std::function<void(const RunResult&)>& on_failure) {
  SweepRunner runner(options, on_failure);
  std::vector<std::thread> threads;
  for (int i = 1; i < options.jobs; ++i) threads.emplace_back([&runner] { runner.RunSeeds(); });
  runner.RunSeeds();
  for (std::thread& thread : threads) thread.join();
  return runner.totals();
}

}  // namespace synod::sim
