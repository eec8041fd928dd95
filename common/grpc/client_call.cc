#include "common/grpc/client_call.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/escaping.h"
#include "common/grpc/grpc_headers.h"

namespace synod {
namespace {

absl::Status StatusFromTrailers(const HeaderList& trailers) {
  const auto code = ParseGrpcStatus(trailers.Get("grpc-status"));
  if (!code) return absl::UnknownError("server closed the stream without grpc-status");
  return {*code, PercentDecode(trailers.Get("grpc-message"))};
}

}  // namespace

bool GrpcClientCall::Start(ClientConnection* connection, absl::string_view authority,
                           absl::string_view path, const HeaderList& metadata) {
  connection_ = connection;
  HeaderList headers;
  headers.Add(":method", "POST");
  headers.Add(":scheme", connection->uses_tls() ? "https" : "http");
  headers.Add(":path", path);
  headers.Add(":authority", authority);
  headers.Add("te", "trailers");
  headers.Add("content-type", "application/grpc");
  headers.Append(metadata);
  return connection->Submit(headers, this);
}

void GrpcClientCall::Send(std::string message) {
  ByteQueue queue;
  queue.Append(std::move(message));
  Send(std::move(queue));
}

void GrpcClientCall::Send(ByteQueue message) {
  if (status_) return;
  body.Append(std::move(message));
  connection_->session().Resume(this);
}

void GrpcClientCall::CloseSend() {
  body.End(HeaderList());
  connection_->session().Resume(this);
}

void GrpcClientCall::Abandon() {
  if (connection_ == nullptr) return;
  End(absl::CancelledError());
  connection_->session().Detach(this);
}

void GrpcClientCall::EndWithTrailers(const HeaderList& trailers) {
  if (!is_request_sent_) return End(StatusFromTrailers(trailers));
  // The stream closes by itself, and a reset would count against the connection's limit.
  if (!status_) status_ = StatusFromTrailers(trailers);
}

void GrpcClientCall::End(absl::Status status) {
  if (status_) return;
  status_ = std::move(status);
  // The stream may still be open, because the server can finish before it has read the whole
  // request.
  connection_->session().Reset(this, NGHTTP2_CANCEL);
}

void GrpcClientCall::OnHeaders(HeaderList&& headers, bool end_stream) {
  const absl::string_view http_status = headers.Get(":status");
  if (http_status != "200") {
    return End(absl::UnavailableError(absl::StrCat("unexpected HTTP status ", http_status,
                                                   " from server; expected a gRPC response")));
  }
  if (end_stream) return EndWithTrailers(headers);
  if (!reader_.SetEncoding(headers.Get("grpc-encoding"))) {
    End(absl::InternalError("response uses an unsupported grpc-encoding"));
  }
}

void GrpcClientCall::OnData(absl::string_view bytes) {
  connection_->session().Release(this, bytes.size());
  if (status_) return;
  absl::Status status = reader_.Read(bytes, [this](absl::string_view message) {
    if (!status_) OnMessage(message);
  });
  if (!status.ok()) End(std::move(status));
}

void GrpcClientCall::OnEnd(HeaderList&& trailers) {
  EndWithTrailers(trailers);
}

void GrpcClientCall::OnHeadersTooLarge() {
  End(absl::ResourceExhaustedError("response headers are too large"));
}

void GrpcClientCall::OnClose(const StreamEnd& end) {
  if (!status_) {
    was_refused_ = end.code == NGHTTP2_REFUSED_STREAM;
    status_ = absl::UnavailableError(
        end.connection_lost ? absl::StrCat("connection lost: ", end.reason)
                            : absl::StrCat("stream reset by server with error code ", end.code));
  }
  const absl::Status status = *status_;
  OnDone(status);
}

}  // namespace synod
