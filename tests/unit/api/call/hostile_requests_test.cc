// Tests for requests that are cheap to send but expensive to decode or buffer.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <zlib.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "etcd/kv.pb.h"
#include "tests/unit/api/support/auth_fixture.h"

namespace synod::api {
namespace {

using etcd::Method;
using ::testing::HasSubstr;
using ::testing::StartsWith;

std::string Repeat(const std::string& text, size_t times) {
  std::string out;
  for (size_t i = 0; i < times; ++i) out += text;
  return out;
}

std::string CompressedFrame(const std::string& message) {
  uLongf size = compressBound(message.size());
  std::string compressed_bytes(size, '\0');
  EXPECT_EQ(compress(reinterpret_cast<Bytef*>(compressed_bytes.data()), &size,
                     reinterpret_cast<const Bytef*>(message.data()), message.size()),
            Z_OK);
  std::string frame = WithGrpcPrefix(compressed_bytes.substr(0, size));
  frame[0] = 1;  // Set gRPC's compressed flag.
  return frame;
}

class HostileRequestsTest : public AuthFixture {
 protected:
  // Starts a call, sends the compressed `frames` and leaves the stream open.
  int32_t StartCompressed(RawClient& client, Method method, const std::string& frames) {
    return client.Start(method, frames, /*end=*/false, {{"grpc-encoding", "deflate"}});
  }

  const std::string empty_compare_{"\x0a\x00", 2};  // Field 1 (TxnRequest.compare), length 0.
  const std::string unknown_field_{"\x7a\x00", 2};  // Field 15, length 0.
};

TEST_F(HostileRequestsTest, RejectsTxnWithTooManyComparesBeforeParsing) {
  Serve();
  RawClient client = Connect();
  const std::string compression_bomb = CompressedFrame(Repeat(empty_compare_, 1'000'000));
  EXPECT_EQ(client.AwaitStatus(StartCompressed(client, Method::kTxn, compression_bomb)),
            "3 etcdserver: too many operations in txn request");
}

TEST_F(HostileRequestsTest, RejectsTooManyUnknownFieldsInAllCallTypes) {
  Serve();
  RawClient client = Connect();
  const std::string compression_bomb = CompressedFrame(Repeat(unknown_field_, 1'000'000));
  for (const Method method : {Method::kRange, Method::kWatch, Method::kLeaseKeepAlive}) {
    EXPECT_THAT(client.AwaitStatus(StartCompressed(client, method, compression_bomb)),
                StartsWith("3 synod: the request has too many fields"));
  }
  for (const Method method : {Method::kAuthenticate, Method::kHealthCheck, Method::kHealthWatch,
                              Method::kWatchView, Method::kReflection}) {
    EXPECT_THAT(client.AwaitStatus(StartCompressed(client, method, compression_bomb)),
                StartsWith("8 grpc: received message larger than max"));
  }
}

TEST_F(HostileRequestsTest, CountsDecodedSizeOfOpenRequestsAgainstMemoryLimit) {
  Serve();
  RawClient client = Connect();
  const std::string request = CompressedFrame(Repeat(empty_compare_, 40'000));  // 80 KB of data
  std::vector<int32_t> open_ids(20);
  for (int32_t& id : open_ids) id = StartCompressed(client, Method::kTxn, request);
  const int32_t waiting_id =
      client.Start(Method::kTxn, request, /*end=*/true, {{"grpc-encoding", "deflate"}});
  ASSERT_TRUE(client.Await([&] { return client.peer().bytes_unsent(waiting_id) == 0; }));
  ASSERT_TRUE(test::SyncWithServer(client.peer()));
  EXPECT_FALSE(client.stream(waiting_id).ended);
  for (const int32_t id : open_ids) client.peer().Reset(id, NGHTTP2_CANCEL);
  EXPECT_EQ(client.AwaitStatus(waiting_id), "3 etcdserver: too many operations in txn request");
}

// The session yields to other connections after each of these requests.
TEST_F(HostileRequestsTest, ServesBurstOfHighlyCompressedRequests) {
  Serve();
  RawClient client = Connect();
  etcdserverpb::RangeRequest range;
  range.set_key(std::string(1 << 20, 'k'));
  const std::string request = CompressedFrame(range.SerializeAsString());
  std::vector<int32_t> ids(150);
  for (int32_t& id : ids)
    id = client.Start(Method::kRange, request, /*end=*/true, {{"grpc-encoding", "deflate"}});
  for (const int32_t id : ids) ASSERT_EQ(client.AwaitStatus(id), "OK");
}

TEST_F(HostileRequestsTest, RejectsAnonymousCallBeforeReadingMessage) {
  ServeWithAuth();
  RawClient client = Connect();
  const std::string invalid_deflate_frame("\1\0\0\0\1x", 6);
  EXPECT_EQ(client.AwaitStatus(StartCompressed(client, Method::kTxn, invalid_deflate_frame)),
            kEmptyUserNameError);
  EXPECT_EQ(client.AwaitStatus(client.StartJson(Method::kTxn, "not JSON")), kEmptyUserNameError);
}

TEST_F(HostileRequestsTest, BuffersAtMostOneMessageBeforeCallIsAuthorized) {
  options_.max_request_bytes = 1 << 10;
  options_.request_timeout = absl::Minutes(5);
  ServeWithAuth();
  node_.Stall(true);
  RawClient client = Connect();
  const int32_t id = client.Start(Method::kPut, std::string(1 << 20, '\0'), /*end=*/false);
  EXPECT_EQ(client.AwaitStatus(id), "8 etcdserver: too many requests");
  node_.Stall(false);
}

TEST_F(HostileRequestsTest, DoesNotProposeUnauthorizedWrite) {
  ApplyAuthChange(kv::AddUser{"nobody", "hash"});
  ServeWithAuth();
  etcdserverpb::DeleteRangeRequest request;
  request.set_key("k");
  RawClient client = Connect("nobody");
  EXPECT_EQ(client.AwaitStatus(client.Start(Method::kDeleteRange, GrpcFrame(request))),
            kPermissionDeniedError);
  EXPECT_EQ(node_.last_header().principal.user, "");

  ApplyAuthChangeOnNextSync(kv::GrantRole{"nobody", "all"});
  EXPECT_EQ(client.AwaitStatus(client.Start(Method::kDeleteRange, GrpcFrame(request))), "OK");
}

TEST_F(HostileRequestsTest, AbortsStreamOfHighlyCompressedMessages) {
  Serve();
  RawClient client = Connect();
  // Use a RangeRequest as padding. LeaseKeepAlive treats range_end as an unknown field and ignores
  // it.
  etcdserverpb::RangeRequest padded_request;
  padded_request.set_range_end(std::string(1'000'000, 'x'));
  const std::string frames = Repeat(CompressedFrame(padded_request.SerializeAsString()), 100);
  EXPECT_THAT(client.AwaitStatus(StartCompressed(client, Method::kLeaseKeepAlive, frames)),
              HasSubstr("disable compression"));
}

TEST_F(HostileRequestsTest, RejectsJsonWithTooManyLevelsOrValues) {
  Serve();
  RawClient client = Connect();
  const std::string deep_json = "{\"compare\":" + Repeat("[", 10'000) + Repeat("]", 10'000) + "}";
  const std::string wide_json = "{\"compare\":[" + Repeat("{},", 100'000) + "{}]}";
  for (const auto& [json, reason] :
       {std::pair(deep_json, "levels deep"), std::pair(wide_json, "values")}) {
    const int32_t id = client.StartJson(Method::kTxn, json);
    client.AwaitStatus(id);
    EXPECT_EQ(client.stream(id).Header(":status"), "400");
    EXPECT_THAT(client.stream(id).data, HasSubstr(reason));
  }
}

TEST_F(HostileRequestsTest, ServesJsonStreamOfManySmallMessages) {
  Serve();
  RawClient client = Connect();
  const int32_t id = client.StartJson(Method::kLeaseKeepAlive, Repeat("{}", 1'000));
  EXPECT_EQ(client.AwaitStatus(id), "OK");
  EXPECT_EQ(std::ranges::count(client.stream(id).data, '\n'), 1'000);
}

TEST_F(HostileRequestsTest, WatchWithUnknownEncodingDoesNotBlockShutdown) {
  Serve();
  RawClient client = Connect();
  const int32_t id = client.Start(Method::kWatch, "", /*end=*/false, {{"grpc-encoding", "lz4"}});
  EXPECT_THAT(client.AwaitStatus(id), StartsWith("12 "));
  server_->Shutdown(absl::ZeroDuration());  // Waits for every call to finish.
}

}  // namespace
}  // namespace synod::api
