#include "tests/sim/run.h"

#include "tests/sim/cluster.h"
#include "tests/sim/sharded_run.h"

namespace synod::sim {

Schedule ScheduleOf(const RunSpec& spec) {
  return spec.has_shards() ? ShardedScheduleOf(spec.seed) : Cluster::ScheduleOf(spec.seed);
}

RunResult Run(const RunSpec& spec, std::ostream* trace) {
  if (spec.has_shards()) return RunSharded(spec, trace);
  Cluster cluster(spec, trace);
  cluster.Simulate();
  return cluster.Result(spec.seed);
}

}  // namespace synod::sim
