#include "services/tools/bench/client.h"

#include "absl/strings/str_cat.h"
#include "common/grpc/client_channel.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "common/net/transport.h"
#include "common/net/url.h"

namespace synod::bench {
namespace {

constexpr absl::Duration kReconnectDelay = absl::Milliseconds(50);

// These HTTP/2 flow-control windows are large enough that the client never delays a response. A
// delay would skew the measurement. The timeouts of the calls also cover connecting.
constexpr ClientConnectionOptions kBenchConnectionOptions = {
    .session = {.stream_window = 16 << 20, .connection_window = 256 << 20},
    .connect_timeout = absl::InfiniteDuration()};

}  // namespace

PersistentConnection::PersistentConnection(EventLoop* loop, const Endpoint& endpoint,
                                           TlsContext* tls, Observer* observer)
    : loop_(loop), endpoint_(endpoint), tls_(tls), observer_(observer) {}

void PersistentConnection::Connect() {
  absl::StatusOr<int> fd = StartConnect(endpoint_.address);
  if (!fd.ok()) return ScheduleReconnect(fd.status().message());
  TlsSession tls =
      tls_ == nullptr ? nullptr : tls_->Connect(*fd, ParseHostPort(endpoint_.name)->host);
  ClientConnection::Observer* const http_observer = this;
  http_ =
      std::make_unique<ClientConnection>(loop_, std::make_unique<Transport>(*fd, std::move(tls)),
                                         kBenchConnectionOptions, http_observer);
  http_->Start();
}

void PersistentConnection::OnConnectionClosed(ClientConnection*, absl::string_view reason) {
  loop_->DeleteLater(std::move(http_));
  ScheduleReconnect(reason);
}

void PersistentConnection::ScheduleReconnect(absl::string_view error) {
  last_error_ = std::string(error);
  loop_->AddTimer(kReconnectDelay, [this] { Connect(); });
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
  if (connection_->http()->Submit(headers, this)) return;
  connection_->http()->Retire();
  OnUnprocessed();
}

void ClientCall::Cancel(absl::string_view error) {
  error_ = std::string(error);
  if (connection_->http() != nullptr) connection_->http()->session().Reset(this, NGHTTP2_CANCEL);
}

void ClientCall::OnHeaders(HeaderList&& headers, bool end_stream) {
  const absl::string_view status = headers.Get(":status");
  if (status != "200") error_ = absl::StrCat("HTTP status ", status);
  if (end_stream) ReadStatus(headers);
}

void ClientCall::OnData(absl::string_view bytes) {
  response_bytes_ += bytes.size();
  connection_->http()->session().Release(this, bytes.size());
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

HeaderList RequestHeaders(const Endpoint& endpoint, absl::string_view path,
                          absl::Duration timeout) {
  HeaderList headers;
  headers.Add(":method", "POST");
  headers.Add(":scheme", "http");
  headers.Add(":path", path);
  headers.Add(":authority", endpoint.name);
  headers.Add("te", "trailers");
  headers.Add("content-type", "application/grpc");
  if (timeout != absl::InfiniteDuration()) headers.Add("grpc-timeout", FormatGrpcTimeout(timeout));
  headers.Append(endpoint.metadata);
  return headers;
}

absl::Status BlockingClient::Call(absl::string_view path,
                                  const google::protobuf::MessageLite& request,
                                  google::protobuf::MessageLite* response) const {
  const DialerOptions dialer{.host_port = endpoint_.name,
                             .tls = tls_,
                             .tls_server_name = ParseHostPort(endpoint_.name)->host};
  const absl::StatusOr<std::string> bytes =
      BlockingGrpcCall({dialer, kBenchConnectionOptions, kMaxGrpcMessageBytes}, path,
                       GrpcFrame(request), timeout_, endpoint_.metadata);
  if (bytes.ok() && response->ParseFromString(*bytes)) return absl::OkStatus();
  const absl::string_view error = bytes.ok() ? "malformed response" : bytes.status().message();
  return absl::UnavailableError(absl::StrCat(path, " failed at ", endpoint_.name, ": ", error));
}

bool ParseResponse(absl::string_view body, google::protobuf::MessageLite* response) {
  if (body.size() < kGrpcPrefixBytes) return false;
  body.remove_prefix(kGrpcPrefixBytes);
  return response->ParseFromArray(body.data(), static_cast<int>(body.size()));
}

}  // namespace synod::bench
