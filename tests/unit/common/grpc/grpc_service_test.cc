// Tests that the server in common/grpc implements the gRPC protocol correctly. Some tests use the
// official gRPC client library, and others send raw HTTP/2 frames. A status is compared as the
// string "<gRPC code> <message>", so "0 " means OK.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <zlib.h>

#include <string>
#include <thread>
#include <utility>

#include "absl/strings/str_cat.h"
#include "tests/support/http2/grpc_echo.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/unit/common/grpc/grpc_service_fixture.h"

namespace synod {
namespace {

using test::EchoClient;
using test::RawPeer;
using test::RunUntil;
using ::testing::HasSubstr;

TEST_F(GrpcServiceTest, WorksWithOfficialGrpcClient) {
  EchoClient client(port());
  for (const std::string& message : {std::string(), std::string("x"), std::string(900'000, 'y')}) {
    std::string response;
    const grpc::Status status = client.Unary("/test/Unary", message, &response);
    ASSERT_TRUE(status.ok()) << status.error_message();
    EXPECT_EQ(response, message);
  }
  EchoClient::Chat chat(&client, "/test/Chat");
  for (const char* message : {"one", "two", "three"}) {
    ASSERT_TRUE(chat.Write(message));
    std::string response;
    ASSERT_TRUE(chat.Read(&response));
    EXPECT_EQ(response, message);
  }
  ASSERT_TRUE(chat.WritesDone());
  std::string extra_response;
  EXPECT_FALSE(chat.Read(&extra_response));
  EXPECT_TRUE(chat.Finish().ok());
}

TEST_F(GrpcServiceTest, DecompressesRequests) {
  EchoClient client(port());
  const std::string message(500'000, 'z');
  for (const auto algorithm : {GRPC_COMPRESS_GZIP, GRPC_COMPRESS_DEFLATE}) {
    grpc::ClientContext context;
    context.set_compression_algorithm(algorithm);
    std::string response;
    const grpc::Status status = client.Unary("/test/Unary", message, &response, &context);
    ASSERT_TRUE(status.ok()) << status.error_message();
    EXPECT_EQ(response, message);
  }
  const test::Headers gzip_headers = {{"grpc-encoding", "gzip"}};
  EXPECT_EQ(CallAndGetStatus("/test/Unary", Frame("no gzip", 1), gzip_headers),
            "3 synod: failed to decompress the request");
  EXPECT_THAT(CallAndGetStatus("/test/Unary", Frame("x", 1)),
              HasSubstr("3 synod: invalid compressed flag"));
  EXPECT_THAT(CallAndGetStatus("/test/Unary", Frame("x", 1), {{"grpc-encoding", "snappy"}}),
              HasSubstr("12 unsupported grpc-encoding 'snappy'"));
  // The message size limit applies after decompression. 8 MiB of zeros compress to a few kilobytes.
  std::string compressed(64 << 10, '\0');
  const std::string zeros(8 << 20, '\0');
  uLongf size = compressed.size();
  ASSERT_EQ(compress(reinterpret_cast<Bytef*>(compressed.data()), &size,
                     reinterpret_cast<const Bytef*>(zeros.data()), zeros.size()),
            Z_OK);
  compressed.resize(size);
  EXPECT_THAT(CallAndGetStatus("/test/Unary", Frame(compressed, 1), {{"grpc-encoding", "deflate"}}),
              HasSubstr("8 grpc: received message larger than max"));
}

TEST_F(GrpcServiceTest, ReassemblesFragmentedMessages) {
  const auto client = RawPeer::Connect(port());
  const std::string body = absl::StrCat(Frame("first"), Frame(""), Frame("third"));
  const int32_t id = client->Request(RequestHeaders("/test/Chat"), "", /*end=*/false);
  for (size_t i = 0; i < body.size(); ++i) {
    client->Send(id, body.substr(i, 1), i + 1 == body.size());
    client->Step(0);
  }
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).ended; }));
  EXPECT_EQ(client->stream(id).data, body);
  EXPECT_EQ(StatusOf(client->stream(id)), "0 ");
}

TEST_F(GrpcServiceTest, SendsInitialMetadataBeforeRequestEnds) {
  const auto client = RawPeer::Connect(port());
  const int32_t id = client->Request(RequestHeaders("/test/Greet"), Frame("x"), /*end=*/false);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).has_headers; }));
  EXPECT_EQ(client->stream(id).Header("greeting"), "hello");
  EXPECT_FALSE(client->stream(id).ended);
  client->Send(id, "", /*end=*/true);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).ended; }));
  EXPECT_EQ(client->stream(id).Trailer("grpc-status"), "5");
  EXPECT_EQ(client->stream(id).Trailer("grpc-message"), "nothing");
}

TEST_F(GrpcServiceTest, RejectsInvalidRequestsWithReason) {
  EXPECT_EQ(CallAndGetStatus("/test/Nothing", Frame("x")),
            "12 synod: /test/Nothing is not implemented");
  EXPECT_EQ(CallAndGetStatus("/test/Unary", "\x7f\xff"),
            "3 synod: the request cannot be parsed: truncated message");
  EXPECT_EQ(CallAndGetStatus("/test/Unary", std::string("\0\x7f\xff\xff\xff", 5)),
            "8 grpc: received message larger than max (2147483647 vs. 4194304)");
  EXPECT_THAT(CallAndGetStatus("/test/Unary", Frame("x"), {{"metadata", std::string(20'000, 'm')}}),
              HasSubstr("8 request headers are too large"));

  const auto client = RawPeer::Connect(port());
  for (const auto& [path, status] : {std::pair("/test/Unary", "415"), {"/v2/keys/a", "404"}}) {
    const test::RawStream& response = client->stream(client->Request(
        {{":method", "POST"}, {":scheme", "http"}, {":path", path}, {":authority", "localhost"}}));
    ASSERT_TRUE(RunUntil({client.get()}, [&] { return response.ended; }));
    EXPECT_EQ(response.Header(":status"), status);
    EXPECT_THAT(response.data, HasSubstr("serves gRPC"));
  }
}

TEST_F(GrpcServiceTest, SendsStatusDetails) {
  std::string response;
  const grpc::Status status = EchoClient(port()).Unary("/test/Fail", "x", &response);
  EXPECT_EQ(status.error_code(), grpc::StatusCode::NOT_FOUND);
  // A serialized google.rpc.Status with one detail, the code, and the message.
  EXPECT_EQ(status.error_details(), "\x1a\x0a\x0a\x05t/Why\x12\x01\xff\x08\x05\x12\x02no");
}

// The raw client has no deadline timer, so the server must enforce the deadline. A streaming call
// (/test/Chat) ends exactly at its deadline. If the handler needs the whole request before it
// starts (/test/Fail), the server checks the deadline only periodically.
TEST_F(GrpcServiceTest, EndsCallAtDeadline) {
  const auto client = RawPeer::Connect(port());
  for (const auto& [path, detection_delay_seconds] :
       {std::pair("/test/Chat", 2), {"/test/Fail", 11}}) {
    const test::RawStream& call = client->stream(
        client->Request(RequestHeaders(path, {{"grpc-timeout", "2S"}}), "", /*end=*/false));
    ASSERT_TRUE(test::SyncWithServer(*client));
    clock_.Advance(absl::Seconds(detection_delay_seconds));
    ASSERT_TRUE(test::SyncWithServer(*client));
    EXPECT_EQ(StatusOf(call), "4 context deadline exceeded") << path;
  }
}

// Version 3.5.0 of etcd's Go client sends an :authority of the form "#initially=[...]".
TEST_F(GrpcServiceTest, AcceptsAnyAuthority) {
  for (const char* authority : {"#initially=[127.0.0.1:2379]", "a b", "x/y", ""}) {
    const auto client = RawPeer::Connect(port());
    test::Headers headers = RequestHeaders("/test/Unary");
    headers[3].second = authority;
    const test::RawStream& response = client->stream(client->Request(headers, Frame("x")));
    ASSERT_TRUE(RunUntil({client.get()}, [&] { return response.ended || response.closed; }));
    EXPECT_EQ(StatusOf(response), "0 ") << authority;
  }
}

TEST_F(GrpcServiceTest, PropagatesCancellationToHandler) {
  const auto client = RawPeer::Connect(port());
  const int32_t id = client->Request(RequestHeaders("/test/Hang"), Frame("x"));
  ASSERT_TRUE(test::SyncWithServer(*client));
  client->Reset(id, NGHTTP2_CANCEL);
  client->Step(0);
  EXPECT_TRUE(cancel_count_.Await(1));
  EXPECT_EQ(CallAndGetStatus("/test/Unary", Frame("x")), "0 ");
}

TEST_F(GrpcServiceTest, ShutdownFailsPendingCalls) {
  const auto client = RawPeer::Connect(port());
  const int32_t id = client->Request(RequestHeaders("/test/Hang"), Frame("x"));
  ASSERT_TRUE(test::SyncWithServer(*client));
  std::thread drain_thread([this] { server_->Drain(absl::Milliseconds(50)); });
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).ended; }));
  EXPECT_EQ(StatusOf(client->stream(id)), "14 shut down");
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  drain_thread.join();
  EXPECT_EQ(cancel_count_.value(), 1u);
}

}  // namespace
}  // namespace synod
