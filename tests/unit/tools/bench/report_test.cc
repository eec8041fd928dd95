// Tests for plots, latency curves, JSON reports and CPU time parsing.
#include "services/tools/bench/report.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "services/tools/bench/plot.h"
#include "services/tools/bench/resource_usage.h"

namespace synod::bench {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;

TEST(PlotTest, TicksAreRoundValues) {
  EXPECT_THAT(Ticks(Scale::kLinear, 0, 47), ElementsAre(0, 10, 20, 30, 40));
  EXPECT_THAT(Ticks(Scale::kLogarithmic, 0.9, 30), ElementsAre(1, 2, 5, 10, 20));
  EXPECT_THAT(Ticks(Scale::kPercentile, 0, 0.9995), ElementsAre(0, 0.5, 0.9, 0.99, 0.999));
}

TEST(PlotTest, OmitsPointsOutsideScale) {
  const Plot plot{.title = "a < b",
                  .x = {"percentile", Scale::kPercentile},
                  .y = {"ms", Scale::kLogarithmic},
                  .series = {{"one", {{0, 0}, {0.5, 1}, {0.9, 10}, {1, 100}}}, {"none", {}}}};
  const std::string svg = ToSvg(plot);
  EXPECT_THAT(svg, HasSubstr("a &lt; b"));
  EXPECT_THAT(svg, Not(HasSubstr("nan")));
  EXPECT_THAT(svg, Not(HasSubstr("inf")));
}

TEST(ReportTest, CurveEndsAtHighestQuantileWithEnoughSamples) {
  Histogram latency;
  for (int i = 1; i <= 1000; ++i) latency.Add(absl::Milliseconds(i));
  const auto curve = LatencyCurve(latency);
  EXPECT_NEAR(curve.back().first, 0.999, 1e-9);
  EXPECT_NEAR(curve.back().second, 999, 8);
  EXPECT_TRUE(LatencyCurve(Histogram()).empty());
}

TEST(ReportTest, JsonReportsLatencyPerOperation) {
  LoadResult result;
  result.measured_duration = absl::Seconds(2);
  for (const Operation operation : {Operation::kGet, Operation::kPut}) {
    Histogram& latency = result.latency_by_operation[static_cast<size_t>(operation)];
    latency.Add(absl::Milliseconds(operation == Operation::kGet ? 1 : 5));
    result.latency.Merge(latency);
  }
  const auto json = nlohmann::json::parse(ToJson(result));
  EXPECT_EQ(json["calls_per_second"], 1.0);
  EXPECT_EQ(json["operations"]["get"]["max_ms"], 1.0);
  EXPECT_EQ(json["operations"]["put"]["max_ms"], 5.0);
}

TEST(ReportTest, JsonReplacesInvalidUtf8InFailures) {
  LoadResult result;
  result.measured_duration = absl::Seconds(1);
  result.failures["14 \xff"] = 2;
  EXPECT_THAT(ToJson(result), HasSubstr("\"14 \uFFFD\":2"));
}

TEST(CpuTimeTest, ParsesStatLineWithAnyCommandName) {
  const auto time = ParseProcessCpuTime(
      "12 (a) b (c) S 1 12 12 0 -1 4194304 100 0 0 0 250 50 7 7 20 0 1 0 300 1000 10", 100);
  ASSERT_TRUE(time.ok()) << time.status();
  EXPECT_EQ(*time, absl::Seconds(3));
  EXPECT_FALSE(ParseProcessCpuTime("12 (a) S 1", 100).ok());
  EXPECT_FALSE(ParseProcessCpuTime("", 100).ok());
  EXPECT_EQ(ProcessCpuTime(-1).status().code(), absl::StatusCode::kNotFound);
}

}  // namespace
}  // namespace synod::bench
