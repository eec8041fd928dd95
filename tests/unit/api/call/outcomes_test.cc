// Checks the synod-outcome metadata, which tells the client whether a failed call may have been
// executed. Every failed call must carry this metadata, both over gRPC and through the JSON
// gateway. See common/grpc/outcome.h for the format.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

#include "absl/strings/match.h"
#include "common/etcd/methods.h"
#include "etcd/lock.pb.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/unit/api/support/node_with_server.h"

namespace synod::api {
namespace {

constexpr char kClientRejectionOutcome[] = "not-executed;reason=rejected;fault=client";
constexpr char kPutJson[] = R"({"key":"YQ=="})";

class OutcomesTest : public ::testing::Test {
 protected:
  test::RawStream Send(const std::string& path, const std::string& body,
                       const test::Headers& extra_headers, const std::string& method = "POST") {
    const auto client = test::RawPeer::Connect(harness_.server->ports().at(0));
    test::Headers headers = {
        {":method", method}, {":scheme", "http"}, {":path", path}, {":authority", "localhost"}};
    headers.insert(headers.end(), extra_headers.begin(), extra_headers.end());
    const test::RawStream& response = client->stream(client->Request(headers, body));
    EXPECT_TRUE(test::RunUntil({client.get()}, [&] { return response.ended || response.closed; }));
    return response;
  }

  // Sends one gRPC message and returns the synod-outcome header of the trailers-only response.
  std::string GrpcOutcome(etcd::Method method, const std::string& message,
                          test::Headers extra_headers = {}) {
    extra_headers.emplace_back("content-type", "application/grpc");
    const std::string frame = std::string(4, '\0') + static_cast<char>(message.size()) + message;
    const test::RawStream response =
        Send(std::string(etcd::GetMethodInfo(method).path), frame, extra_headers);
    EXPECT_EQ(response.Header("grpc-status-details-bin"), "");
    return response.Header("synod-outcome");
  }

  NodeWithServer harness_;
  const std::string encoded_request_ = "\n\001a";  // Key "a"; valid for both Put and Range.
};

TEST_F(OutcomesTest, ConsensusFailuresReportWhetherWriteMayHaveExecuted) {
  const std::pair<group::Failure, const char*> cases[] = {
      {group::Failure::kNoLeader, "not-executed;reason=no-leader;fault=cluster"},
      {group::Failure::kOverloaded, "not-executed;reason=limit;fault=client"},
      {group::Failure::kTimeout, "unknown;reason=timeout;fault=cluster"},
      {group::Failure::kTimeoutLeaderFailed, "unknown;reason=leader-changed;fault=cluster"},
      {group::Failure::kStopped, "unknown;reason=stopping;fault=node"},
  };
  for (const auto& [failure, outcome] : cases) {
    harness_.node.FailWith(failure);
    EXPECT_EQ(GrpcOutcome(etcd::Method::kPut, encoded_request_), outcome);
    EXPECT_EQ(Send("/v3/kv/put", kPutJson, {}).Header("synod-outcome"), outcome);
  }
}

TEST_F(OutcomesTest, TimeoutWithShortDeadlineIsAttributedToClient) {
  harness_.node.FailWith(group::Failure::kTimeoutNotApplied);
  EXPECT_EQ(GrpcOutcome(etcd::Method::kRange, encoded_request_),
            "unknown;reason=lagging;fault=node");
  EXPECT_EQ(GrpcOutcome(etcd::Method::kRange, encoded_request_, {{"grpc-timeout", "1m"}}),
            "unknown;reason=deadline;fault=client");
}

TEST_F(OutcomesTest, EveryMethodAttributesMalformedRequestToClient) {
  for (const etcd::MethodInfo& info : etcd::AllMethods()) {
    if (info.method == etcd::Method::kSnapshot) continue;  // Snapshot ignores its request.
    const test::RawStream response = Send(std::string(info.path), std::string("\0\0\0\0\1\xff", 6),
                                          {{"content-type", "application/grpc"}});
    const auto& final_headers = response.trailers.empty() ? response.headers : response.trailers;
    // As in etcd, the lock and election services report rejections as UNKNOWN.
    const std::string code = absl::StartsWith(info.path, "/v3") ? "2" : "3";
    EXPECT_THAT(final_headers, ::testing::Contains(::testing::Pair("grpc-status", code)))
        << info.path;
    EXPECT_THAT(final_headers, ::testing::Contains(::testing::Pair(
                                   "synod-outcome", ::testing::EndsWith("fault=client"))))
        << info.path;
  }
}

TEST_F(OutcomesTest, FailureAfterWriteReportsUnknownOutcome) {
  // The Lock RPC writes its key and then performs a read. That read fails because the store has not
  // reached the requested minimum revision.
  v3lockpb::LockRequest lock;
  lock.set_name("a");
  EXPECT_EQ(
      GrpcOutcome(etcd::Method::kLock, lock.SerializeAsString(), {{"synod-min-revision", "1000"}}),
      "unknown;reason=rejected;fault=client");
}

TEST_F(OutcomesTest, MalformedHttpRequestsGet4xx) {
  const std::pair<test::RawStream, const char*> cases[] = {
      {Send("/v3/kv/put", "{", {}), "400"},
      {Send("/v3/nothing", "{}", {}), "404"},
      {Send("/v3/kv/put", kPutJson, {}, "PUT"), "405"},
      {Send("/etcdserverpb.KV/Put", "", {}), "415"},
      {Send("/v3/kv/put", kPutJson, {{"cookie", std::string(20'000, 'c')}}), "431"},
  };
  for (const auto& [response, status] : cases) {
    EXPECT_EQ(response.Header(":status"), status);
    EXPECT_EQ(response.Header("synod-outcome"), kClientRejectionOutcome) << status;
  }
}

TEST_F(OutcomesTest, MalformedHttp1RequestsGet4xx) {
  const std::pair<const char*, const char*> cases[] = {
      {"POST /etcdserverpb.KV/Put HTTP/1.1\r\ncontent-type: application/grpc\r\n\r\n", "415"},
      {"POST /v3/kv/put HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\nno chunk\r\n", "400"},
  };
  for (const auto& [request, status] : cases) {
    const auto client = test::RawPeer::Connect(harness_.server->ports().at(0));
    client->parse_frames = false;
    client->WriteRaw(request);
    test::RunUntil({client.get()},
                   [&] { return !client->raw_input().empty() || client->closed(); });
    EXPECT_THAT(client->raw_input(), ::testing::StartsWith(absl::StrCat("HTTP/1.1 ", status)));
  }
}

}  // namespace
}  // namespace synod::api
