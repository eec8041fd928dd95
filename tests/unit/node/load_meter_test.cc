#include "services/node/load_meter.h"

#include <gtest/gtest.h>

#include "common/metrics/metrics_endpoint.h"
#include "tests/support/time_points.h"

namespace synod::node {
namespace {

TEST(LoadMeterTest, ReportsRatesOverLastFullInterval) {
  LoadMeter meter(2);
  EXPECT_LT(meter.Report(AtSecond(100), {}).cpu_utilization, 0) << "no samples yet";
  const LoadMeter::Totals totals{absl::Seconds(2), 3000, 20};
  EXPECT_LT(meter.Report(AtSecond(100.5), totals).cpu_utilization, 0) << "interval too short";
  const cluster::LoadReport report = meter.Report(AtSecond(102), totals);
  EXPECT_DOUBLE_EQ(report.cpu_utilization, 0.5) << "one of the two cores is busy";
  EXPECT_DOUBLE_EQ(report.requests_per_second, 1500);
  EXPECT_DOUBLE_EQ(report.errors_per_second, 10);
  EXPECT_DOUBLE_EQ(meter.Report(AtSecond(103), totals).requests_per_second, 0);
}

TEST(LoadMeterTest, ProcessCpuTimeGrows) {
  const absl::Duration before = ProcessCpuTime();
  while (ProcessCpuTime() == before) {
  }
  EXPECT_GT(ProcessCpuTime(), before);
}

}  // namespace
}  // namespace synod::node
