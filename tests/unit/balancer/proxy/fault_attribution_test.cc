// Tests that client behavior never counts as a backend failure and never inflates a backend's
// measured latency.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <string>

#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

class FaultAttributionTest : public ::testing::Test {
 protected:
  // Sends a request and waits until the backend has received it. Returns the stream ID.
  int32_t Send(const test::Headers& headers, bool end = true) {
    const int32_t id = client_->Request(headers, "x", end);
    client_->Step(0);
    if (backend_ == nullptr) backend_ = listener_.Accept();
    EXPECT_TRUE(Run([&] { return backend_->stream(id).data == "x"; }));
    return id;
  }

  bool Run(const std::function<bool()>& done) {
    return test::RunUntil({client_.get(), backend_.get()}, done);
  }
  void AwaitIdle() {
    ASSERT_TRUE(Run([&] { return proxy_->counters().calls.open == 0; }));
  }
  void Advance(absl::Duration duration) {
    proxy_.Advance(duration);
    ASSERT_TRUE(test::SyncWithServer(*client_));
  }

  BackendStats& stats() { return proxy_.stats(listener_.address()); }
  bool HasReadLatency() {
    double count = 0;
    stats().samples.Drain([&](const MethodSamples& samples) { count += samples.latency.count; });
    return count > 0;
  }

  test::RawListener listener_;
  TestProxy proxy_{{listener_.address()}, {}, kClusterMode};
  std::unique_ptr<test::RawPeer> client_ = test::RawPeer::Connect(proxy_.port());
  std::unique_ptr<test::RawPeer> backend_;
};

TEST_F(FaultAttributionTest, UsesOutcomeHeaderRatherThanErrorMessage) {
  test::Headers response = GrpcResponse();
  response.insert(response.end(), {{"grpc-status", "14"},
                                   {"grpc-message", "etcdserver: server stopped"},
                                   {"synod-outcome", "unknown;reason=deadline;fault=client"}});
  const int32_t id = Send(GrpcRequest(kWritePath));
  backend_->Respond(id, response, /*end=*/true);
  AwaitIdle();
  EXPECT_EQ(stats().failures_total.load(), 0u);
}

TEST_F(FaultAttributionTest, IgnoresHttpErrorsCausedByRequest) {
  for (const char* status : {"405", "500", "501"}) {
    const int32_t id = Send(GrpcRequest(kReadPath));
    backend_->Respond(id, {{":status", status}}, /*end=*/true);
    AwaitIdle();
    EXPECT_EQ(stats().failures_total.load(), 0u) << status;
  }
  EXPECT_FALSE(HasReadLatency());
}

TEST_F(FaultAttributionTest, IgnoresResetsCausedBySlowReaders) {
  for (const uint32_t reset_code : {NGHTTP2_CANCEL, NGHTTP2_ENHANCE_YOUR_CALM}) {
    const int32_t id = Send(GrpcRequest(kReadPath));
    backend_->Respond(id, GrpcResponse(), /*end=*/false);
    ASSERT_TRUE(Run([&] { return client_->stream(id).has_headers; }));
    backend_->Reset(id, reset_code);
    AwaitIdle();
  }
  EXPECT_EQ(stats().failures_total.load(), 0u);
}

TEST_F(FaultAttributionTest, IncompleteRequestAffectsNeitherLatencyNorFailureCount) {
  for (int i = 0; i < 6; ++i) {
    const int32_t id = Send(GrpcRequest(kReadPath, {{"grpc-timeout", "2S"}}), /*end=*/false);
    Advance(absl::Seconds(2));
    client_->Reset(id, NGHTTP2_CANCEL);
    AwaitIdle();
  }
  EXPECT_EQ(stats().consecutive_failures.load(), 0u);
  EXPECT_FALSE(HasReadLatency());
}

TEST_F(FaultAttributionTest, RecordsLoadReportAndIgnoresMalformedOne) {
  for (const auto& [encoded, utilization] :
       {std::pair{"CQAAAAAAAOA/", 0.5}, {"CQAA", 0}, {"%", 0}}) {
    test::Headers response = GrpcResponse();
    response.insert(response.end(), {{"grpc-status", "0"}, {"endpoint-load-metrics-bin", encoded}});
    const int32_t id = Send(GrpcRequest("/other.Service/Method"));
    backend_->Respond(id, response, /*end=*/true);
    AwaitIdle();
    EXPECT_EQ(stats().load_report.Take().value_or(LoadReport()).utilization, utilization);
  }
}

TEST_F(FaultAttributionTest, ExcludesAuthenticateFromReadLatency) {
  Send(GrpcRequest("/etcdserverpb.Auth/Authenticate"));
  ASSERT_TRUE(Run([&] {
    RespondToAll(*backend_, "token");
    return client_->stream(1).ended;
  }));
  EXPECT_FALSE(HasReadLatency());
}

}  // namespace
}  // namespace synod::balancer
