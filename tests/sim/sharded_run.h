// A sharded run simulates a root and up to three other shards of one or three nodes each.
//
//   1. The clusters form and raise their cluster version.
//   2. Fault phase: an operator adds shards and moves ranges, while clients read, write and watch.
//   3. All faults end. The move, all purges, and all leases with their keys must end too.
//   4. Every range must be served, every watcher must catch up, and all replicas must agree.
#ifndef SYNOD_TESTS_SIM_SHARDED_RUN_H_
#define SYNOD_TESTS_SIM_SHARDED_RUN_H_

#include <cstdint>
#include <ostream>

#include "tests/sim/run.h"

namespace synod::sim {

// See Run() and ScheduleOf() in run.h.
RunResult RunSharded(const RunSpec& spec, std::ostream* trace);
Schedule ShardedScheduleOf(uint64_t seed);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDED_RUN_H_
