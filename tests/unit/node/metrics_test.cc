// tests/monitoring checks the metrics of running programs.
#include "services/node/metrics.h"

#include <gmock/gmock.h>
#include <google/protobuf/descriptor.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/metrics/instruments.h"

namespace synod::node {
namespace {

TEST(AtomicHistogramTest, UpperBoundsAreInclusive) {
  AtomicHistogram histogram;
  for (const int micros : {0, 125, 126, 250, 251, 8'192'000, 8'192'001, 100'000'000}) {
    histogram.Observe(absl::Microseconds(micros));
  }
  const prometheus::ClientMetric::Histogram result = histogram.Collect();
  std::vector<std::string> buckets;
  for (const auto& bucket : result.bucket) {
    buckets.push_back(absl::StrCat(bucket.upper_bound, ": ", bucket.cumulative_count));
  }
  EXPECT_THAT(buckets, ::testing::IsSupersetOf({"0.000125: 2", "0.00025: 4", "0.0005: 5",
                                                "4.096: 5", "8.192: 6", "inf: 8"}));
  EXPECT_EQ(result.sample_count, 8u);
  EXPECT_NEAR(result.sample_sum, 116.38475, 1e-5);
}

TEST(SampledCounterTest, IgnoresOutdatedSamples) {
  prometheus::Counter exported;
  SampledCounter counter(exported);
  for (const double total : {5, 3, 5, 7}) counter.Set(total);
  EXPECT_EQ(exported.Value(), 7);
}

TEST(CallMetricsTest, GrpcTypeMatchesServiceDefinition) {
  std::vector<prometheus::MetricFamily> families;
  NodeMetrics().calls.AppendCounters(families);
  ASSERT_EQ(families.front().metric.size(), etcd::AllMethods().size());
  for (const prometheus::ClientMetric& metric : families.front().metric) {
    prometheus::Labels labels;
    for (const auto& [name, value] : metric.label) labels[name] = value;
    const std::string name = labels["grpc_service"] + "." + labels["grpc_method"];
    if (name.starts_with("grpc.reflection.")) continue;  // The two versions share one definition.
    const auto* method = google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(name);
    ASSERT_NE(method, nullptr) << name;
    const char* stream_type = method->client_streaming() ? "bidi_stream" : "server_stream";
    EXPECT_EQ(labels["grpc_type"], method->server_streaming() ? stream_type : "unary") << name;
  }
}

}  // namespace
}  // namespace synod::node
