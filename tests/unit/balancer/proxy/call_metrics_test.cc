// Tests which status and latency the proxy records for each way in which a call can end.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "balancer/failover/message_counter.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using ::testing::UnorderedElementsAre;

std::string MessageOfSize(uint16_t size) {
  const std::string prefix = {0, 0, 0, static_cast<char>(size >> 8), static_cast<char>(size)};
  return prefix + std::string(size, 'x');
}

class CallMetricsTest : public ::testing::Test {
 protected:
  void SetBackends(const std::vector<std::string>& addresses, Mode mode) {
    proxy_.SetBackends(addresses, mode);
    SyncWithProxy(proxy_);
  }

  int32_t Send(const test::Headers& headers) {
    const int32_t id = client_->Request(headers, "x", /*end=*/true);
    client_->Step(0);
    if (backend_ == nullptr) backend_ = listener_.Accept();
    Run([&] { return backend_->stream(id).ended; });
    return id;
  }

  void Respond(int32_t id, int message_count, const std::string& status) {
    backend_->Respond(id, GrpcResponse(), /*end=*/false);
    for (int i = 0; i < message_count; ++i) backend_->Send(id, MessageOfSize(7), /*end=*/false);
    backend_->SendTrailers(id, {{"grpc-status", status}});
    AwaitIdle();
  }

  void Run(const std::function<bool()>& done) {
    EXPECT_TRUE(test::RunUntil({client_.get(), backend_.get()}, done));
  }
  void AwaitIdle() {
    Run([&] { return proxy_->counters().calls.open == 0; });
  }

  CallCountsByMethod Completed() { return proxy_.stats(listener_.address()).completed.Sum(); }

  std::vector<std::string> Describe(const CallCountsByMethod& by_method) {
    std::vector<std::string> lines;
    for (const auto& [id, counts] : by_method) {
      std::string line(MethodLabel(id, proxy_->counters().generic_paths));
      for (size_t code = 0; code < kStatusCodeCount; ++code) {
        if (counts.by_code[code] == 0) continue;
        absl::StrAppend(&line, " ", absl::StatusCodeToString(static_cast<absl::StatusCode>(code)),
                        "=", counts.by_code[code]);
      }
      lines.push_back(absl::StrCat(line, " timed=", counts.latency.Count()));
    }
    return lines;
  }

  test::RawListener listener_;
  TestProxy proxy_{{listener_.address()}, {}, kClusterMode};
  std::unique_ptr<test::RawPeer> client_ = test::RawPeer::Connect(proxy_.port());
  std::unique_ptr<test::RawPeer> backend_;
};

TEST_F(CallMetricsTest, RecordsStatusThatClientSees) {
  Respond(Send(GrpcRequest(kWritePath)), 0, "8");
  Respond(Send(GrpcRequest(kWritePath)), 0, "99");
  Respond(Send(GrpcRequest("/v3/kv/put")), 1, "0");
  backend_->Reset(Send(GrpcRequest(kReadPath)), NGHTTP2_ENHANCE_YOUR_CALM);
  client_->Reset(Send(GrpcRequest(kReadPath)), NGHTTP2_CANCEL);
  AwaitIdle();
  EXPECT_THAT(
      Describe(Completed()),
      UnorderedElementsAre("etcdserverpb.KV/Put OK=1 UNKNOWN=1 RESOURCE_EXHAUSTED=1 timed=3",
                           "etcdserverpb.KV/Range CANCELLED=1 RESOURCE_EXHAUSTED=1 timed=1"));
}

TEST_F(CallMetricsTest, DoesNotTimeBlockingCall) {
  Respond(Send(GrpcRequest("/v3lockpb.Lock/Lock")), 1, "0");
  EXPECT_THAT(Describe(Completed()), UnorderedElementsAre("v3lockpb.Lock/Lock OK=1 timed=0"));
}

TEST_F(CallMetricsTest, TranslatesHttpError) {
  const int32_t id = Send(GrpcRequest("/v3/invented"));
  backend_->Respond(id, {{":status", "404"}}, /*end=*/true);
  AwaitIdle();
  EXPECT_THAT(Describe(Completed()), UnorderedElementsAre("other UNIMPLEMENTED=1 timed=0"));
}

TEST_F(CallMetricsTest, TimesCallThatExceedsDeadline) {
  const int32_t id = Send(GrpcRequest(kReadPath, {{"grpc-timeout", "2S"}}));
  proxy_.Advance(absl::Seconds(2));
  ASSERT_TRUE(test::SyncWithServer(*client_));
  client_->Reset(id, NGHTTP2_CANCEL);
  AwaitIdle();
  ASSERT_THAT(Describe(Completed()),
              UnorderedElementsAre("etcdserverpb.KV/Range DEADLINE_EXCEEDED=1 timed=1"));
  EXPECT_GE(Completed().begin()->second.latency.sum_us, 2'000'000u);
}

TEST_F(CallMetricsTest, CountsCallRejectedByBalancer) {
  SetBackends({}, kClusterMode);
  const int32_t id = client_->Request(GrpcRequest(kReadPath), "x", /*end=*/true);
  ASSERT_TRUE(test::RunUntil({client_.get()}, [&] { return client_->stream(id).ended; }));
  EXPECT_THAT(Describe(proxy_->counters().unrouted_calls),
              UnorderedElementsAre("etcdserverpb.KV/Range UNAVAILABLE=1 timed=0"));
}

TEST_F(CallMetricsTest, GenericModeLabelsOnlyRealMethodsAndDetectsStreams) {
  SetBackends({listener_.address()}, kGenericMode);
  Respond(Send(GrpcRequest("/a.B/Unary")), 1, "0");
  Respond(Send(GrpcRequest("/a.B/Unary")), 0, "5");
  Respond(Send(GrpcRequest("/a.B/Stream")), 1, "10");
  Respond(Send(GrpcRequest("/a.B/Stream")), 3, "0");
  Respond(Send(GrpcRequest("/a.B/Invented")), 0, "16");
  EXPECT_THAT(Describe(Completed()), UnorderedElementsAre("a.B/Unary OK=1 NOT_FOUND=1 timed=2",
                                                          "a.B/Stream OK=1 ABORTED=1 timed=0",
                                                          "other UNAUTHENTICATED=1 timed=1"));
}

TEST(MessageCounterTest, HandlesEverySplit) {
  const std::string frame = MessageOfSize(300);
  for (size_t split = 0; split <= frame.size(); ++split) {
    MessageCounter counter;
    counter.Add(frame.substr(0, split));
    counter.Add(frame.substr(split));
    ASSERT_EQ(counter.count(), 1);
    counter.Add(MessageOfSize(0));
    ASSERT_EQ(counter.count(), 2);
  }
}

}  // namespace
}  // namespace synod::balancer
