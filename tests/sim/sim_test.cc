// Tests that the simulator exercises the cluster and that the same seed always produces the same
// run. CMakeLists.txt defines the other simulator tests, which try many more seeds or inject bugs.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <sstream>
#include <string>

#include "tests/sim/node/bug.h"
#include "tests/sim/run.h"
#include "tests/sim/sweep.h"

namespace synod::sim {
namespace {

TEST(SimTest, SeedRangePassesAndExercisesCluster) {
  SweepOptions options;
  options.last_seed = 30;
  options.jobs = 2;
  const SweepTotals totals = Sweep(options, [](const RunResult& result) {
    ADD_FAILURE() << result.failure << "\nreplay: " << ReplayCommand({result.seed}) << " --trace";
  });
  EXPECT_EQ(totals.runs, 30);
  // Make sure that the runs did not pass merely because nothing happened in them.
  EXPECT_GT(totals.faults, 300);
  EXPECT_GT(totals.elections, 30);
  EXPECT_GT(totals.chosen_slots, 1500);
  EXPECT_GT(totals.successful_operations, 3000);
}

TEST(SimTest, SameSeedProducesSameRunWithAndWithoutTracing) {
  const RunResult first = sim::Run({7}, nullptr);
  std::ostringstream trace;
  const RunResult second = sim::Run({7}, &trace);
  EXPECT_EQ(first.trace_hash, second.trace_hash);
  EXPECT_EQ(first.events, second.events);
  EXPECT_THAT(trace.str(), ::testing::HasSubstr(": Heartbeat ballot "));
  EXPECT_NE(first.trace_hash, sim::Run({8}, nullptr).trace_hash);
}

TEST(SimTest, SameSeedProducesSameShardedRunWithAndWithoutTracing) {
  const RunSpec spec{.seed = 7, .is_sharded = true};
  std::ostringstream trace;
  EXPECT_EQ(sim::Run(spec, nullptr).trace_hash, sim::Run(spec, &trace).trace_hash);
  EXPECT_THAT(trace.str(), ::testing::HasSubstr(" shard=s1 node=1 "));
}

}  // namespace
}  // namespace synod::sim
