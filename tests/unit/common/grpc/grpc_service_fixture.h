// Test fixture that runs an in-process gRPC server with a few simple methods.
#ifndef SYNOD_TESTS_UNIT_COMMON_GRPC_GRPC_SERVICE_FIXTURE_H_
#define SYNOD_TESTS_UNIT_COMMON_GRPC_GRPC_SERVICE_FIXTURE_H_

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <thread>
#include <utility>

#include "absl/strings/cord.h"
#include "absl/strings/str_cat.h"
#include "common/grpc/service.h"
#include "common/http/server/server.h"
#include "tests/support/event_count.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/support/stepped_clock.h"

namespace synod {

// Returns `message` preceded by the 5-byte gRPC message prefix (compressed flag and length).
inline std::string Frame(absl::string_view message, char compressed_flag = 0) {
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

// Waits for the whole request, then fails with a status that carries error details.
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

// Never responds. On cancellation, it increments a counter and calls Finish() from another thread.
class HangingCall final : public GrpcCall {
 public:
  HangingCall(const GrpcCallArgs& args, testing::EventCount* cancel_count)
      : GrpcCall(args), cancel_count_(cancel_count) {}
  ~HangingCall() override { finish_thread_.join(); }

 private:
  void OnMessage(absl::string_view) override {}
  void OnHalfClose() override {}
  void OnCancel() override {
    cancel_count_->Add();
    finish_thread_ = std::thread([this] { Finish(absl::CancelledError()); });
  }

  testing::EventCount* const cancel_count_;
  std::thread finish_thread_;
};

// Responds with a 64 MiB message.
class LargeResponseCall final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  void OnMessage(absl::string_view) override {}
  bool IsWrite() const override { return !Metadata("write").empty(); }
  void OnHalfClose() override { Finish(absl::OkStatus(), {}, Frame(std::string(64 << 20, 'x'))); }
  void OnCancel() override { Finish(absl::CancelledError()); }
};

// Sends a large message that is charged to `budget`, and does not finish.
class ChunkCall final : public GrpcCall {
 public:
  ChunkCall(const GrpcCallArgs& args, const MemoryBudget* budget)
      : GrpcCall(args), budget_(budget) {}

 private:
  bool AwaitsWholeRequest() const override { return true; }
  void OnMessage(absl::string_view) override {}
  void OnHalfClose() override { Send(Frame(std::string(500'000, 'x'))); }
  const MemoryBudget* UnreadMessagesBudget() const override { return budget_; }
  void OnCancel() override { Finish(absl::CancelledError()); }

  const MemoryBudget* const budget_;
};

class GrpcServiceTest : public ::testing::Test {
 protected:
  GrpcServiceTest() {
    limits_.request_budget = &memory_budget_;
    limits_.response_budget = &memory_budget_;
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
    methods_["/test/Chunk"] = [this](const GrpcCallArgs& args) {
      return std::make_unique<ChunkCall>(args, &memory_budget_);
    };
    methods_["/test/Fail"] = [](const GrpcCallArgs& args) {
      return std::make_unique<FailWithDetailsCall>(args);
    };
    methods_["/test/Hang"] = [this](const GrpcCallArgs& args) {
      return std::make_unique<HangingCall>(args, &cancel_count_);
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

  // Sends `body` to the method at `path`. Returns the numeric gRPC status code and the status
  // message, separated by a space. A successful call returns "0 ".
  std::string CallAndGetStatus(const std::string& path, const std::string& body,
                               test::Headers extra_headers = {}) {
    const auto client = test::RawPeer::Connect(port());
    const test::RawStream& response =
        client->stream(client->Request(RequestHeaders(path, extra_headers), body));
    EXPECT_TRUE(test::RunUntil({client.get()}, [&] { return response.ended || response.closed; }));
    return StatusOf(response);
  }

  static std::string StatusOf(const test::RawStream& response) {
    const bool is_trailers_only = !response.Header("grpc-status").empty();
    const auto trailer = [&](const char* name) {
      return is_trailers_only ? response.Header(name) : response.Trailer(name);
    };
    return absl::StrCat(trailer("grpc-status"), " ", trailer("grpc-message"));
  }

  testing::SteppedClock clock_;
  MemoryBudget memory_budget_{1 << 20};
  GrpcServerLimits limits_{.max_message_bytes = 4 << 20};
  testing::EventCount cancel_count_;
  GrpcMethods methods_;
  std::unique_ptr<HttpServer> server_;
};

}  // namespace synod

#endif  // SYNOD_TESTS_UNIT_COMMON_GRPC_GRPC_SERVICE_FIXTURE_H_
