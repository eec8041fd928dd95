// Tests the proxy components that do not need a connection.
#include <gtest/gtest.h>

#include <string>
#include <thread>
#include <vector>

#include "absl/strings/string_view.h"
#include "balancer/failover/call_result.h"
#include "common/base/random.h"
#include "common/grpc/grpc_headers.h"
#include "common/http/header_list.h"
#include "common/http/token_bucket.h"
#include "common/net/event_loop.h"
#include "common/net/socket.h"
#include "tests/support/time_points.h"

namespace synod::balancer {
namespace {

TEST(GrpcTimeoutTest, ParsesOnlyValidUnits) {
  EXPECT_EQ(ParseGrpcTimeout("1H"), absl::Hours(1));
  EXPECT_EQ(ParseGrpcTimeout("2M"), absl::Minutes(2));
  EXPECT_EQ(ParseGrpcTimeout("99999999S"), absl::Seconds(99'999'999));
  EXPECT_EQ(ParseGrpcTimeout("4m"), absl::Milliseconds(4));
  EXPECT_EQ(ParseGrpcTimeout("5u"), absl::Microseconds(5));
  EXPECT_EQ(ParseGrpcTimeout("6n"), absl::Nanoseconds(6));
  for (const char* invalid_text : {"", "S", "1", "1s", "-1S", "100000000S", "1 S", "1.5S"}) {
    EXPECT_EQ(ParseGrpcTimeout(invalid_text), std::nullopt) << invalid_text;
  }
}

TEST(GrpcTimeoutTest, FormatsWithSmallestUnitThatFits) {
  EXPECT_EQ(FormatGrpcTimeout(absl::Nanoseconds(99'999'999)), "99999999n");
  EXPECT_EQ(FormatGrpcTimeout(absl::Nanoseconds(100'000'000)), "100000u");
  EXPECT_EQ(FormatGrpcTimeout(absl::Seconds(5)), "5000000u");
  EXPECT_EQ(FormatGrpcTimeout(absl::Hours(1)), "3600000m");
  EXPECT_EQ(FormatGrpcTimeout(-absl::Seconds(1)), "1n");
  EXPECT_EQ(FormatGrpcTimeout(absl::InfiniteDuration()), "99999999H");
}

TEST(GrpcContentTypeTest, AcceptsOnlyGrpcTypes) {
  for (const char* grpc_type :
       {"application/grpc", "application/grpc+proto", "application/grpc;v=1"}) {
    EXPECT_TRUE(IsGrpcContentType(grpc_type)) << grpc_type;
  }
  for (const char* other_type :
       {"", "application/grpcx", "application/json", "application/grpc-web"}) {
    EXPECT_FALSE(IsGrpcContentType(other_type)) << other_type;
  }
}

TEST(CallResultTest, DoesNotAttributeClientOrClusterFaultsToNode) {
  struct Case {
    const char* status;
    const char* outcome;
    CallResult result;
  };
  using enum CallResult;
  const Case cases[] = {
      {"0", "", kCompleted},
      {"5", "", kClientError},
      {"2", "", kServerError},
      {"8", "", kServerError},
      {"13", "", kServerError},
      {"14", "", kServerError},
      {"x", "", kServerError},
      {"14", "nonsense", kServerError},
      {"5", "not-executed;reason=rejected;fault=client", kClientError},
      {"14", "unknown;reason=deadline;fault=client", kClientError},
      {"14", "not-executed;reason=no-leader;fault=cluster", kCancelled},
      {"13", "unknown;reason=internal;fault=node", kFailed},
  };
  for (const Case& c : cases) {
    HeaderList trailers;
    trailers.Add("grpc-status", c.status);
    trailers.Add("synod-outcome", c.outcome);
    EXPECT_EQ(ClassifyResult(trailers), c.result) << c.status << " " << c.outcome;
  }
  HeaderList http_headers;
  EXPECT_EQ(ClassifyResult(http_headers), kCompleted);
  http_headers.Add(":status", "503");
  EXPECT_EQ(ClassifyResult(http_headers), kServerError);
}

TEST(HeaderListTest, KeepsOrderAndReplacesFirstMatch) {
  HeaderList headers;
  headers.Add("a", "1");
  headers.Add("b", "");
  headers.Add("a", "2", /*never_index=*/true);
  headers.Set("a", "a longer value");
  EXPECT_EQ(headers.Get("a"), "a longer value");
  EXPECT_EQ(headers.Get("b"), "");
  EXPECT_EQ(headers.Get("c").data(), nullptr);
  const auto name_value_pairs = headers.fields();
  ASSERT_EQ(name_value_pairs.size(), 3u);
  EXPECT_EQ(absl::string_view(reinterpret_cast<const char*>(name_value_pairs[2].value),
                              name_value_pairs[2].valuelen),
            "2");
  EXPECT_EQ(name_value_pairs[2].flags, NGHTTP2_NV_FLAG_NO_INDEX);
}

TEST(HeaderListTest, GrowsWithArgumentsThatPointIntoItself) {
  HeaderList headers;
  headers.AddStatic("first", std::string(300, 'v'));
  for (int i = 0; i < 100; ++i) {
    headers.Add(headers.name(0), headers.value(0));
    headers.Set(headers.name(1), headers.value(headers.size() - 1));
  }
  const HeaderList copy = headers;
  headers.Clear();
  headers.Add("other", std::string(1000, 'x'));
  ASSERT_EQ(copy.size(), 101u);
  EXPECT_EQ(copy.wire_size(), 101 * (5 + 300 + 32u));
  for (size_t i = 0; i < copy.size(); ++i) {
    EXPECT_EQ(copy.name(i), "first");
    EXPECT_EQ(copy.value(i), std::string(300, 'v'));
    EXPECT_EQ(copy.has_static_name(i), i == 0);
  }
}

TEST(TokenBucketTest, AllowsBurstThenSteadyRate) {
  TokenBucket bucket(10, 2, AtSecond(100));
  for (int i = 0; i < 10; ++i) EXPECT_TRUE(bucket.Take(AtSecond(100)));
  EXPECT_FALSE(bucket.Take(AtSecond(100)));
  EXPECT_TRUE(bucket.Take(AtSecond(101)));
  EXPECT_TRUE(bucket.Take(AtSecond(101)));
  EXPECT_FALSE(bucket.Take(AtSecond(101)));
  bucket.Refund(1);
  EXPECT_TRUE(bucket.Take(AtSecond(101)));
}

TEST(EventLoopTest, RunsPostedTasksAndFiresTimersInOrder) {
  const SystemClock clock;
  EventLoop loop(&clock);
  std::vector<int> order;
  loop.AddTimer(absl::Milliseconds(20), [&] { order.push_back(2); });
  loop.AddTimer(absl::Milliseconds(10), [&] { order.push_back(1); });
  loop.CancelTimer(loop.AddTimer(absl::Milliseconds(1), [&] { order.push_back(0); }));
  loop.AddTimer(absl::Milliseconds(30), [&] { loop.Stop(); });
  std::thread posting_thread([&] { loop.Post([&] { order.insert(order.begin(), 9); }); });
  loop.Run();
  posting_thread.join();
  EXPECT_EQ(order, (std::vector<int>{9, 1, 2}));
}

TEST(SocketTest, ParsesAddresses) {
  EXPECT_TRUE(Resolve("127.0.0.1:80", /*numeric_only=*/true).ok());
  EXPECT_TRUE(Resolve("[::1]:80", /*numeric_only=*/true).ok());
  EXPECT_FALSE(Resolve("localhost:80", /*numeric_only=*/true).ok());
  EXPECT_TRUE(Resolve("localhost:80", /*numeric_only=*/false).ok());
  EXPECT_EQ(Resolve("[::1]:80", /*numeric_only=*/true)->front().ToString(), "[::1]:80");
  for (const char* invalid_text :
       {"", "127.0.0.1", "127.0.0.1:", "127.0.0.1:x", "127.0.0.1:65536"}) {
    EXPECT_EQ(Resolve(invalid_text, /*numeric_only=*/false).status().code(),
              absl::StatusCode::kInvalidArgument)
        << invalid_text;
  }
}

}  // namespace
}  // namespace synod::balancer
