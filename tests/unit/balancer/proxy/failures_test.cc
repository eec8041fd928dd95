// Tests what the proxy does when a backend rejects a call, sends GOAWAY, crashes, or stops
// responding.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using test::RawListener;
using test::RawPeer;
using test::RunUntil;
using ::testing::HasSubstr;
using ::testing::StartsWith;

constexpr char kStoppingOutcome[] = "unknown;reason=stopping;fault=node";
constexpr char kNoLeaderOutcome[] = "not-executed;reason=no-leader;fault=cluster";

// Returns a trailers-only UNAVAILABLE response like the one a node sends. `outcome` becomes the
// synod-outcome header, which says whether the call was executed and who is at fault.
test::Headers UnavailableResponse(const std::string& outcome) {
  test::Headers headers = GrpcResponse();
  headers.push_back({"grpc-status", "14"});
  headers.push_back({"synod-outcome", outcome});
  headers.push_back({"synod-member", "n1"});
  return headers;
}

constexpr char kRejectedOutcome[] = "not-executed;reason=rejected;fault=client";

test::Headers RejectionResponse(const std::string& code, const std::string& outcome) {
  return {{":status", "200"},
          {"grpc-status", code},
          {"grpc-message", "etcdserver: rejected"},
          {"synod-outcome", outcome}};
}

// Sets up two backends. The load-balancing policy may pick either backend for the first attempt of
// a call. In the proxy's counters, a "replay" resends a call that no backend processed, and a
// "retry" resends a call that may have reached a backend.
class FailuresTest : public ::testing::Test {
 protected:
  // Starts a call and accepts the connection on the backend that the proxy picks.
  void StartCall(const char* path, Mode mode, ProxyOptions options = {}) {
    proxy_ = std::make_unique<TestProxy>(
        std::vector{first_listener_.address(), second_listener_.address()}, std::move(options),
        mode);
    client_ = RawPeer::Connect(proxy_->port());
    test::Headers headers = GrpcRequest(path);
    if (!request_id_.empty()) headers.push_back({"synod-request-id", request_id_});
    client_->Request(std::move(headers), "the request");
    client_->Step(0);
    backend_ = first_listener_.Accept({}, absl::Milliseconds(300));
    other_listener_ = &second_listener_;
    picked_listener_ = &first_listener_;
    if (backend_ == nullptr) {
      backend_ = second_listener_.Accept();
      other_listener_ = &first_listener_;
      picked_listener_ = &second_listener_;
    }
    ASSERT_NE(backend_, nullptr);
    ASSERT_TRUE(RunUntil({client_.get(), backend_.get()},
                         [&] { return backend_->stream(1).data == "the request"; }));
  }

  // Waits for the proxy to retry the call on the other backend. Returns the new connection, or null
  // if the proxy does not connect.
  std::unique_ptr<RawPeer> AcceptRetryConnection() {
    std::unique_ptr<RawPeer> other_backend;
    for (int i = 0; i < 100 && other_backend == nullptr; ++i) {
      client_->Step(1);
      backend_->Step(1);
      other_backend = other_listener_->Accept({}, absl::Milliseconds(20));
    }
    return other_backend;
  }

  // Expects the complete request to be resent to the other backend and to succeed there.
  void ExpectSuccessfulRetry() {
    const std::unique_ptr<RawPeer> other_backend = AcceptRetryConnection();
    ASSERT_NE(other_backend, nullptr);
    ASSERT_TRUE(RunUntil({client_.get(), backend_.get(), other_backend.get()}, [&] {
      RespondToAll(*other_backend, "response");
      return client_->stream(1).ended;
    }));
    EXPECT_EQ(other_backend->stream(1).data, "the request");
    EXPECT_EQ(client_->stream(1).data, "response");
    EXPECT_EQ(client_->stream(1).Trailer("grpc-status"), "0");
  }

  // Loses the first attempt of a call, and responds to the second with `error` and no message.
  // Returns the response that the client receives.
  test::RawStream FailRetry(const char* path, const test::Headers& error) {
    request_id_ = "1/order-17";
    StartCall(path, kClusterMode);
    backend_->Close(/*abort=*/true);
    const std::unique_ptr<RawPeer> other = AcceptRetryConnection();
    SYNOD_CHECK(other != nullptr) << "the call was not retried";
    EXPECT_TRUE(RunUntil({other.get()}, [&] { return other->stream(1).ended; }));
    other->Respond(1, error, /*end=*/true);
    EXPECT_TRUE(RunUntil({client_.get(), other.get()}, [&] { return client_->stream(1).ended; }));
    return client_->stream(1);
  }

  void ExpectUnavailable(const std::string& expected_message_part) {
    ASSERT_TRUE(
        RunUntil({client_.get(), backend_.get()}, [&] { return client_->stream(1).ended; }));
    const bool trailers_only = client_->stream(1).trailers.empty();
    const auto& stream = client_->stream(1);
    EXPECT_EQ(trailers_only ? stream.Header("grpc-status") : stream.Trailer("grpc-status"), "14");
    const std::string message =
        trailers_only ? stream.Header("grpc-message") : stream.Trailer("grpc-message");
    EXPECT_THAT(message, StartsWith("synod-balancer: "));
    EXPECT_THAT(message, HasSubstr(expected_message_part));
    EXPECT_THAT(message, HasSubstr(picked_listener_->address()));
  }

  BackendStats& picked_backend_stats() { return proxy_->stats(picked_listener_->address()); }

  std::string request_id_;  // Request ID sent with the call, if not empty.
  RawListener first_listener_;
  RawListener second_listener_;
  RawListener* picked_listener_ = nullptr;
  RawListener* other_listener_ = nullptr;
  std::unique_ptr<TestProxy> proxy_;
  std::unique_ptr<RawPeer> client_;
  std::unique_ptr<RawPeer> backend_;
};

TEST_F(FailuresTest, RetriesWriteAfterRefusedStream) {
  StartCall(kWritePath, kClusterMode);
  backend_->Reset(1, NGHTTP2_REFUSED_STREAM);
  ExpectSuccessfulRetry();
  EXPECT_EQ((*proxy_)->counters().calls.replays_total, 1u);
  EXPECT_EQ(picked_backend_stats().failures_total.load(), 0u);
}

TEST_F(FailuresTest, RetriesStreamsAboveGoawayLastStreamId) {
  StartCall(kWritePath, kClusterMode);
  backend_->SendGoaway(0, NGHTTP2_NO_ERROR);
  ExpectSuccessfulRetry();
  EXPECT_EQ((*proxy_)->counters().calls.replays_total, 1u);
}

TEST_F(FailuresTest, FinishesStreamsUpToGoawayLastStreamId) {
  StartCall(kWritePath, kClusterMode);
  backend_->SendGoaway(1, NGHTTP2_NO_ERROR);
  ASSERT_TRUE(RunUntil({client_.get(), backend_.get()}, [&] {
    RespondToAll(*backend_, "late response");
    return client_->stream(1).ended;
  }));
  EXPECT_EQ(client_->stream(1).data, "late response");
  EXPECT_EQ((*proxy_)->counters().calls.replays_total, 0u);
  // The proxy closes the connection after the last stream.
  EXPECT_TRUE(RunUntil({backend_.get()}, [&] { return backend_->closed(); }));
}

TEST_F(FailuresTest, ReportsInterruptedWatchAsRetryable) {
  StartCall("/etcdserverpb.Watch/Watch", kClusterMode);
  backend_->Close(/*abort=*/true);
  ExpectUnavailable("executed: safe to retry");
}

TEST_F(FailuresTest, DoesNotRetryPossiblyExecutedWrite) {
  StartCall(kWritePath, kClusterMode);
  backend_->Close(/*abort=*/true);
  ExpectUnavailable("may or may not have been executed: check whether it took effect");
  EXPECT_EQ(other_listener_->Accept({}, absl::Milliseconds(50)), nullptr);
  EXPECT_EQ(picked_backend_stats().consecutive_failures.load(), 1u);
}

TEST_F(FailuresTest, RetriesWriteWithRequestId) {
  request_id_ = "1/order-17";
  StartCall(kWritePath, kClusterMode);
  backend_->Close(/*abort=*/true);
  ExpectSuccessfulRetry();
}

TEST_F(FailuresTest, DoesNotRetryMemberChangeWithRequestId) {
  request_id_ = "1/order-17";
  StartCall("/etcdserverpb.Cluster/MemberAdd", kClusterMode);
  backend_->Close(/*abort=*/true);
  ExpectUnavailable("may or may not have been executed");
  EXPECT_THAT(client_->stream(1).Header("synod-outcome"), StartsWith("unknown;"));
}

TEST_F(FailuresTest, RetriesUnexecutedWrite) {
  StartCall(kWritePath, kClusterMode);
  backend_->Respond(1, UnavailableResponse("not-executed;reason=stopping;fault=node"),
                    /*end=*/true);
  ExpectSuccessfulRetry();
}

TEST_F(FailuresTest, OutcomeStaysUnknownWhenNoBackendRemains) {
  request_id_ = "1/order-17";
  StartCall(kWritePath, kClusterMode);
  proxy_->SetBackends({}, kClusterMode);
  SyncWithProxy(*proxy_);
  backend_->Respond(1, UnavailableResponse(kStoppingOutcome), /*end=*/true);
  ExpectUnavailable("may or may not have been executed");
}

TEST_F(FailuresTest, OutcomeStaysUnknownWhenRetryIsRejected) {
  request_id_ = "1/order-17";
  StartCall(kWritePath, kClusterMode);
  backend_->Respond(1, UnavailableResponse(kStoppingOutcome), /*end=*/true);
  const std::unique_ptr<RawPeer> other_backend = AcceptRetryConnection();
  ASSERT_NE(other_backend, nullptr);
  ASSERT_TRUE(RunUntil({other_backend.get()}, [&] { return other_backend->stream(1).ended; }));
  other_backend->Respond(1, UnavailableResponse(kNoLeaderOutcome), /*end=*/true);
  ASSERT_TRUE(
      RunUntil({client_.get(), other_backend.get()}, [&] { return client_->stream(1).ended; }));
  EXPECT_EQ(client_->stream(1).Header("synod-outcome"), "unknown;reason=no-leader;fault=cluster");
}

TEST_F(FailuresTest, RejectedRetryOfPossiblyExecutedWriteIsUnavailable) {
  const std::pair<const char*, const char*> rejections[] = {
      {"16", kRejectedOutcome},  // An expired token.
      {"7", kRejectedOutcome},   // A revoked permission.
      {"2", kRejectedOutcome},   // Either of them in the Lock and Election services.
      {"8", "not-executed;reason=limit;fault=client"},  // The quota, or too many requests.
      {"9", "unknown;reason=rejected;fault=client"},    // An evicted request ID.
      {"16", ""}};
  for (const auto& [code, outcome] : rejections) {
    SCOPED_TRACE(absl::StrCat(code, " ", outcome));
    const test::RawStream response = FailRetry(kWritePath, RejectionResponse(code, outcome));
    EXPECT_EQ(response.Header("grpc-status"), "14");
    EXPECT_THAT(response.Header("synod-outcome"), StartsWith("unknown;"));
    EXPECT_THAT(response.Header("grpc-message"), ::testing::Not(HasSubstr("etcdserver")));
  }
}

TEST_F(FailuresTest, RejectedRetryOfPossiblyExecutedJsonWriteIsUnavailable) {
  for (const char* status : {"401", "429"}) {
    const test::Headers error = {{":status", status}, {"synod-outcome", kRejectedOutcome}};
    EXPECT_EQ(FailRetry("/v3/kv/put", error).Header(":status"), "503");
  }
}

TEST_F(FailuresTest, ForwardsStoredErrorOfRetriedWrite) {
  const test::RawStream response =
      FailRetry(kWritePath, RejectionResponse("5", absl::StrCat(kRejectedOutcome, ";stored")));
  EXPECT_EQ(response.Header("grpc-status"), "5");
  EXPECT_EQ(response.Header("synod-outcome"), kRejectedOutcome);
}

TEST_F(FailuresTest, ForwardsRejectionOfRetriedRead) {
  EXPECT_EQ(FailRetry(kReadPath, RejectionResponse("16", kRejectedOutcome)).Header("grpc-status"),
            "16");
}

TEST_F(FailuresTest, ResetOfWriteIsUnavailable) {
  StartCall(kWritePath, kClusterMode);
  backend_->Reset(1, NGHTTP2_ENHANCE_YOUR_CALM);
  ExpectUnavailable("may or may not have been executed");
}

TEST_F(FailuresTest, OversizedResponseHeadersOfWriteAreUnavailable) {
  StartCall(kWritePath, kClusterMode, {.max_header_bytes = 1024});
  backend_->Respond(1, {{":status", "200"}, {"large", std::string(2048, 'x')}}, /*end=*/true);
  ExpectUnavailable("may or may not have been executed");
}

TEST_F(FailuresTest, RetriesPossiblyExecutedRead) {
  StartCall(kReadPath, kClusterMode);
  backend_->Close(/*abort=*/true);
  ExpectSuccessfulRetry();
  EXPECT_EQ((*proxy_)->counters().calls.retries_total, 1u);
  EXPECT_EQ(picked_backend_stats().consecutive_failures.load(), 1u);
}

TEST_F(FailuresTest, RetriesAllInFlightReadsAfterBackendCrash) {
  StartCall(kReadPath, kClusterMode);
  constexpr int kCalls = 60;
  for (int i = 1; i < kCalls; ++i) client_->Request(GrpcRequest(kReadPath), "the request");
  client_->Step(0);
  auto other_backend = other_listener_->Accept();
  ASSERT_NE(other_backend, nullptr);
  const std::vector<RawPeer*> peers = {client_.get(), backend_.get(), other_backend.get()};
  ASSERT_TRUE(RunUntil(peers, [&] {
    size_t complete_requests = 0;
    for (const auto* peer : {backend_.get(), other_backend.get()}) {
      for (const auto& [id, stream] : peer->streams()) complete_requests += stream.ended;
    }
    return complete_requests == kCalls;
  }));
  ASSERT_GE(backend_->streams().size(), 20u);
  backend_->Close(/*abort=*/true);
  ASSERT_TRUE(RunUntil({client_.get(), other_backend.get()}, [&] {
    RespondToAll(*other_backend, "response");
    return (*proxy_)->counters().calls.open == 0;
  }));
  for (const auto& [id, stream] : client_->streams()) EXPECT_EQ(stream.data, "response") << id;
}

// If a backend crashes during a long-running read, that read may have caused the crash. Retrying it
// could crash the next backend too.
TEST_F(FailuresTest, DoesNotRetryReadThatMayHaveCrashedBackend) {
  StartCall(kReadPath, kClusterMode);
  proxy_->Advance(absl::Seconds(1));
  backend_->Close(/*abort=*/true);
  ASSERT_TRUE(RunUntil({client_.get(), backend_.get()}, [&] { return client_->stream(1).ended; }));
  EXPECT_EQ(client_->stream(1).Header("grpc-status"), "10") << "ABORTED";
  EXPECT_THAT(client_->stream(1).Header("grpc-message"),
              HasSubstr("of work on this read; it may have caused the failure"));
  EXPECT_EQ(other_listener_->Accept({}, absl::Milliseconds(50)), nullptr);
}

TEST_F(FailuresTest, RetriesSlowLoginAfterBackendCrash) {
  StartCall("/etcdserverpb.Auth/Authenticate", kClusterMode);
  proxy_->Advance(absl::Seconds(1));
  backend_->Close(/*abort=*/true);
  ExpectSuccessfulRetry();
}

TEST_F(FailuresTest, GenericModeDoesNotRetryAfterConnectionLoss) {
  StartCall(kReadPath, kGenericMode);
  backend_->Close(/*abort=*/true);
  ExpectUnavailable("lost");
}

TEST_F(FailuresTest, DoesNotRetryAfterResponseHeaders) {
  StartCall(kReadPath, kClusterMode);
  backend_->Respond(1, GrpcResponse(), /*end=*/false);
  backend_->Send(1, "some", /*end=*/false);
  ASSERT_TRUE(
      RunUntil({client_.get(), backend_.get()}, [&] { return client_->stream(1).data == "some"; }));
  backend_->Close(/*abort=*/true);
  ExpectUnavailable("was executed, at least in part: safe to retry");
  EXPECT_THAT(client_->stream(1).Trailer("grpc-message"), HasSubstr("lost"));
  EXPECT_EQ(client_->stream(1).data, "some");
  SyncWithProxy(*proxy_);
  EXPECT_EQ(picked_backend_stats().in_flight(), 0u);
}

TEST_F(FailuresTest, DoesNotRetryRequestLargerThanReplayBuffer) {
  ProxyOptions options;
  options.replay_buffer_bytes = 8;
  StartCall(kWritePath, kClusterMode, options);
  backend_->Reset(1, NGHTTP2_REFUSED_STREAM);
  ExpectUnavailable("was not executed: safe to retry");
}

// Tier: full
TEST_F(FailuresTest, PingDetectsUnresponsiveBackend) {
  ProxyOptions options;
  options.backend_ping_interval = absl::Milliseconds(100);
  options.backend_ping_timeout = absl::Milliseconds(100);
  StartCall(kWritePath, kClusterMode, options);
  backend_->ack_pings = false;
  ExpectUnavailable("PING");
  EXPECT_GE(backend_->ping_count(), 1);
}

// Tier: full
TEST_F(FailuresTest, PingAckKeepsIdleCallAlive) {
  ProxyOptions options;
  options.backend_ping_interval = absl::Milliseconds(20);
  options.backend_ping_timeout = absl::Milliseconds(500);
  StartCall(kWritePath, kClusterMode, options);
  ASSERT_TRUE(
      RunUntil({client_.get(), backend_.get()}, [&] { return backend_->ping_count() >= 3; }));
  EXPECT_FALSE(client_->stream(1).ended);
}

TEST_F(FailuresTest, RetriesReadAfterNodeFault) {
  StartCall(kReadPath, kClusterMode);
  backend_->Respond(1, UnavailableResponse(kStoppingOutcome), /*end=*/true);
  ExpectSuccessfulRetry();
  EXPECT_EQ((*proxy_)->counters().calls.retries_total, 1u);
  EXPECT_EQ(picked_backend_stats().consecutive_failures.load(), 1u);
  SyncWithProxy(*proxy_);
  EXPECT_EQ(picked_backend_stats().in_flight(), 0u);
}

// Sends a read and a write. The proxy must not retry either of them. The read would fail again,
// because every node would report that there is no leader. The write may already have been
// executed.
TEST_F(FailuresTest, PassesNonRetryableErrorsToClient) {
  const test::Headers no_leader_response = UnavailableResponse(kNoLeaderOutcome);
  const test::Headers stopping_response = UnavailableResponse(kStoppingOutcome);
  for (const auto& [path, response] :
       {std::pair(kReadPath, &no_leader_response), std::pair(kWritePath, &stopping_response)}) {
    StartCall(path, kClusterMode);
    backend_->Respond(1, *response, /*end=*/true);
    ASSERT_TRUE(
        RunUntil({client_.get(), backend_.get()}, [&] { return client_->stream(1).ended; }));
    EXPECT_EQ(client_->stream(1).headers, *response);
    EXPECT_EQ((*proxy_)->counters().calls.retries_total, 0u);
  }
}

// When the control plane cannot reach a node, the proxy pings the node with a short timeout.
// Otherwise, calls to a suspended process would hang until the regular PING timeout.
TEST_F(FailuresTest, RetriesReadWhenNodeBecomesUnreachable) {
  StartCall(kReadPath, kClusterMode);
  backend_->ack_pings = false;
  proxy_->MarkUnreachable(picked_listener_->address(),
                          {first_listener_.address(), second_listener_.address()});
  ExpectSuccessfulRetry();
  EXPECT_EQ(backend_->ping_count(), 1);
}

TEST_F(FailuresTest, FailsWriteWhenNodeBecomesUnreachable) {
  StartCall(kWritePath, kClusterMode);
  backend_->ack_pings = false;
  proxy_->MarkUnreachable(picked_listener_->address(),
                          {first_listener_.address(), second_listener_.address()});
  ExpectUnavailable("may or may not have been executed: check whether it took effect");
}

// Calls may still complete normally after the control plane has lost its connection to the node,
// for example during a graceful restart.
TEST_F(FailuresTest, KeepsCallsWhenOnlyControlPlaneConnectionIsLost) {
  ProxyOptions options;
  options.suspect_ping_timeout = absl::Seconds(30);

  StartCall(kWritePath, kClusterMode, options);
  proxy_->MarkUnreachable(picked_listener_->address(),
                          {first_listener_.address(), second_listener_.address()});
  ASSERT_TRUE(
      RunUntil({client_.get(), backend_.get()}, [&] { return backend_->ping_count() == 1; }));
  SyncWithProxy(*proxy_);
  proxy_->Advance(absl::Seconds(31));
  SyncWithProxy(*proxy_);
  RespondToAll(*backend_, "response");
  ASSERT_TRUE(RunUntil({client_.get(), backend_.get()}, [&] { return client_->stream(1).ended; }));
  EXPECT_EQ(client_->stream(1).data, "response");
}

}  // namespace
}  // namespace synod::balancer
