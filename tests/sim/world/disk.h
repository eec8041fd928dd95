// The disk of a simulated node. It is a storage::FaultEnv (an in-memory file system with fault
// injection) that is configured for the simulator.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_WORLD_DISK_H_
#define SYNOD_TESTS_SIM_WORLD_DISK_H_

#include <string>

#include "common/base/random.h"
#include "tests/sim/world/coverage.h"
#include "tests/support/disk/damage.h"
#include "tests/support/disk/fault_env.h"

namespace synod::sim {

using storage::Damage;
using storage::kNumDamageKinds;

class Disk final : public storage::FaultEnv {
 public:
  // `coverage` counts the effects of injected faults. It must outlive the disk.
  Disk(Random random, Coverage& coverage);
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_DISK_H_
