// Runs the corruption matrix from Alagappan et al., "Protocol-Aware Recovery for Consensus-Based
// Storage" (FAST 2018, section 5). For each case, real log files are written and corrupted. The
// production recovery code then reads these files and passes the result to the Paxos core. The
// outcome is compared with the prediction of the oracle in corruption_case.h.
//
// Not thread-safe. Separate instances are independent.
#ifndef SYNOD_TESTS_SIM_CORRUPTION_CORRUPTION_MATRIX_H_
#define SYNOD_TESTS_SIM_CORRUPTION_CORRUPTION_MATRIX_H_

#include <array>
#include <map>
#include <memory>
#include <string>

#include "tests/sim/corruption/corruption_case.h"
#include "tests/support/disk/fault_env.h"

namespace synod::sim {

enum class Outcome {
  kRecovered,              // Pass: chosen values are preserved and a new value is chosen.
  kUnavailable,            // Pass: recovery is impossible and no value is fabricated.
  kUnexpectedlyRecovered,  // Recovered, although the oracle considers recovery impossible.
  kNotRecovered,           // Did not recover, although recovery is possible.
  kUnsafe,                 // A chosen value was lost or fabricated, or replicas diverged.
};
inline constexpr int kNumOutcomes = 5;

class CorruptionMatrix {
 public:
  // `ignore_lost_votes` injects a bug that makes recovery treat unreadable records as if they had
  // never been written.
  explicit CorruptionMatrix(bool ignore_lost_votes = false)
      : ignore_lost_votes_(ignore_lost_votes) {}

  // Runs the case in two stages. The first stage starts only the nodes that the case marks as up,
  // and the second starts the rest. Returns the first stage's outcome, unless the second stage
  // fails and its outcome is worse.
  Outcome Run(const MatrixCase& test_case);

 private:
  // Returns the disk image of a node for the given case.
  std::unique_ptr<storage::FaultEnv> DiskOf(const MatrixCase& test_case, int node);

  const bool ignore_lost_votes_;
  // Cache of disk images, keyed by a description of their contents.
  std::map<std::string, std::unique_ptr<storage::FaultEnv>> images_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CORRUPTION_CORRUPTION_MATRIX_H_
