// Compares each automatic mechanism of the balancer with its absence, on random workloads. See
// docs/introduction/benchmarks.md.
//
//   balancing-sweep WORKLOADS [FIRST_SEED]
//
// With one workload, also describes it. Exits with code 1 if a limit has delayed or rejected a call
// without a recent missed deadline.
#include <algorithm>
#include <array>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_format.h"
#include "common/base/random.h"
#include "tests/balancing/simulation.h"

namespace synod::balancing {
namespace {

using Losses = std::vector<std::pair<double, uint64_t>>;  // With the seed of each.

void PrintRow(const char* mechanism, const Losses& losses) {
  const auto count = [&](double sign, double share) {
    return std::ranges::count_if(losses, [=](auto loss) { return sign * loss.first > share; });
  };
  const auto [worst_loss, worst_seed] = std::ranges::max(losses);
  absl::PrintF("| %s | %d | %d | %d | %d | %.1f%% (seed %d) |\n", mechanism, count(1, 0.01),
               count(1, 0.05), count(-1, 0.01), count(-1, 0.05), 100 * worst_loss, worst_seed);
}

bool Sweep(uint32_t workloads, uint64_t first_seed) {
  std::array<Losses, kMechanismNames.size()> losses;
  int unjustified = 0;
  for (uint64_t seed = first_seed; seed < first_seed + workloads; ++seed) {
    const Workload workload = RandomWorkload(seed);
    const Result result = Simulate(workload);
    if (workloads == 1 || result.unjustified_interventions > 0)
      absl::PrintF("%s", workload.Describe());
    unjustified += result.unjustified_interventions;
    for (size_t i = 0; i < losses.size(); ++i)
      losses[i].emplace_back(MeasureLoss(workload, result, static_cast<Mechanism>(i)), seed);
  }

  absl::PrintF("%d workloads from seed %d: %d calls delayed or rejected without a recent miss\n\n",
               workloads, first_seed, unjustified);
  absl::PrintF(
      "| Mechanism | Lose over 1%% | Over 5%% | Gain over 1%% | Over 5%% | Worst loss |\n");
  absl::PrintF("|---|--:|--:|--:|--:|--:|\n");
  for (size_t i = 0; i < losses.size(); ++i) PrintRow(kMechanismNames[i], losses[i]);
  return unjustified == 0;
}

}  // namespace
}  // namespace synod::balancing

int main(int argc, char** argv) {
  uint32_t workloads = 0;
  uint64_t first_seed = synod::RandomNumber() >> 24;
  if (argc < 2 || argc > 3 || !absl::SimpleAtoi(argv[1], &workloads) || workloads == 0 ||
      (argc > 2 && !absl::SimpleAtoi(argv[2], &first_seed))) {
    absl::FPrintF(stderr, "usage: balancing-sweep WORKLOADS [FIRST_SEED]\n");
    return 2;
  }
  return synod::balancing::Sweep(workloads, first_seed) ? 0 : 1;
}
