#include "tests/clients/support/interop_service.h"

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/time/time.h"
#include "tests/clients/interop.pb.h"

namespace synod::clients {
namespace {

using ::grpc::testing::EchoStatus;
using ::grpc::testing::Empty;
using ::grpc::testing::ResponseParameters;
using ::grpc::testing::SimpleRequest;
using ::grpc::testing::SimpleResponse;
using ::grpc::testing::StreamingInputCallRequest;
using ::grpc::testing::StreamingInputCallResponse;
using ::grpc::testing::StreamingOutputCallRequest;
using ::grpc::testing::StreamingOutputCallResponse;

constexpr char kEchoInitialKey[] = "x-grpc-test-echo-initial";
constexpr char kEchoTrailingKey[] = "x-grpc-test-echo-trailing-bin";

// Base class of all calls. Parses requests and echoes the client's metadata.
template <class Request>
class TestCall : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 protected:
  virtual void OnRequest(const Request& request) = 0;
  virtual void OnLastRequest() = 0;

  bool has_ended() const { return ended_; }
  void End(const absl::Status& status, std::string message = {}) {
    HeaderList trailers;
    const absl::string_view echo_value = Metadata(kEchoTrailingKey);
    if (echo_value.data() != nullptr) trailers.Add(kEchoTrailingKey, echo_value);
    ended_ = true;
    Finish(status, std::move(trailers), std::move(message));
  }
  void End(const EchoStatus& status) {
    End(absl::Status(static_cast<absl::StatusCode>(status.code()), status.message()));
  }

 private:
  void OnStart() final {
    const absl::string_view echo_value = Metadata(kEchoInitialKey);
    if (echo_value.data() == nullptr) return;
    HeaderList headers;
    headers.Add(kEchoInitialKey, echo_value);
    SendHeaders(headers);
  }
  void OnMessage(absl::string_view bytes) final {
    Request request;
    if (ended_) return;
    if (!request.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
      return End(absl::InternalError("the request cannot be parsed"));
    }
    OnRequest(request);
  }
  void OnHalfClose() final {
    if (!ended_) OnLastRequest();
  }
  void OnCancel() override { End(absl::CancelledError()); }

  bool ended_ = false;
};

class EmptyCall final : public TestCall<Empty> {
 public:
  using TestCall::TestCall;

 private:
  void OnRequest(const Empty&) override {}
  void OnLastRequest() override { End(absl::OkStatus(), GrpcFrame(Empty())); }
};

class UnaryCall final : public TestCall<SimpleRequest> {
 public:
  using TestCall::TestCall;

 private:
  void OnRequest(const SimpleRequest& request) override { request_ = request; }
  void OnLastRequest() override {
    if (request_.response_status().code() != 0) return End(request_.response_status());
    SimpleResponse response;
    response.mutable_payload()->set_body(std::string(request_.response_size(), '\0'));
    End(absl::OkStatus(), GrpcFrame(response));
  }

  SimpleRequest request_;
};

class InputCall final : public TestCall<StreamingInputCallRequest> {
 public:
  using TestCall::TestCall;

 private:
  void OnRequest(const StreamingInputCallRequest& request) override {
    total_payload_bytes_ += request.payload().body().size();
  }
  void OnLastRequest() override {
    // In the case cancel_after_begin, gRPC-Go half-closes the call while another goroutine cancels
    // it. The client would report success if a response overtook that goroutine.
    if (total_payload_bytes_ == 0) return;
    StreamingInputCallResponse response;
    response.set_aggregated_payload_size(static_cast<int32_t>(total_payload_bytes_));
    End(absl::OkStatus(), GrpcFrame(response));
  }

  size_t total_payload_bytes_ = 0;
};

// Implements both StreamingOutputCall and FullDuplexCall.
class OutputCall final : public TestCall<StreamingOutputCallRequest> {
 public:
  explicit OutputCall(const GrpcCallArgs& args) : TestCall(args), loop_(args.connection->loop()) {}
  ~OutputCall() override {
    if (timer_) loop_.CancelTimer(*timer_);
  }

 private:
  void OnRequest(const StreamingOutputCallRequest& request) override {
    if (request.response_status().code() != 0) return End(request.response_status());
    for (const ResponseParameters& response : request.response_parameters()) {
      responses_.push_back(response);
    }
    if (!timer_) SendNextResponse();
  }
  void OnLastRequest() override {
    half_closed_ = true;
    if (!timer_) SendNextResponse();
  }

  void SendNextResponse() {
    if (!responses_.empty()) {
      const absl::Duration interval = absl::Microseconds(responses_.front().interval_us());
      timer_ = loop_.AddTimer(interval, [this] {
        timer_.reset();
        if (has_ended()) return;
        StreamingOutputCallResponse response;
        response.mutable_payload()->set_body(std::string(responses_.front().size(), '\0'));
        responses_.pop_front();
        Send(GrpcFrame(response));
        SendNextResponse();
      });
    } else if (half_closed_) {
      End(absl::OkStatus());
    }
  }

  EventLoop& loop_;
  std::deque<ResponseParameters> responses_;
  std::optional<EventLoop::TimerId> timer_;
  bool half_closed_ = false;
};

template <class Call>
void RegisterMethod(const std::string& method, GrpcMethods& methods) {
  methods["/grpc.testing.TestService/" + method] = [](const GrpcCallArgs& args) {
    return std::make_unique<Call>(args);
  };
}

}  // namespace

GrpcMethods InteropMethods() {
  GrpcMethods methods;
  RegisterMethod<EmptyCall>("EmptyCall", methods);
  RegisterMethod<UnaryCall>("UnaryCall", methods);
  RegisterMethod<InputCall>("StreamingInputCall", methods);
  RegisterMethod<OutputCall>("StreamingOutputCall", methods);
  RegisterMethod<OutputCall>("FullDuplexCall", methods);
  return methods;
}

}  // namespace synod::clients
