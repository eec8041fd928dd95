// synod-sim: runs one deterministic cluster simulation per seed. See docs/internals/testing.md.

#include <chrono>
#include <fstream>
#include <iostream>
#include <random>
#include <sstream>
#include <string>
#include <thread>

#include "absl/strings/numbers.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_split.h"
#include "common/config/flags.h"
#include "common/process/deadlock_detection.h"
#include "tests/sim/exit_codes.h"
#include "tests/sim/node/bug.h"
#include "tests/sim/run.h"
#include "tests/sim/seed_files.h"
#include "tests/sim/shrink.h"
#include "tests/sim/sweep.h"
#include "tests/sim/world/format.h"

namespace {

using synod::sim::Concat;
using synod::sim::kExitSuccess;
using synod::sim::kExitUsage;
using synod::sim::kExitViolation;
using synod::sim::RunResult;
using synod::sim::RunSpec;
using synod::sim::Schedule;

constexpr int kMaxShrinkRuns = 2000;
constexpr double kRareHitsPerRun = 0.02;
constexpr uint64_t kMaxRandomFirstSeed = 1'000'000'000'000;

int UsageError(absl::string_view message) {
  std::cerr << "synod-sim: " << message << "\n";
  return kExitUsage;
}

void PrintFailure(const RunResult& result, const RunSpec& spec) {
  std::cout << "seed " << result.seed << " FAILED: " << result.failure
            << "\n  replay: " << synod::sim::ReplayCommand(spec) << " --trace"
            << "\n  shrink: " << synod::sim::ReplayCommand(spec) << " --shrink" << std::endl;
}

int RunSeed(const RunSpec& spec, bool trace, bool print_coverage) {
  synod::sim::SetCurrentRun(spec);
  const RunResult result = synod::sim::Run(spec, trace ? &std::cout : nullptr);
  std::cout << "seed " << spec.seed << ": trace_hash=" << std::hex << result.trace_hash << std::dec
            << " events=" << result.events
            << " simulated=" << absl::FormatDuration(result.simulated_time)
            << " faults=" << result.faults << " messages_disturbed=" << result.disturbed_messages
            << " elections=" << result.elections << " chosen_slots=" << result.chosen_slots
            << " operations=" << result.operations << " succeeded=" << result.successful_operations
            << " timeouts_until_leader=" << result.timeouts_until_leader
            << " timeouts_until_recovery=" << result.timeouts_until_recovery << "\n";
  if (print_coverage)
    std::cout << (spec.has_shards() ? result.shard_coverage.FormatTable()
                                    : result.coverage.FormatTable());
  if (result.failure.empty()) return kExitSuccess;
  PrintFailure(result, spec);
  return kExitViolation;
}

// Shrinks the fault schedule of a failing seed. Prints the shortest schedule that still fails, in
// the format that --schedule accepts.
int ShrinkSeed(const RunSpec& spec) {
  const std::string rule = synod::sim::RunInSubprocess(spec);  // ID of the violated invariant.
  if (rule.empty()) return UsageError(Concat("seed ", spec.seed, " does not fail"));
  const Schedule original_schedule = spec.schedule ? *spec.schedule : synod::sim::ScheduleOf(spec);
  const Schedule minimal_schedule =
      synod::sim::Shrink(original_schedule, kMaxShrinkRuns, [&](const Schedule& schedule) {
        return synod::sim::RunInSubprocess({spec.seed, spec.bug, schedule, spec.is_sharded}) ==
               rule;
      });
  std::cout << "# " << minimal_schedule.size() << " of " << original_schedule.size()
            << " faults still violate " << rule << "; replay: " << synod::sim::ReplayCommand(spec)
            << " --schedule FILE\n"
            << synod::sim::FormatSchedule(minimal_schedule);
  return kExitViolation;
}

absl::StatusOr<Schedule> ReadSchedule(const std::string& path) {
  std::ifstream file(path);
  if (!file) return absl::NotFoundError(Concat("cannot read ", path));
  std::ostringstream text;
  text << file.rdbuf();
  return synod::sim::ParseSchedule(text.str());
}

void PrintTotals(const synod::sim::SweepTotals& totals, double wall_seconds, int jobs) {
  const double simulated_seconds = absl::ToDoubleSeconds(totals.simulated_time);
  const double cpu_seconds = absl::ToDoubleSeconds(totals.cpu_time);
  std::cout << absl::StrFormat(
      "%d runs, %d failed, %d repeated to check determinism; %.0f s simulated in %.1f s "
      "(%.0f simulated seconds per wall-clock second, %d threads; "
      "%.1f simulated hours per CPU minute)\n"
      "%d faults (%.1f per run), %d messages lost, duplicated or delayed, %d elections, "
      "%d chosen slots, %d events, "
      "trace_hash %016x\n"
      "%d operations, %d succeeded\n",
      totals.runs, totals.failures, totals.repeated_runs, simulated_seconds, wall_seconds,
      simulated_seconds / wall_seconds, jobs, simulated_seconds / 60 / cpu_seconds, totals.faults,
      static_cast<double>(totals.faults) / static_cast<double>(totals.runs),
      totals.disturbed_messages, totals.elections, totals.chosen_slots, totals.events,
      totals.combined_trace_hash, totals.operations, totals.successful_operations);
}

void PrintUnshardedTotals(const synod::sim::SweepTotals& totals) {
  std::cout << absl::StrFormat(
      "the linearizability search verified %d histories, gave up on %d and skipped %d "
      "(%d too long, %d with leases, evicted request IDs or an earlier failure)\n"
      "runs exempt from liveness checks because members lost their disks during bootstrap: "
      "%d\n"
      "worst case once a majority is healthy: %.1f election timeouts to elect a leader (seed %d), "
      "%.1f to complete a write on every node (seed %d); %d runs needed extra time for snapshots "
      "or for promises split across messages\n",
      totals.verified_histories, totals.abandoned_searches,
      totals.overlong_histories + totals.unsupported_histories, totals.overlong_histories,
      totals.unsupported_histories, totals.bootstrap_failures, totals.max_timeouts_until_leader,
      totals.slowest_election_seed, totals.max_timeouts_until_recovery,
      totals.slowest_recovery_seed, totals.runs_with_adjusted_election_time);
}

template <class Coverage>
int CheckCoverage(const Coverage& coverage) {
  std::cout << coverage.FormatTable();
  const std::string missing_points = coverage.FormatMissingPoints();
  if (missing_points.empty()) return kExitSuccess;
  std::cout << "NOT COVERED: " << missing_points << "\n";
  return kExitViolation;
}

// Prints lines for regression_seeds.txt, for the points that --update would take long to reach.
void PrintRareCoveragePoints(const synod::sim::SweepTotals& totals) {
  for (size_t i = 0; i < synod::sim::kNumCoveragePoints; ++i) {
    const auto point = static_cast<synod::sim::CoveragePoint>(i);
    const double hits_per_run =
        static_cast<double>(totals.coverage.Count(point)) / static_cast<double>(totals.runs);
    if (hits_per_run > 0 && hits_per_run < kRareHitsPerRun)
      std::cout << "rare: " << totals.example_seeds[i] << " " << NameOf(point) << "\n";
  }
}

int RunSweep(const synod::sim::SweepOptions& options, bool check_coverage) {
  const auto start = std::chrono::steady_clock::now();
  const synod::sim::SweepTotals totals = synod::sim::Sweep(
      options,
      [&options](const RunResult& result) { PrintFailure(result, options.SpecOf(result.seed)); });
  const std::chrono::duration<double> wall_seconds = std::chrono::steady_clock::now() - start;
  PrintTotals(totals, wall_seconds.count(), options.jobs);
  if (!options.is_sharded) PrintUnshardedTotals(totals);
  if (check_coverage && !options.is_sharded) PrintRareCoveragePoints(totals);
  if (totals.failures > 0) return kExitViolation;
  if (!check_coverage) return kExitSuccess;
  return options.is_sharded ? CheckCoverage(totals.shard_coverage) : CheckCoverage(totals.coverage);
}

// Parses a seed range such as "1-1000".
bool ParseSeedRange(const std::string& range, synod::sim::SweepOptions& options) {
  const std::pair<std::string, std::string> bounds = absl::StrSplit(range, absl::MaxSplits('-', 1));
  return absl::SimpleAtoi(bounds.first, &options.first_seed) &&
         absl::SimpleAtoi(bounds.second, &options.last_seed) && options.first_seed > 0 &&
         options.first_seed <= options.last_seed;
}

// Picks a random range of seeds. A fixed range would stop finding bugs once all of its seeds pass.
void PickRandomSeedRange(int64_t runs, synod::sim::SweepOptions& options) {
  std::random_device device;
  const uint64_t random_bits = uint64_t{device()} << 32 | device();
  options.first_seed = 1 + random_bits % kMaxRandomFirstSeed;
  options.last_seed = options.first_seed + static_cast<uint64_t>(runs) - 1;
  std::cout << "random seed range; to reproduce: synod-sim --seeds " << options.first_seed << "-"
            << options.last_seed << (options.is_sharded ? " --sharded" : "") << std::endl;
}

int ListBugs() {
  for (const synod::sim::BugInfo& info : synod::sim::Bugs()) {
    std::cout << info.name << ": " << info.description << "\n";
  }
  return kExitSuccess;
}

// Replaces the fault schedule of `spec` with the one in `path`, unless `path` is empty.
absl::Status LoadSchedule(const std::string& path, RunSpec& spec) {
  if (path.empty()) return absl::OkStatus();
  auto schedule = ReadSchedule(path);
  if (schedule.ok()) spec.schedule = *std::move(schedule);
  return schedule.status();
}

}  // namespace

int main(int argc, char** argv) {
  synod::DisableDeadlockDetection();
  int64_t seed = 0;
  int64_t num_random_seeds = 0;
  std::string seed_range;
  int jobs = static_cast<int>(std::max(1u, std::thread::hardware_concurrency()));
  std::string bug_name;
  std::string schedule_file;
  bool trace = false;
  bool shrink = false;
  bool check_coverage = false;
  bool list_bugs = false;
  std::string bug_seeds_file;
  std::string regression_seeds_file;
  synod::sim::SeedFileOptions seed_file_options;
  synod::sim::SweepOptions options;
  synod::Flags flags("synod-sim", "SYNOD_SIM",
                     "Runs deterministic cluster simulations, one per seed.");
  flags.Add("seed", &seed, "Run a single seed (must be positive)");
  flags.Add("seeds", &seed_range, "Run all seeds in a range, such as 1-1000");
  flags.Add("random", &num_random_seeds,
            "Run this many consecutive seeds, starting at a random seed, and print the range");
  flags.Add("sharded", &options.is_sharded,
            "Simulate several shards, and move ranges between them");
  flags.Add("jobs", &jobs, "Number of seeds to run in parallel");
  flags.Add("bug", &bug_name, "Inject this bug (see --list-bugs)");
  flags.Add("trace", &trace, "With --seed: print every event");
  flags.Add("shrink", &shrink, "With --seed: print a minimal fault schedule that still fails");
  flags.Add("schedule", &schedule_file, "With --seed: read the fault schedule from this file");
  flags.Add("coverage", &check_coverage,
            "Print coverage counts. With --seeds: fail if a coverage point was not reached");
  flags.Add("until-failure", &options.stop_at_failure, "With --seeds: stop at the first failure");
  flags.Add("list-bugs", &list_bugs, "List the bugs that can be injected");
  flags.Add("bug-seeds", &bug_seeds_file,
            "Check that each bug is caught by the rule that this file names");
  flags.Add("regression-seeds", &regression_seeds_file,
            "Check that each seed in this file passes and reaches its coverage point");
  flags.Add("update", &seed_file_options.update,
            "With --bug-seeds or --regression-seeds: replace the file's outdated seeds");
  flags.Add("search-limit", &seed_file_options.search_limit,
            "Highest seed to try in place of an outdated seed");
  const auto outcome = flags.Parse(argc, argv, synod::ProcessEnvironment());
  if (!outcome.ok()) return UsageError(Concat(outcome.status().message()));
  if (*outcome != synod::FlagsOutcome::kRun) return kExitSuccess;
  if (list_bugs) return ListBugs();
  synod::sim::InstallCrashHandler();
  if (!bug_seeds_file.empty())
    return synod::sim::CheckBugSeeds(bug_seeds_file, seed_file_options, std::cout);
  if (!regression_seeds_file.empty())
    return synod::sim::CheckRegressionSeeds(regression_seeds_file, seed_file_options, std::cout);

  options.jobs = jobs;
  if (!bug_name.empty()) {
    const auto bug = synod::sim::FindBug(bug_name);
    if (!bug) return UsageError(Concat("unknown bug '", bug_name, "'; see synod-sim --list-bugs"));
    options.bug = *bug;
    options.is_sharded |= synod::sim::RequiresShards(*bug);
  }
  if ((seed > 0) + (num_random_seeds > 0) + !seed_range.empty() != 1 || jobs < 1) {
    return UsageError(
        "specify exactly one of --seed N, --seeds A-B or --random N; N and --jobs must be "
        "positive");
  }
  if (seed > 0) {
    RunSpec spec = options.SpecOf(static_cast<uint64_t>(seed));
    if (auto status = LoadSchedule(schedule_file, spec); !status.ok()) {
      return UsageError(Concat("--schedule: ", status.message()));
    }
    return shrink ? ShrinkSeed(spec) : RunSeed(spec, trace, check_coverage);
  }
  if (num_random_seeds > 0) {
    PickRandomSeedRange(num_random_seeds, options);
  } else if (!ParseSeedRange(seed_range, options)) {
    return UsageError(Concat("--seeds '", seed_range, "' is not a valid range (example: 1-1000)"));
  }
  return RunSweep(options, check_coverage);
}
