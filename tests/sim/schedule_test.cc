// Tests parsing, replaying, and shrinking of fault schedules. ScheduleOf({n}) returns the schedule
// that seed n generates. Rule names such as A1 and L1 refer to the checks in
// docs/internals/testing.md.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>

#include "tests/sim/faults/fault.h"
#include "tests/sim/run.h"
#include "tests/sim/shrink.h"

namespace synod::sim {
namespace {

using ::testing::HasSubstr;

bool HasFaultAt(const Schedule& schedule, absl::Duration time) {
  return std::any_of(schedule.begin(), schedule.end(),
                     [time](const PlannedFault& fault) { return fault.start_time == time; });
}

Schedule OneFaultPerSecond(int count) {
  Schedule schedule;
  for (int i = 1; i <= count; ++i) schedule.emplace_back().start_time = absl::Seconds(i);
  return schedule;
}

TEST(ScheduleTest, SurvivesFormatAndParseRoundTrip) {
  const Schedule original = ScheduleOf({11});
  ASSERT_GT(original.size(), 5);
  const auto parsed = ParseSchedule("# by hand\n\n" + FormatSchedule(original));
  ASSERT_TRUE(parsed.ok()) << parsed.status();
  EXPECT_EQ(FormatSchedule(*parsed), FormatSchedule(original));
}

TEST(ScheduleTest, ParseErrorIncludesLineNumber) {
  for (const char* bad_line : {"1s", "1s explode", "soon kill", "1s kill node", "1s kill nodes=1",
                               "1s kill node=x", "1s kill lasts=1"}) {
    const auto parsed = ParseSchedule(std::string("1s kill node=1\n") + bad_line);
    ASSERT_FALSE(parsed.ok()) << bad_line;
    EXPECT_THAT(std::string(parsed.status().message()), HasSubstr("line 2")) << bad_line;
  }
}

TEST(ScheduleTest, ParsedScheduleReproducesRun) {
  const RunResult original_run = sim::Run({11}, nullptr);
  const auto parsed = ParseSchedule(FormatSchedule(original_run.schedule));
  ASSERT_TRUE(parsed.ok());
  EXPECT_EQ(sim::Run({11, Bug::kNone, *parsed}, nullptr).trace_hash, original_run.trace_hash);
  EXPECT_NE(sim::Run({11, Bug::kNone, Schedule()}, nullptr).trace_hash, original_run.trace_hash);
}

// Tier: full
TEST(ShrinkTest, KeepsOnlyFaultsNeededForFailure) {
  const auto fails = [](const Schedule& schedule) {
    return HasFaultAt(schedule, absl::Seconds(3)) && HasFaultAt(schedule, absl::Seconds(17));
  };
  const Schedule shrunk_schedule = Shrink(OneFaultPerSecond(40), 1000, fails);
  EXPECT_EQ(shrunk_schedule.size(), 2);
  EXPECT_TRUE(fails(shrunk_schedule));
}

// Tier: full
TEST(ShrinkTest, StopsAtMaxRuns) {
  int num_calls = 0;
  const Schedule shrunk_schedule =
      Shrink(OneFaultPerSecond(40), 7, [&num_calls](const Schedule& schedule) {
        ++num_calls;
        return HasFaultAt(schedule, absl::Seconds(3)) && HasFaultAt(schedule, absl::Seconds(17));
      });
  EXPECT_EQ(num_calls, 7);
  EXPECT_TRUE(HasFaultAt(shrunk_schedule, absl::Seconds(3)) &&
              HasFaultAt(shrunk_schedule, absl::Seconds(17)));
}

// Tier: full
TEST(ShrinkTest, ExtractsViolatedRuleFromFailureMessage) {
  EXPECT_EQ(ParseViolatedRule("node 2: A1: promise decreased"), "A1");
  EXPECT_EQ(ParseViolatedRule("L1: a majority makes no progress after the faults have ended"),
            "L1");
  EXPECT_EQ(ParseViolatedRule("something else"), "");
}

// Injects a bug, finds a seed that exposes it, and shrinks that seed's fault schedule.
// Tier: full
TEST(ShrinkTest, ShrinksScheduleThatExposesInjectedBug) {
  const RunSpec spec{1, Bug::kForgetPromise, std::nullopt};
  uint64_t seed = 1;
  std::string rule;
  for (; rule.empty() && seed <= 60; ++seed) rule = RunInSubprocess({seed, spec.bug, std::nullopt});
  ASSERT_FALSE(rule.empty());
  --seed;
  const Schedule original = ScheduleOf({seed});
  const Schedule shrunk_schedule = Shrink(original, 200, [&](const Schedule& schedule) {
    return RunInSubprocess({seed, spec.bug, schedule}) == rule;
  });
  EXPECT_LT(shrunk_schedule.size(), original.size());
  EXPECT_EQ(RunInSubprocess({seed, spec.bug, shrunk_schedule}), rule);
}

}  // namespace
}  // namespace synod::sim
