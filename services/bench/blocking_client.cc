#include "services/bench/blocking_client.h"

#include <google/protobuf/message_lite.h>

#include <optional>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/grpc/message_reader.h"

namespace synod::bench {
namespace {

// Collects the response, and stops the event loop when the call ends.
class BlockingCall final : public DedicatedCall {
 public:
  BlockingCall(EventLoop* loop, const Endpoint& endpoint, TlsContext* tls)
      : DedicatedCall(loop, endpoint, tls), loop_(loop) {}

  HeaderList headers;
  std::string request;
  std::string response;
  std::optional<std::string> error;  // Set when the call ends. Empty on success.

 private:
  void OnConnected() override { Start(headers, request); }
  void OnResponseData(absl::string_view bytes) override { absl::StrAppend(&response, bytes); }
  void OnDone(size_t, const std::string& call_error) override {
    error = call_error;
    loop_->Stop();
  }

  EventLoop* const loop_;
};

}  // namespace

absl::Status BlockingClient::Call(absl::string_view path,
                                  const google::protobuf::MessageLite& request,
                                  google::protobuf::MessageLite* response) const {
  const SystemClock clock;
  EventLoop loop(&clock);
  BlockingCall call(&loop, endpoint_, tls_);
  call.headers = RequestHeaders(endpoint_.name, path, timeout_);
  call.request = GrpcFrame(request);
  call.connection()->Connect();
  loop.AddTimer(timeout_, [&loop] { loop.Stop(); });
  loop.Run();

  const std::string& connection_error = call.connection()->last_error();
  std::string error =
      call.error.value_or(connection_error.empty() ? "timed out" : connection_error);
  if (error.empty() && !ParseResponse(call.response, response)) error = "malformed response";
  if (error.empty()) return absl::OkStatus();
  return absl::UnavailableError(absl::StrCat(path, " failed at ", endpoint_.name, ": ", error));
}

bool ParseResponse(absl::string_view body, google::protobuf::MessageLite* response) {
  if (body.size() < kGrpcPrefixBytes) return false;
  body.remove_prefix(kGrpcPrefixBytes);
  return response->ParseFromArray(body.data(), static_cast<int>(body.size()));
}

}  // namespace synod::bench
