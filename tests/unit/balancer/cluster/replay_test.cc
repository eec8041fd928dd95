// Tests how the proxy continues a large response on another backend.
#include <gtest/gtest.h>

#include <string>

#include "common/grpc/grpc_headers.h"
#include "common/grpc/outcome.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

class ResponseReplayTest : public ScriptedProxyTest {
 protected:
  // Delivers `prefix_` and resets the backend's stream.
  void SetUp() override {
    ProxyOptions options;
    options.max_wait = absl::Seconds(10);
    Start(options);
    proxy_->SetCluster("cluster", {a_.listener.address(), b_.listener.address()});
    Settle();
    id_ = client_->Request(GrpcRequest(kReadPath, {{kOriginKey, "1/1/1"}}), "request");
    const ScriptedBackend::Call call = NextCall();
    EXPECT_EQ(call.stream().Header(kOriginKey), "");
    BeginResponse(call, prefix_);
    ASSERT_TRUE(Run([&] { return client_->stream(id_).data == prefix_; }));
    EXPECT_EQ(client_->stream(id_).Header(kOriginKey), "");
    Advance(absl::Minutes(1));
    call.peer->Reset(call.id, NGHTTP2_REFUSED_STREAM);
  }

  static void BeginResponse(const ScriptedBackend::Call& call, const std::string& body) {
    test::Headers headers = GrpcResponse();
    headers.emplace_back(kOriginKey, "7/8/9");
    call.peer->Respond(call.id, headers, /*end=*/false);
    call.peer->Send(call.id, body, /*end=*/false);
  }

  void Replay(const std::string& body) {
    const ScriptedBackend::Call call = NextCall();
    EXPECT_EQ(call.stream().Header(kOriginKey), "7/8/9");
    EXPECT_EQ(call.stream().Header("synod-min-revision"), "7");
    BeginResponse(call, body);
    call.peer->SendTrailers(call.id, {{"grpc-status", "0"}});
  }

  const std::string prefix_ = std::string(100'000, 'p');
  int32_t id_ = 0;
};

TEST_F(ResponseReplayTest, SkipsBackendsThatCannotReproduceResponse) {
  NextCall().Succeed(prefix_ + "from a fresh start");
  Replay(prefix_.substr(1) + "different");
  Replay(prefix_ + "rest");
  EXPECT_EQ(AwaitStatus(id_), "0");
  EXPECT_TRUE(client_->stream(id_).data == prefix_ + "rest");
}

TEST_F(ResponseReplayTest, ResetsStreamIfEveryReplayIsTooShort) {
  for (int attempt = 0; attempt < 3; ++attempt) Replay(prefix_.substr(1));
  EXPECT_EQ(AwaitStatus(id_), "");
  EXPECT_EQ(client_->stream(id_).reset_code, uint32_t{NGHTTP2_REFUSED_STREAM});
  EXPECT_TRUE(client_->stream(id_).data == prefix_);
}

using StreamResumptionTest = ScriptedProxyTest;

TEST_F(StreamResumptionTest, ResumesHealthyStreamAfterHalfOfItsDeadline) {
  Start({.max_wait = absl::Seconds(10)});
  proxy_->SetCluster("cluster", {a_.listener.address(), b_.listener.address()});
  Settle();
  const int32_t id = client_->Request(
      GrpcRequest("/etcdserverpb.Watch/Watch", {{"grpc-timeout", "100S"}}), "", /*end=*/false);
  const ScriptedBackend::Call call = NextCall();
  Advance(absl::Seconds(60));
  call.Fail("14", {{rpc::kOutcomeKey, "not-executed;reason=stopping;fault=node"}});
  EXPECT_TRUE(Run([&] { return !new_calls_.empty() || client_->stream(id).ended; }));
  EXPECT_FALSE(client_->stream(id).ended);
}

}  // namespace
}  // namespace synod::balancer
