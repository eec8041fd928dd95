// Tests for requests that no gRPC library would send. The tests send them with a raw HTTP/2 client.
#include <gtest/gtest.h>

#include <string>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

class RawRequestsTest : public ::testing::Test {
 protected:
  // Sends a Range request and returns its status as "CODE text". The text is left percent-encoded.
  std::string Range(const std::string& body, const test::Headers& extra_headers = {}) {
    const auto client = test::RawPeer::Connect(harness.server->ports().at(0));
    test::Headers headers = {{":method", "POST"},
                             {":scheme", "http"},
                             {":path", "/etcdserverpb.KV/Range"},
                             {":authority", "localhost"},
                             {"content-type", "application/grpc"},
                             {"te", "trailers"}};
    headers.insert(headers.end(), extra_headers.begin(), extra_headers.end());
    const int32_t id = client->Request(headers, body);
    const test::RawStream& response = client->stream(id);
    EXPECT_TRUE(test::RunUntil({client.get()}, [&] { return response.ended || response.closed; }));
    const bool trailers_only = !response.Header("grpc-status").empty();
    const auto trailer = [&](const char* name) {
      return trailers_only ? response.Header(name) : response.Trailer(name);
    };
    return absl::StrCat(trailer("grpc-status"), " ", trailer("grpc-message"));
  }

  static std::string Frame(const std::string& message) {  // Adds the gRPC length prefix.
    return std::string("\0\0\0\0", 4) + static_cast<char>(message.size()) + message;
  }

  NodeWithServer harness;
};

// Returns an encoded RangeRequest for the key "a".
const std::string& EncodedRangeRequest() {
  static const auto& request = *new std::string(
      "\x0a\x01"
      "a");
  return request;
}

TEST_F(RawRequestsTest, MalformedRequestIsInvalidArgument) {
  EXPECT_EQ(Range(Frame(EncodedRangeRequest())), "0 ");
  const std::string parse_error = "3 synod: the request cannot be parsed";
  EXPECT_EQ(Range(Frame("\xff\xff\xff")), parse_error);
  EXPECT_EQ(Range(""), parse_error) << "no message";
  EXPECT_EQ(Range(Frame(EncodedRangeRequest()) + Frame(EncodedRangeRequest())), parse_error)
      << "two messages";
}

TEST_F(RawRequestsTest, RefusesStreamAddressedToAnotherCluster) {
  const std::string own_uuid = harness.node.Status().cluster_uuid.ToString();
  EXPECT_EQ(Range(Frame(EncodedRangeRequest()), {{"synod-cluster", own_uuid}}), "0 ");
  const auto client = test::RawPeer::Connect(harness.server->ports().at(0));
  for (const char* path : {"/etcdserverpb.KV/Put", "/v3/kv/put"}) {
    const int32_t id = client->Request({{":method", "POST"},
                                        {":scheme", "http"},
                                        {":path", path},
                                        {":authority", "localhost"},
                                        {"content-type", "application/grpc"},
                                        {"synod-cluster", ClusterUuid(0xbad, 1).ToString()}},
                                       Frame(EncodedRangeRequest()));
    ASSERT_TRUE(test::RunUntil({client.get()}, [&] { return client->stream(id).closed; }));
    EXPECT_EQ(client->stream(id).reset_code, uint32_t{NGHTTP2_REFUSED_STREAM}) << path;
  }
}

TEST_F(RawRequestsTest, ClientApiVersionMustBeUtf8) {
  EXPECT_EQ(Range(Frame(EncodedRangeRequest()), {{"client-api-version", "3.6.\xc3\xa4"}}), "0 ");
  EXPECT_EQ(Range(Frame(EncodedRangeRequest()), {{"client-api-version", "3.6.\xff"}}),
            "3 etcdserver: invalid client api version");
}

}  // namespace
}  // namespace synod::api
