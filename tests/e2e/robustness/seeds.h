// Selects the seeds of a randomized test from SYNOD_E2E_SEED and SYNOD_E2E_SECONDS.
#ifndef SYNOD_TESTS_E2E_ROBUSTNESS_SEEDS_H_
#define SYNOD_TESTS_E2E_ROBUSTNESS_SEEDS_H_

#include <cstdint>
#include <cstdlib>
#include <optional>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/time/clock.h"
#include "common/base/check.h"
#include "common/base/random.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/random_damage.h"

namespace synod::e2e {

inline std::optional<uint64_t> NumberFromEnvironment(const char* name) {
  const char* const text = std::getenv(name);
  if (text == nullptr) return std::nullopt;
  uint64_t number = 0;
  SYNOD_CHECK(absl::SimpleAtoi(text, &number));
  return number;
}

// Runs consecutive seeds until the time is up or the test has failed, and at least one. Without
// either variable, runs `default_seeds`.
inline void RunSeeds(const std::vector<uint64_t>& default_seeds,
                     void (*run)(uint64_t seed, ActionCounts& counts)) {
  const std::optional<uint64_t> seed = NumberFromEnvironment("SYNOD_E2E_SEED");
  const std::optional<uint64_t> seconds = NumberFromEnvironment("SYNOD_E2E_SECONDS");
  ActionCounts counts;
  if (seed || seconds) {
    const absl::Time deadline = absl::Now() + absl::Seconds(seconds.value_or(0));
    uint64_t next_seed = seed.value_or(RandomNumber() % 1'000'000'000'000);
    do {
      run(next_seed++, counts);
    } while (absl::Now() < deadline && !::testing::Test::HasFailure());
  } else {
    for (const uint64_t default_seed : default_seeds) run(default_seed, counts);
  }
  PrintCounts(counts);
}

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_ROBUSTNESS_SEEDS_H_
