// The disk of a simulated node. It is a storage::FaultEnv (an in-memory file system with fault
// injection) that is configured for the simulator.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_WORLD_DISK_H_
#define SYNOD_TESTS_SIM_WORLD_DISK_H_

#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "common/base/random.h"
#include "tests/sim/world/coverage.h"
#include "tests/support/disk/damage.h"
#include "tests/support/disk/fault_env.h"

namespace synod::sim {

inline constexpr char kLogDir[] = "log";
inline constexpr char kDataDir[] = "data";  // Holds the state directories and snapshots.

using storage::Damage;
using storage::kNumDamageKinds;

// Failures of reads that change no data, as when a network volume is briefly unreachable.
struct ReadErrors {
  bool in_log_segments = false;
  bool in_log_metadata = false;
  bool in_state = false;   // The state directories and the snapshots.
  double probability = 1;  // The chance that an affected read fails.
};

class Disk final : public storage::FaultEnv {
 public:
  // `coverage` counts the effects of injected faults. It must outlive the disk.
  Disk(Random random, Coverage& coverage);

  // Applies to open files too. Returns the previous setting.
  ReadErrors SetReadErrors(ReadErrors errors) { return std::exchange(read_errors_, errors); }
  // Returns the outcome of one read of `path`, which need not exist.
  absl::Status DrawReadError(const std::string& path);
  uint64_t num_failed_reads() const { return num_failed_reads_; }

  // Injects a bug: failed reads of log segments return zeros instead of an error.
  void HideSegmentReadErrors() { hides_segment_read_errors_ = true; }
  bool hides_segment_read_errors() const { return hides_segment_read_errors_; }

  absl::StatusOr<std::unique_ptr<storage::File>> Open(const std::string& path) override;
  absl::StatusOr<std::unique_ptr<storage::File>> CreateZeroed(const std::string& path,
                                                              uint64_t size) override;

 private:
  Coverage& coverage_;
  Random read_random_;
  ReadErrors read_errors_;
  uint64_t num_failed_reads_ = 0;
  bool hides_segment_read_errors_ = false;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_DISK_H_
