// Tests the latency histogram, the per-method counters and their labels.
#include "balancer/view/completed_calls.h"

#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"

namespace synod::balancer {
namespace {

TEST(LatencyHistogramTest, QuantilesAreAccurateOverWholeRange) {
  for (uint64_t nanoseconds = 8'000; nanoseconds < 60'000'000'000;
       nanoseconds += nanoseconds / 17) {
    LatencyHistogram histogram;
    ++histogram.buckets[LatencyHistogram::BucketOf(nanoseconds)];
    for (const double fraction : {0.5, 0.99}) {
      ASSERT_NEAR(absl::ToDoubleNanoseconds(histogram.Quantile(fraction)) / nanoseconds, 1, 0.125)
          << nanoseconds;
    }
  }
  EXPECT_EQ(LatencyHistogram::BucketOf(0), 0u);
  EXPECT_EQ(LatencyHistogram::BucketOf(uint64_t{1} << 50), LatencyHistogram::kBucketCount - 1);
}

TEST(CompletedCallsTest, SumsMoreThreadsThanShards) {
  constexpr size_t kThreads = ShardedCounter::kShardCount + 8;
  CompletedCalls calls;
  std::vector<std::jthread> threads;
  for (size_t i = 0; i < kThreads; ++i) {
    threads.emplace_back([&calls, i] {
      calls.Record(MethodId::kOther, absl::StatusCode::kOk, absl::Milliseconds(i == 0 ? 500 : 20));
      calls.Record(MethodId::kOther, absl::StatusCode::kUnauthenticated, std::nullopt);
    });
  }
  threads.clear();
  const CallCounts counts = calls.Sum().at(MethodId::kOther);
  EXPECT_EQ(counts.by_code.front(), kThreads);
  EXPECT_EQ(counts.by_code.back(), kThreads);
  EXPECT_EQ(counts.latency.sum_us, 500'000 + (kThreads - 1) * 20'000);
  EXPECT_NEAR(absl::ToDoubleMilliseconds(counts.latency.Quantile(0.5)), 20, 2);
  EXPECT_NEAR(absl::ToDoubleMilliseconds(counts.latency.Quantile(0.99)), 500, 32);
}

TEST(GenericMethodsTest, BoundsLabels) {
  GenericMethods methods;
  GenericMethods::Cache cache;
  EXPECT_EQ(methods.Find("/a.B/Invented", /*exists=*/false, cache), MethodId::kOther);
  for (const std::string& path : std::vector<std::string>{"", "/other", "/a/\"\n", "/a/\xff",
                                                          "/a/" + std::string(200, 'b')}) {
    EXPECT_EQ(methods.Find(path, /*exists=*/true, cache), MethodId::kOther) << path;
  }
  for (size_t i = 0; i < 2 * GenericMethods::kMaxMethods; ++i) {
    const std::string name = absl::StrCat("a.B/M", i);
    const MethodId id = methods.Find("/" + name, /*exists=*/true, cache);
    EXPECT_EQ(std::string(MethodLabel(id, methods.paths())),
              i < GenericMethods::kMaxMethods ? name : "other");
  }
  EXPECT_EQ(cache.size(), GenericMethods::kMaxMethods);
  GenericMethods::Cache other_cache;
  EXPECT_EQ(methods.Find("/a.B/M0", /*exists=*/false, other_cache), MethodId::kFirstGeneric);
}

}  // namespace
}  // namespace synod::balancer
