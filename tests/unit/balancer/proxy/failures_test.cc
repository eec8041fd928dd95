// Tests how the proxy handles calls when a backend rejects them, sends GOAWAY, crashes, or stops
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

constexpr char kStopping[] = "unknown;reason=stopping;fault=node";
constexpr char kNoLeader[] = "not-executed;reason=no-leader;fault=cluster";

// Returns a node's trailers-only UNAVAILABLE response.
test::Headers Unavailable(const std::string& outcome) {
  test::Headers headers = GrpcResponse();
  headers.push_back({"grpc-status", "14"});
  headers.push_back({"synod-outcome", outcome});
  headers.push_back({"synod-member", "n1"});
  return headers;
}

// Sets up two backends. The policy may pick either one for the first attempt.
class FailuresTest : public ::testing::Test {
 protected:
  // Starts a call and accepts the connection on the backend that the proxy picks.
  void StartCall(const char* path, bool generic, ProxyOptions options = {}) {
    proxy_ = std::make_unique<TestProxy>(std::vector{first_.address(), second_.address()},
                                         std::move(options), generic);
    client_ = RawPeer::Connect(proxy_->port());
    test::Headers headers = GrpcRequest(path);
    if (!request_id_.empty()) headers.push_back({"synod-request-id", request_id_});
    client_->Request(std::move(headers), "the request");
    client_->Step(0);
    backend_ = first_.Accept({}, absl::Milliseconds(300));
    other_listener_ = &second_;
    picked_ = &first_;
    if (backend_ == nullptr) {
      backend_ = second_.Accept();
      other_listener_ = &first_;
      picked_ = &second_;
    }
    ASSERT_NE(backend_, nullptr);
    ASSERT_TRUE(RunUntil({client_.get(), backend_.get()},
                         [&] { return backend_->stream(1).data == "the request"; }));
  }

  // Returns the connection to the other backend, or null if the proxy opens none.
  std::unique_ptr<RawPeer> AcceptReplay() {
    std::unique_ptr<RawPeer> other;
    for (int i = 0; i < 100 && other == nullptr; ++i) {
      client_->Step(1);
      backend_->Step(1);
      other = other_listener_->Accept({}, absl::Milliseconds(20));
    }
    return other;
  }

  // Expects the complete request to be resent to the other backend and to succeed there.
  void ExpectReplay() {
    const std::unique_ptr<RawPeer> other = AcceptReplay();
    ASSERT_NE(other, nullptr);
    ASSERT_TRUE(RunUntil({client_.get(), backend_.get(), other.get()}, [&] {
      RespondToAll(*other, "response");
      return client_->stream(1).ended;
    }));
    EXPECT_EQ(other->stream(1).data, "the request");
    EXPECT_EQ(client_->stream(1).data, "response");
    EXPECT_EQ(client_->stream(1).Trailer("grpc-status"), "0");
  }

  void ExpectUnavailable(const std::string& text) {
    ASSERT_TRUE(
        RunUntil({client_.get(), backend_.get()}, [&] { return client_->stream(1).ended; }));
    const bool trailers_only = client_->stream(1).trailers.empty();
    const auto& stream = client_->stream(1);
    EXPECT_EQ(trailers_only ? stream.Header("grpc-status") : stream.Trailer("grpc-status"), "14");
    const std::string message =
        trailers_only ? stream.Header("grpc-message") : stream.Trailer("grpc-message");
    EXPECT_THAT(message, StartsWith("synod-balancer: "));
    EXPECT_THAT(message, HasSubstr(text));
    EXPECT_THAT(message, HasSubstr(picked_->address()));
  }

  BackendStats& picked_stats() { return proxy_->stats(picked_->address()); }

  std::string request_id_;  // Request ID sent with the call, if not empty.
  RawListener first_;
  RawListener second_;
  RawListener* picked_ = nullptr;
  RawListener* other_listener_ = nullptr;
  std::unique_ptr<TestProxy> proxy_;
  std::unique_ptr<RawPeer> client_;
  std::unique_ptr<RawPeer> backend_;
};

TEST_F(FailuresTest, RetriesWriteAfterRefusedStream) {
  StartCall(kWrite, kCluster);
  backend_->Reset(1, NGHTTP2_REFUSED_STREAM);
  ExpectReplay();
  EXPECT_EQ((*proxy_)->counters().calls.replays_total, 1u);
  EXPECT_EQ(picked_stats().failures_total.load(), 0u);
}

TEST_F(FailuresTest, RetriesStreamsAboveGoawayId) {
  StartCall(kWrite, kCluster);
  backend_->Goaway(0, NGHTTP2_NO_ERROR);
  ExpectReplay();
  EXPECT_EQ((*proxy_)->counters().calls.replays_total, 1u);
}

TEST_F(FailuresTest, FinishesStreamsUpToGoawayId) {
  StartCall(kWrite, kCluster);
  backend_->Goaway(1, NGHTTP2_NO_ERROR);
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
  StartCall("/etcdserverpb.Watch/Watch", kCluster);
  backend_->Close(/*abort=*/true);
  ExpectUnavailable("executed: safe to retry");
}

TEST_F(FailuresTest, DoesNotRetryPossiblyExecutedWrite) {
  StartCall(kWrite, kCluster);
  backend_->Close(/*abort=*/true);
  ExpectUnavailable("may or may not have been executed: check whether it took effect");
  EXPECT_EQ(other_listener_->Accept({}, absl::Milliseconds(50)), nullptr);
  EXPECT_EQ(picked_stats().consecutive_failures.load(), 1u);
}

TEST_F(FailuresTest, RetriesWriteWithRequestId) {
  request_id_ = "1/order-17";
  StartCall(kWrite, kCluster);
  backend_->Close(/*abort=*/true);
  ExpectReplay();
}

TEST_F(FailuresTest, DoesNotRetryMemberChangeWithRequestId) {
  request_id_ = "1/order-17";
  StartCall("/etcdserverpb.Cluster/MemberAdd", kCluster);
  backend_->Close(/*abort=*/true);
  ExpectUnavailable("may or may not have been executed");
  EXPECT_THAT(client_->stream(1).Header("synod-outcome"), StartsWith("unknown;"));
}

TEST_F(FailuresTest, RetriesUnexecutedWrite) {
  StartCall(kWrite, kCluster);
  backend_->Respond(1, Unavailable("not-executed;reason=stopping;fault=node"), /*end=*/true);
  ExpectReplay();
}

TEST_F(FailuresTest, OutcomeStaysUnknownWhenNoBackendRemains) {
  request_id_ = "1/order-17";
  StartCall(kWrite, kCluster);
  proxy_->SetBackends({}, kCluster);
  Settle(*proxy_);
  backend_->Respond(1, Unavailable(kStopping), /*end=*/true);
  ExpectUnavailable("may or may not have been executed");
}

TEST_F(FailuresTest, OutcomeStaysUnknownWhenRetryIsRejected) {
  request_id_ = "1/order-17";
  StartCall(kWrite, kCluster);
  backend_->Respond(1, Unavailable(kStopping), /*end=*/true);
  const std::unique_ptr<RawPeer> other = AcceptReplay();
  ASSERT_NE(other, nullptr);
  ASSERT_TRUE(RunUntil({other.get()}, [&] { return other->stream(1).ended; }));
  other->Respond(1, Unavailable(kNoLeader), /*end=*/true);
  ASSERT_TRUE(RunUntil({client_.get(), other.get()}, [&] { return client_->stream(1).ended; }));
  EXPECT_EQ(client_->stream(1).Header("synod-outcome"), "unknown;reason=no-leader;fault=cluster");
}

TEST_F(FailuresTest, RetriesPossiblyExecutedRead) {
  StartCall(kRead, kCluster);
  backend_->Close(/*abort=*/true);
  ExpectReplay();
  EXPECT_EQ((*proxy_)->counters().calls.retries_total, 1u);
  EXPECT_EQ(picked_stats().consecutive_failures.load(), 1u);
}

TEST_F(FailuresTest, RetriesAllReadsOfCrashedBackend) {
  StartCall(kRead, kCluster);
  constexpr int kCalls = 60;
  for (int i = 1; i < kCalls; ++i) client_->Request(GrpcRequest(kRead), "the request");
  client_->Step(0);
  auto other = other_listener_->Accept();
  ASSERT_NE(other, nullptr);
  const std::vector<RawPeer*> all = {client_.get(), backend_.get(), other.get()};
  ASSERT_TRUE(RunUntil(all, [&] {
    size_t arrived = 0;
    for (const auto* peer : {backend_.get(), other.get()}) {
      for (const auto& [id, stream] : peer->streams()) arrived += stream.ended;
    }
    return arrived == kCalls;
  }));
  ASSERT_GE(backend_->streams().size(), 20u);
  backend_->Close(/*abort=*/true);
  ASSERT_TRUE(RunUntil({client_.get(), other.get()}, [&] {
    RespondToAll(*other, "response");
    return (*proxy_)->counters().calls.open == 0;
  }));
  for (const auto& [id, stream] : client_->streams()) EXPECT_EQ(stream.data, "response") << id;
}

// If the read itself crashed the backend, retrying it would crash the next backend too.
TEST_F(FailuresTest, DoesNotRetryReadSuspectedOfCrashingBackend) {
  StartCall(kRead, kCluster);
  proxy_->Advance(absl::Seconds(1));
  backend_->Close(/*abort=*/true);
  ASSERT_TRUE(RunUntil({client_.get(), backend_.get()}, [&] { return client_->stream(1).ended; }));
  EXPECT_EQ(client_->stream(1).Header("grpc-status"), "10") << "ABORTED";
  EXPECT_THAT(client_->stream(1).Header("grpc-message"),
              HasSubstr("of work on this read; it may have caused the failure"));
  EXPECT_EQ(other_listener_->Accept({}, absl::Milliseconds(50)), nullptr);
}

TEST_F(FailuresTest, GenericModeDoesNotRetryAfterConnectionLoss) {
  StartCall(kRead, /*generic=*/true);
  backend_->Close(/*abort=*/true);
  ExpectUnavailable("lost");
}

TEST_F(FailuresTest, DoesNotRetryAfterResponseHeaders) {
  StartCall(kRead, kCluster);
  backend_->Respond(1, GrpcResponse(), /*end=*/false);
  backend_->Send(1, "some", /*end=*/false);
  ASSERT_TRUE(
      RunUntil({client_.get(), backend_.get()}, [&] { return client_->stream(1).data == "some"; }));
  backend_->Close(/*abort=*/true);
  ExpectUnavailable("was executed, at least in part: safe to retry");
  EXPECT_THAT(client_->stream(1).Trailer("grpc-message"), HasSubstr("lost"));
  EXPECT_EQ(client_->stream(1).data, "some");
  Settle(*proxy_);
  EXPECT_EQ(picked_stats().in_flight(), 0u);
}

TEST_F(FailuresTest, DoesNotRetryRequestLargerThanReplayBuffer) {
  ProxyOptions options;
  options.replay_buffer_bytes = 8;
  StartCall(kWrite, kCluster, options);
  backend_->Reset(1, NGHTTP2_REFUSED_STREAM);
  ExpectUnavailable("was not executed: safe to retry");
}

TEST_F(FailuresTest, PingDetectsUnresponsiveBackend) {
  ProxyOptions options;
  options.backend_ping_interval = absl::Milliseconds(100);
  options.backend_ping_timeout = absl::Milliseconds(100);
  StartCall(kWrite, kCluster, options);
  backend_->ack_pings = false;
  ExpectUnavailable("PING");
  EXPECT_GE(backend_->pings(), 1);
}

TEST_F(FailuresTest, PingAckKeepsIdleCallAlive) {
  ProxyOptions options;
  options.backend_ping_interval = absl::Milliseconds(20);
  options.backend_ping_timeout = absl::Milliseconds(500);
  StartCall(kWrite, kCluster, options);
  ASSERT_TRUE(RunUntil({client_.get(), backend_.get()}, [&] { return backend_->pings() >= 3; }));
  EXPECT_FALSE(client_->stream(1).ended);
}

TEST_F(FailuresTest, RetriesReadAfterNodeFault) {
  StartCall(kRead, kCluster);
  backend_->Respond(1, Unavailable(kStopping), /*end=*/true);
  ExpectReplay();
  EXPECT_EQ((*proxy_)->counters().calls.retries_total, 1u);
  EXPECT_EQ(picked_stats().consecutive_failures.load(), 1u);
  Settle(*proxy_);
  EXPECT_EQ(picked_stats().in_flight(), 0u);
}

// The first error would be the same on every node. In the second case, the write may have been
// executed.
TEST_F(FailuresTest, ForwardsNonRetryableErrors) {
  const test::Headers no_leader = Unavailable(kNoLeader);
  const test::Headers stopped = Unavailable(kStopping);
  for (const auto& [path, response] : {std::pair(kRead, &no_leader), std::pair(kWrite, &stopped)}) {
    StartCall(path, kCluster);
    backend_->Respond(1, *response, /*end=*/true);
    ASSERT_TRUE(
        RunUntil({client_.get(), backend_.get()}, [&] { return client_->stream(1).ended; }));
    EXPECT_EQ(client_->stream(1).headers, *response);
    EXPECT_EQ((*proxy_)->counters().calls.retries_total, 0u);
  }
}

// Otherwise, calls to a stopped process would hang until the regular PING timeout.
TEST_F(FailuresTest, RetriesReadWhenNodeBecomesUnreachable) {
  StartCall(kRead, kCluster);
  backend_->ack_pings = false;
  proxy_->MarkUnreachable(picked_->address(), {first_.address(), second_.address()});
  ExpectReplay();
  EXPECT_EQ(backend_->pings(), 1);
}

TEST_F(FailuresTest, FailsWriteWhenNodeBecomesUnreachable) {
  StartCall(kWrite, kCluster);
  backend_->ack_pings = false;
  proxy_->MarkUnreachable(picked_->address(), {first_.address(), second_.address()});
  ExpectUnavailable("may or may not have been executed: check whether it took effect");
}

// The calls may still complete normally, for example during a graceful restart of the node.
TEST_F(FailuresTest, KeepsCallsWhenOnlyControlPlaneLosesNode) {
  ProxyOptions options;
  options.suspect_ping_timeout = absl::Seconds(30);
  StartCall(kWrite, kCluster, options);
  proxy_->MarkUnreachable(picked_->address(), {first_.address(), second_.address()});
  ASSERT_TRUE(RunUntil({client_.get(), backend_.get()}, [&] { return backend_->pings() == 1; }));
  Settle(*proxy_);
  proxy_->Advance(absl::Seconds(31));
  Settle(*proxy_);
  RespondToAll(*backend_, "response");
  ASSERT_TRUE(RunUntil({client_.get(), backend_.get()}, [&] { return client_->stream(1).ended; }));
  EXPECT_EQ(client_->stream(1).data, "response");
}

}  // namespace
}  // namespace synod::balancer
