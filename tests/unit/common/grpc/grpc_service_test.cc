// Tests the gRPC server in common/grpc with the gRPC library's client and with raw HTTP/2. The
// tests are in one file because they share the server and its handlers.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <zlib.h>

#include <memory>
#include <string>
#include <thread>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/grpc/service.h"
#include "common/http/server/server.h"
#include "tests/support/event_count.h"
#include "tests/support/http2/grpc_echo.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/support/stepped_clock.h"

namespace synod {
namespace {

using test::EchoClient;
using test::RawPeer;
using test::RunUntil;
using ::testing::HasSubstr;

std::string Frame(absl::string_view message, char compressed_flag = 0) {
  std::string framed(5, compressed_flag);
  for (size_t i = 1; i < 5; ++i) framed[i] = static_cast<char>(message.size() >> (32 - 8 * i));
  return absl::StrCat(framed, message);
}

// Echoes the last request message when the client half-closes.
class UnaryCall final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  void OnMessage(absl::string_view bytes) override { message_ = std::string(bytes); }
  void OnHalfClose() override { Finish(absl::OkStatus(), {}, Frame(message_)); }
  void OnCancel() override { Finish(absl::CancelledError()); }

  std::string message_;
};

// Echoes each message immediately.
class ChatCall final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  void OnMessage(absl::string_view bytes) override { Send(Frame(bytes)); }
  void OnHalfClose() override { Finish(absl::OkStatus()); }
  void OnCancel() override { Finish(absl::CancelledError()); }
};

// Sends initial metadata before receiving any message, then fails when the client half-closes.
class GreetCall final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  void OnStart() override {
    HeaderList metadata;
    metadata.Add("greeting", "hello");
    SendHeaders(metadata);
  }
  void OnMessage(absl::string_view) override {}
  void OnHalfClose() override { Finish(absl::NotFoundError("nothing")); }
  void OnCancel() override { Finish(absl::CancelledError()); }
};

// Fails with status details after receiving the whole request.
class FailWithDetailsCall final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  bool AwaitsWholeRequest() const override { return true; }
  void OnMessage(absl::string_view) override {}
  void OnHalfClose() override {
    absl::Status status = absl::NotFoundError("no");
    status.SetPayload("t/Why", absl::Cord("\xff"));
    Finish(status);
  }
  void OnCancel() override { Finish(absl::CancelledError()); }
};

// Never responds. On cancellation, finishes the call from another thread.
class HangingCall final : public GrpcCall {
 public:
  HangingCall(const GrpcCallArgs& args, testing::EventCount* cancelled)
      : GrpcCall(args), cancelled_(cancelled) {}
  ~HangingCall() override { finisher_.join(); }

 private:
  void OnMessage(absl::string_view) override {}
  void OnHalfClose() override {}
  void OnCancel() override {
    cancelled_->Add();
    finisher_ = std::thread([this] { Finish(absl::CancelledError()); });
  }

  testing::EventCount* const cancelled_;
  std::thread finisher_;
};

// Responds with a 64 MiB message.
class LargeResponseCall final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  void OnMessage(absl::string_view) override {}
  void OnHalfClose() override { Finish(absl::OkStatus(), {}, Frame(std::string(64 << 20, 'x'))); }
  void OnCancel() override { Finish(absl::CancelledError()); }
};

class GrpcServiceTest : public ::testing::Test {
 protected:
  GrpcServiceTest() {
    limits_.request_budget = &memory_;
    limits_.response_budget = &memory_;
    limits_.shutdown_error = absl::UnavailableError("shut down");
    methods_["/test/Unary"] = [](const GrpcCallArgs& args) {
      return std::make_unique<UnaryCall>(args);
    };
    methods_["/test/Chat"] = [](const GrpcCallArgs& args) {
      return std::make_unique<ChatCall>(args);
    };
    methods_["/test/Greet"] = [](const GrpcCallArgs& args) {
      return std::make_unique<GreetCall>(args);
    };
    methods_["/test/Large"] = [](const GrpcCallArgs& args) {
      return std::make_unique<LargeResponseCall>(args);
    };
    methods_["/test/Fail"] = [](const GrpcCallArgs& args) {
      return std::make_unique<FailWithDetailsCall>(args);
    };
    methods_["/test/Hang"] = [this](const GrpcCallArgs& args) {
      return std::make_unique<HangingCall>(args, &cancelled_);
    };
    auto server = HttpServer::Start(
        {.program = "test", .listen = {"127.0.0.1:0"}}, &clock_,
        [this](EventLoop*) { return std::make_unique<GrpcService>(&methods_, &limits_); });
    EXPECT_TRUE(server.ok()) << server.status();
    server_ = *std::move(server);
  }

  uint16_t port() const { return server_->ports().front(); }

  static test::Headers RequestHeaders(const std::string& path, test::Headers extra_headers = {}) {
    test::Headers headers = {{":method", "POST"}, {":scheme", "http"},
                             {":path", path},     {":authority", "localhost"},
                             {"te", "trailers"},  {"content-type", "application/grpc"}};
    headers.insert(headers.end(), extra_headers.begin(), extra_headers.end());
    return headers;
  }

  // Makes a call with `body` and returns its status as "CODE message".
  std::string CallStatus(const std::string& path, const std::string& body,
                         test::Headers extra_headers = {}) {
    const auto client = RawPeer::Connect(port());
    const test::RawStream& response =
        client->stream(client->Request(RequestHeaders(path, extra_headers), body));
    EXPECT_TRUE(RunUntil({client.get()}, [&] { return response.ended || response.closed; }));
    return StatusOf(response);
  }

  static std::string StatusOf(const test::RawStream& response) {
    const bool trailers_only = !response.Header("grpc-status").empty();
    const auto trailer = [&](const char* name) {
      return trailers_only ? response.Header(name) : response.Trailer(name);
    };
    return absl::StrCat(trailer("grpc-status"), " ", trailer("grpc-message"));
  }

  testing::SteppedClock clock_;
  MemoryBudget memory_{1 << 20};
  GrpcServerLimits limits_{.max_message_bytes = 4 << 20};
  testing::EventCount cancelled_;
  GrpcMethods methods_;
  std::unique_ptr<HttpServer> server_;
};

TEST_F(GrpcServiceTest, ServesGrpcLibraryClient) {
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
  const test::Headers gzip = {{"grpc-encoding", "gzip"}};
  EXPECT_EQ(CallStatus("/test/Unary", Frame("no gzip", 1), gzip),
            "3 synod: failed to decompress the request");
  EXPECT_THAT(CallStatus("/test/Unary", Frame("x", 1)),
              HasSubstr("3 synod: invalid compressed flag"));
  EXPECT_THAT(CallStatus("/test/Unary", Frame("x", 1), {{"grpc-encoding", "snappy"}}),
              HasSubstr("12 unsupported grpc-encoding 'snappy'"));
  // 8 MiB of zeros compress to a few kilobytes.
  std::string compressed(64 << 10, '\0');
  const std::string zeros(8 << 20, '\0');
  uLongf size = compressed.size();
  ASSERT_EQ(compress(reinterpret_cast<Bytef*>(compressed.data()), &size,
                     reinterpret_cast<const Bytef*>(zeros.data()), zeros.size()),
            Z_OK);
  compressed.resize(size);
  EXPECT_THAT(CallStatus("/test/Unary", Frame(compressed, 1), {{"grpc-encoding", "deflate"}}),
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

TEST_F(GrpcServiceTest, SendsInitialMetadataEarly) {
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
  EXPECT_EQ(CallStatus("/test/Nothing", Frame("x")), "12 synod: /test/Nothing is not implemented");
  EXPECT_EQ(CallStatus("/test/Unary", "\x7f\xff"),
            "3 synod: the request cannot be parsed: truncated message");
  EXPECT_EQ(CallStatus("/test/Unary", std::string("\0\x7f\xff\xff\xff", 5)),
            "8 grpc: received message larger than max (2147483647 vs. 4194304)");
  EXPECT_THAT(CallStatus("/test/Unary", Frame("x"), {{"metadata", std::string(20'000, 'm')}}),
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

// The raw client has no deadline timer, so the server must enforce the deadline.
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

// Behind a balancer, a call whose request never arrives would tie up a stream on a connection
// shared by all clients.
TEST_F(GrpcServiceTest, TimesOutUnaryCallWithoutRequest) {
  const auto client = RawPeer::Connect(port());
  const test::RawStream& unary =
      client->stream(client->Request(RequestHeaders("/test/Fail"), "", false));
  const test::RawStream& stream =
      client->stream(client->Request(RequestHeaders("/test/Chat"), "", false));
  ASSERT_TRUE(test::SyncWithServer(*client));
  clock_.Advance(absl::Seconds(31));
  ASSERT_TRUE(test::SyncWithServer(*client));
  EXPECT_THAT(StatusOf(unary), HasSubstr("4 synod: request was not fully received"));
  EXPECT_FALSE(stream.ended);
}

// Version 3.5.0 of etcd's Go client sends the first of these values.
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

TEST_F(GrpcServiceTest, SharesAndReleasesRequestMemory) {
  const auto client = RawPeer::Connect(port());
  const std::string large_message = Frame(std::string(600'000, 'x'));
  const int32_t incomplete_id =
      client->Request(RequestHeaders("/test/Unary"),
                      large_message.substr(0, large_message.size() - 1), /*end=*/false);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->bytes_unsent(incomplete_id) == 0; }));
  ASSERT_TRUE(test::SyncWithServer(*client));
  EXPECT_EQ(CallStatus("/test/Unary", large_message), "8 too many requests");
  EXPECT_EQ(CallStatus("/test/Unary", Frame("small")), "0 ");
  client->Send(incomplete_id, "x", /*end=*/true);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(incomplete_id).ended; }));
  EXPECT_EQ(CallStatus("/test/Unary", large_message), "0 ");
}

TEST_F(GrpcServiceTest, ReleasesMemoryOfStalledClients) {
  const auto sender = RawPeer::Connect(port());
  const std::string large_message = Frame(std::string(600'000, 'x'));
  const int32_t incomplete_id =
      sender->Request(RequestHeaders("/test/Unary"), large_message.substr(0, 500'000), false);
  ASSERT_TRUE(RunUntil({sender.get()}, [&] { return sender->bytes_unsent(incomplete_id) == 0; }));
  const auto reader =
      RawPeer::Connect(port(), {.auto_window_update = false, .source_host_octet = 2});
  const int32_t unread_id =
      reader->Request(RequestHeaders("/test/Unary"), Frame(std::string(300'000, 'y')));
  ASSERT_TRUE(
      RunUntil({reader.get()}, [&] { return reader->stream(unread_id).data.size() > 60'000; }));
  ASSERT_TRUE(test::SyncWithServer(*sender) && test::SyncWithServer(*reader));
  for (int i = 0; i < 5; ++i) {
    clock_.Advance(absl::Seconds(11));
    ASSERT_TRUE(test::SyncWithServer(*sender) && test::SyncWithServer(*reader));
  }
  EXPECT_THAT(StatusOf(sender->stream(incomplete_id)),
              HasSubstr("4 synod: request was not fully received"));
  EXPECT_TRUE(reader->stream(unread_id).reset_code.has_value());
  EXPECT_TRUE(MemoryShare(&memory_, ClientId{}).Resize(1 << 20)) << "all memory is released";
}

TEST_F(GrpcServiceTest, ActiveStreamDoesNotTimeOut) {
  const auto client = RawPeer::Connect(port());
  const std::string message = Frame("message");
  const int32_t id =
      client->Request(RequestHeaders("/test/Unary"), message.substr(0, 3), /*end=*/false);
  for (int i = 0; i < 6; ++i) {
    ASSERT_TRUE(test::SyncWithServer(*client));
    clock_.Advance(absl::Seconds(11));
    client->Send(id, absl::StrCat(message.substr(3), message.substr(0, 3)), /*end=*/false);
  }
  client->Send(id, message.substr(3), /*end=*/true);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).ended; }));
  EXPECT_EQ(StatusOf(client->stream(id)), "0 ");
}

TEST_F(GrpcServiceTest, EvictsSlowClientsUnderMemoryPressure) {
  const auto sender = RawPeer::Connect(port());
  const std::string large_message = Frame(std::string(300'000, 'x'));
  const int32_t incomplete_id = sender->Request(RequestHeaders("/test/Unary"),
                                                large_message.substr(0, 20'000), /*end=*/false);
  const auto reader = RawPeer::Connect(port(), {.auto_window_update = false});
  const int32_t unread_id = reader->Request(RequestHeaders("/test/Unary"), large_message);
  ASSERT_TRUE(RunUntil({sender.get(), reader.get()}, [&] {
    return sender->bytes_unsent(incomplete_id) == 0 &&
           reader->stream(unread_id).data.size() > 60'000;
  }));
  const auto advance_clock = [&] {
    clock_.Advance(absl::Seconds(2));
    return test::SyncWithServer(*sender) && test::SyncWithServer(*reader);
  };
  ASSERT_TRUE(advance_clock() && advance_clock());
  EXPECT_FALSE(sender->stream(incomplete_id).ended || reader->stream(unread_id).reset_code)
      << "no memory pressure yet";
  EXPECT_FALSE(MemoryShare(&memory_, ClientId{}).Resize(2 << 20));
  ASSERT_TRUE(advance_clock() && advance_clock());
  EXPECT_EQ(StatusOf(sender->stream(incomplete_id)), "8 too many requests");
  EXPECT_TRUE(reader->stream(unread_id).reset_code.has_value());
}

TEST_F(GrpcServiceTest, UnreadResponseTimesOutRegardlessOfSize) {
  const auto reader = RawPeer::Connect(port(), {.auto_window_update = false});
  const int32_t id = reader->Request(RequestHeaders("/test/Large"), Frame(""));
  ASSERT_TRUE(RunUntil({reader.get()}, [&] { return reader->stream(id).data.size() > 60'000; }));
  EXPECT_FALSE(MemoryShare(&memory_, ClientId{}).Resize(2 << 20));
  clock_.Advance(absl::Seconds(6));
  ASSERT_TRUE(test::SyncWithServer(*reader));
  EXPECT_EQ(reader->stream(id).reset_code, NGHTTP2_ENHANCE_YOUR_CALM);
}

TEST_F(GrpcServiceTest, IgnoresEarlierMemoryPressure) {
  EXPECT_FALSE(MemoryShare(&memory_, ClientId{}).Resize(2 << 20));
  const auto client = RawPeer::Connect(port());
  const std::string large_message = Frame(std::string(300'000, 'x'));
  const int32_t id =
      client->Request(RequestHeaders("/test/Unary"), large_message.substr(0, 10'000), false);
  ASSERT_TRUE(test::SyncWithServer(*client));
  clock_.Advance(absl::Seconds(5));
  client->Send(id, large_message.substr(10'000, 200'000), /*end=*/false);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->bytes_unsent(id) == 0; }));
  clock_.Advance(absl::Seconds(5));
  ASSERT_TRUE(test::SyncWithServer(*client));
  client->Send(id, large_message.substr(210'000), /*end=*/true);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).ended; }));
  EXPECT_EQ(StatusOf(client->stream(id)), "0 ");
}

TEST_F(GrpcServiceTest, PropagatesCancellationToHandler) {
  const auto client = RawPeer::Connect(port());
  const int32_t id = client->Request(RequestHeaders("/test/Hang"), Frame("x"));
  ASSERT_TRUE(test::SyncWithServer(*client));
  client->Reset(id, NGHTTP2_CANCEL);
  client->Step(0);
  EXPECT_TRUE(cancelled_.Await(1));
  EXPECT_EQ(CallStatus("/test/Unary", Frame("x")), "0 ");
}

TEST_F(GrpcServiceTest, ShutdownFailsPendingCalls) {
  const auto client = RawPeer::Connect(port());
  const int32_t id = client->Request(RequestHeaders("/test/Hang"), Frame("x"));
  ASSERT_TRUE(test::SyncWithServer(*client));
  std::thread drain([this] { server_->Drain(absl::Milliseconds(50)); });
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).ended; }));
  EXPECT_EQ(StatusOf(client->stream(id)), "14 shut down");
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  drain.join();
  EXPECT_EQ(cancelled_.value(), 1u);
}

}  // namespace
}  // namespace synod
