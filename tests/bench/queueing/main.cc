// Compares the performance policy with three others on random pools. See docs/balancer/policies.md.
//
//   queueing-bench POOLS [FIRST_SEED]
#include <algorithm>
#include <array>
#include <cmath>

#include "absl/strings/numbers.h"
#include "absl/strings/str_format.h"
#include "common/base/random.h"
#include "tests/bench/queueing/simulation.h"

int main(int argc, char** argv) {
  namespace queueing = synod::queueing;
  uint32_t pools = 0;
  uint64_t first_seed = synod::RandomNumber() >> 32;
  if (argc < 2 || !absl::SimpleAtoi(argv[1], &pools) || pools == 0 ||
      (argc > 2 && !absl::SimpleAtoi(argv[2], &first_seed))) {
    absl::FPrintF(stderr, "usage: queueing-bench POOLS [FIRST_SEED]\n");
    return 2;
  }
  constexpr std::array kPolicies = {"performance", "round_robin", "least_connections", "peak_ewma"};
  std::array<queueing::Result, kPolicies.size()> totals;
  uint32_t misses = 0;
  std::pair<double, uint64_t> worst;
  for (uint64_t seed = first_seed; seed < first_seed + pools; ++seed) {
    const queueing::Pool pool = queueing::RandomPool(seed);
    const queueing::Result own = Simulate(pool, kPolicies[0], seed);
    std::pair<double, size_t> ratio;
    for (size_t i = 0; i < kPolicies.size(); ++i) {
      const queueing::Result result = i == 0 ? own : Simulate(pool, kPolicies[i], seed);
      totals[i].mean += std::log(result.mean / own.mean) / pools;
      totals[i].p99 += std::log(result.p99 / own.p99) / pools;
      totals[i].error_rate += result.error_rate / pools;
      ratio = std::max(ratio, {own.mean / result.mean, i});
    }
    worst = std::max(worst, {ratio.first, seed});
    if (ratio.first <= 1.1) continue;
    ++misses;
    absl::PrintF(
        "seed %d: %.2f times %s; %d backends, %d balancers, %.0f calls/s, %.3g s, %.2f%% errors\n",
        seed, ratio.first, kPolicies[ratio.second], pool.servers.size(), pool.balancers,
        pool.calls_per_second, own.mean, 100 * own.error_rate);
  }
  absl::PrintF("%d pools from seed %d; geometric means relative to performance:\n", pools,
               first_seed);
  for (size_t i = 0; i < kPolicies.size(); ++i) {
    absl::PrintF("%-18s mean %5.2f  p99 %5.2f  errors %.2f%%\n", kPolicies[i],
                 std::exp(totals[i].mean), std::exp(totals[i].p99), 100 * totals[i].error_rate);
  }
  absl::PrintF("within 10%% of the best in %d pools; worst: %.2f times (seed %d)\n", pools - misses,
               worst.first, worst.second);
}
