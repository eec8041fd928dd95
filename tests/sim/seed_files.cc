#include "tests/sim/seed_files.h"

#include <cstdint>
#include <fstream>
#include <map>
#include <optional>
#include <utility>

#include "absl/functional/function_ref.h"
#include "absl/strings/str_join.h"
#include "tests/sim/exit_codes.h"
#include "tests/sim/node/bug.h"
#include "tests/sim/shrink.h"
#include "tests/sim/sweep.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

// Returns `recorded_seed` if it works, or else the lowest seed up to `limit` that does.
std::optional<uint64_t> FindSeed(uint64_t recorded_seed, int limit,
                                 absl::FunctionRef<bool(uint64_t)> works) {
  if (recorded_seed != 0 && works(recorded_seed)) return recorded_seed;
  for (uint64_t seed = 1; std::cmp_less_equal(seed, limit); ++seed) {
    if (seed != recorded_seed && works(seed)) return seed;
  }
  return std::nullopt;
}

bool WriteSeedFile(const std::string& path, const std::string& text, std::ostream& out) {
  if (std::ofstream(path) << text << std::flush) return true;
  out << "cannot write " << path << "\n";
  return false;
}

}  // namespace

int CheckBugSeeds(const std::string& path, const SeedFileOptions& options, std::ostream& out) {
  struct Row {
    uint64_t seed = 0;
    std::string rule;
  };
  std::map<std::string, Row> rows;
  std::ifstream file(path);
  Row row;
  for (std::string name; file >> row.seed >> name >> row.rule;) rows[name] = row;

  std::string updated_text;
  size_t num_caught = 0;
  for (const BugInfo& info : Bugs()) {
    row = rows[std::string(info.name)];
    if (ParseViolatedRule(row.rule).empty()) {
      out << path << " names no rule for " << info.name << "\n";
      return kExitUsage;
    }
    std::map<std::string, int> results;
    const auto seed = FindSeed(row.seed, options.search_limit, [&](uint64_t candidate) {
      const std::string rule = RunInSubprocess({candidate, info.bug, std::nullopt});
      ++results[rule.empty() ? "passed" : rule];
      return rule == row.rule;
    });
    if (seed) ++num_caught;
    if (seed != row.seed) {
      out << info.name << ": "
          << (seed ? Concat("the recorded seed is outdated; seed ", *seed, " violates ")
                   : "NOT CAUGHT by ")
          << row.rule << " (" << absl::StrJoin(results, ", ", absl::PairFormatter(": ")) << ")"
          << std::endl;
    }
    updated_text += Concat(seed.value_or(row.seed), " ", info.name, " ", row.rule, "\n");
  }
  out << num_caught << " of " << Bugs().size() << " bugs were caught by their rules\n";
  if (options.update && !WriteSeedFile(path, updated_text, out)) return kExitUsage;
  return num_caught == Bugs().size() ? kExitSuccess : kExitViolation;
}

int CheckRegressionSeeds(const std::string& path, const SeedFileOptions& options,
                         std::ostream& out) {
  std::map<std::string, uint64_t> recorded_seeds;
  std::ifstream file(path);
  uint64_t recorded_seed = 0;
  for (std::string name; std::getline(file >> recorded_seed >> std::ws, name);)
    recorded_seeds[name] = recorded_seed;

  bool have_all_passed = true;
  std::map<uint64_t, Coverage> coverage_by_seed;  // Lets all points share one run of each seed.
  const auto coverage_of = [&](uint64_t seed) -> const Coverage& {
    if (coverage_by_seed.contains(seed)) return coverage_by_seed[seed];
    SetCurrentRun({seed});
    const RunResult result = Run({seed}, nullptr);
    if (!result.failure.empty()) {
      have_all_passed = false;
      out << "seed " << seed << " FAILED: " << result.failure << std::endl;
    }
    return coverage_by_seed[seed] = result.coverage;
  };

  std::string updated_text;
  size_t num_reached = 0;
  for (size_t i = 0; i < kNumCoveragePoints; ++i) {
    const auto point = static_cast<CoveragePoint>(i);
    const std::string name(NameOf(point));
    recorded_seed = recorded_seeds[name];
    const auto seed =
        FindSeed(recorded_seed, options.update ? options.search_limit : 0,
                 [&](uint64_t candidate) { return coverage_of(candidate).Count(point) > 0; });
    if (seed) {
      ++num_reached;
    } else {
      out << "NOT REACHED by seed " << recorded_seed << ": " << name << std::endl;
    }
    updated_text += Concat(seed.value_or(recorded_seed), " ", name, "\n");
  }
  out << num_reached << " of " << kNumCoveragePoints << " coverage points were reached in "
      << coverage_by_seed.size() << " runs\n";
  if (options.update && !WriteSeedFile(path, updated_text, out)) return kExitUsage;
  if (num_reached == kNumCoveragePoints) return have_all_passed ? kExitSuccess : kExitViolation;
  if (!options.update)
    out << "to find new seeds: synod-sim --regression-seeds " << path << " --update\n";
  return kExitViolation;
}

}  // namespace synod::sim
