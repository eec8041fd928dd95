#include "services/tools/bench/client.h"

#include <optional>

#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "common/net/transport.h"
#include "common/net/url.h"

namespace synod::bench {
namespace {

constexpr absl::Duration kReconnectDelay = absl::Milliseconds(50);

// These HTTP/2 flow-control windows are large enough that the client never delays a response. A
// delay would skew the measurement.
constexpr uint32_t kStreamWindowBytes = 16 << 20;
constexpr uint32_t kConnectionWindowBytes = 256 << 20;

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

ClientConnection::ClientConnection(EventLoop* loop, const Endpoint& endpoint, TlsContext* tls,
                                   Observer* observer)
    : loop_(loop), endpoint_(endpoint), tls_(tls), observer_(observer) {}

void ClientConnection::Connect() {
  absl::StatusOr<int> fd = StartConnect(endpoint_.address);
  if (!fd.ok()) {
    last_error_ = std::string(fd.status().message());
    return ScheduleReconnect();
  }
  SessionOptions options;
  options.stream_window = kStreamWindowBytes;
  options.connection_window = kConnectionWindowBytes;
  TlsSession tls =
      tls_ == nullptr ? nullptr : tls_->Connect(*fd, ParseHostPort(endpoint_.name)->host);
  session_ = std::make_unique<Http2Session>(loop_, std::make_unique<Transport>(*fd, std::move(tls)),
                                            options, this);
  session_->Start();
}

void ClientConnection::ScheduleReconnect() {
  loop_->AddTimer(kReconnectDelay, [this] { Connect(); });
}

void ClientConnection::OnFrame(const nghttp2_frame& frame, bool sent) {
  if (sent) return;
  if (frame.hd.type == NGHTTP2_SETTINGS && (frame.hd.flags & NGHTTP2_FLAG_ACK) == 0 && !ready_) {
    ready_ = true;
    observer_->OnReady(this);
  } else if (frame.hd.type == NGHTTP2_GOAWAY) {
    ready_ = false;
    loop_->ScheduleFlush(this);
  }
}

void ClientConnection::OnStreamClosed() {
  --open_stream_count_;
  if (!ready_) loop_->ScheduleFlush(this);
}

// After a GOAWAY, closes the session as soon as the last call has ended. This must happen outside
// the session's callbacks.
void ClientConnection::OnFlush() {
  if (!ready_ && open_stream_count_ == 0 && session_ != nullptr) session_->Close("received GOAWAY");
}

void ClientConnection::OnSessionClosed(absl::string_view reason) {
  ready_ = false;
  open_stream_count_ = 0;
  last_error_ = std::string(reason);
  loop_->DeleteLater(std::move(session_));
  ScheduleReconnect();
}

void ClientCall::Start(const HeaderList& headers, std::string frame) {
  Submit(headers, std::move(frame), /*end_stream=*/true);
}

void ClientCall::StartStream(const HeaderList& headers, std::string frame) {
  Submit(headers, std::move(frame), /*end_stream=*/false);
}

void ClientCall::Submit(const HeaderList& headers, std::string frame, bool end_stream) {
  response_bytes_ = 0;
  request_started_ = false;
  has_status_ = false;
  error_.clear();
  body = OutgoingBody();
  body.Append(std::move(frame));
  if (end_stream) body.End(HeaderList());
  if (connection_->session_->SubmitRequest(headers, this)) {
    ++connection_->open_stream_count_;
  } else {
    connection_->ready_ = false;
    connection_->loop_->ScheduleFlush(connection_);
    OnUnprocessed();
  }
}

void ClientCall::Cancel(absl::string_view error) {
  error_ = std::string(error);
  if (connection_->session_ != nullptr) connection_->session_->Reset(this, NGHTTP2_CANCEL);
}

void ClientCall::OnHeaders(HeaderList&& headers, bool end_stream) {
  const absl::string_view status = headers.Get(":status");
  if (status != "200") error_ = absl::StrCat("HTTP status ", status);
  if (end_stream) ReadStatus(headers);
}

void ClientCall::OnData(absl::string_view bytes) {
  response_bytes_ += bytes.size();
  connection_->session_->Release(this, bytes.size());
  OnResponseData(bytes);
}

void ClientCall::ReadStatus(const HeaderList& trailers) {
  const absl::string_view status = trailers.Get("grpc-status");
  has_status_ = !status.empty();
  if (has_status_ && status != "0") {
    error_ = absl::StrCat(status, " ", trailers.Get("grpc-message"));
  }
}

void ClientCall::OnClose(const StreamEnd& end) {
  const bool is_retriable = !connection_->is_ready() && (end.unprocessed || !request_started_);
  if (is_retriable && !has_status_ && error_.empty()) return OnUnprocessed();
  if (!has_status_ && error_.empty()) {
    error_ = end.connection_lost ? absl::StrCat("connection lost: ", end.reason)
                                 : absl::StrCat("stream closed without a status, code ", end.code);
  }
  OnDone(response_bytes_, error_);
}

HeaderList RequestHeaders(absl::string_view authority, absl::string_view path,
                          absl::Duration timeout) {
  HeaderList headers;
  headers.Add(":method", "POST");
  headers.Add(":scheme", "http");
  headers.Add(":path", path);
  headers.Add(":authority", authority);
  headers.Add("te", "trailers");
  headers.Add("content-type", "application/grpc");
  if (timeout != absl::InfiniteDuration()) headers.Add("grpc-timeout", FormatGrpcTimeout(timeout));
  return headers;
}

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
