// Event handlers for the client stream and the backend stream of a call.
#include <algorithm>
#include <string>

#include "absl/hash/hash.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "balancer/proxy/call.h"
#include "balancer/proxy/call_result.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {
namespace {

// Adds a header that identifies the client. A node needs this header to divide its memory fairly
// among clients, because the balancer forwards the calls of many clients over one connection.
void SetClientId(const ServerConnection* client, HeaderList& headers) {
  const absl::string_view path = headers.Get(":path");
  if (!absl::StartsWith(path, "/etcdserverpb.") && !absl::StartsWith(path, "/v3")) return;
  const std::string client_id =
      absl::StrCat(absl::Hex(static_cast<uint32_t>(absl::HashOf(client->host()))), "/",
                   absl::Hex(static_cast<uint32_t>(absl::HashOf(client))));
  if (headers.Get(etcd::kClientKey).data() != nullptr)
    return headers.Set(etcd::kClientKey, client_id);
  headers.Add(etcd::kClientKey, client_id, /*never_index=*/true);
}

}  // namespace

void Call::ClientStream::OnHeaders(HeaderList&& headers, bool end_stream) {
  Call& call = *call_;
  call.request_headers_ = std::move(headers);
  if (const auto timeout = ParseGrpcTimeout(call.request_headers_.Get("grpc-timeout"))) {
    call.timeout_ = *timeout;
  }
  if (call.worker_->options.has_backend_client_cert)
    call.request_headers_.Add(etcd::kForwardedKey, "1");
  SetClientId(call.client_connection_, call.request_headers_);
  if (!call.worker_->router.view().generic) {
    call.method_ = etcd::FindMethod(call.request_headers_.Get(":path"));
  }
  call.retry_state_ = RetryState(
      etcd::IsIdempotent(call.method_, !call.request_headers_.Get(etcd::kRequestIdKey).empty()));
  call.backend_stream_.body.StartRetaining();
  if (end_stream) call.backend_stream_.body.End(HeaderList());
  if (call.request_headers_.Get(":path").data() == nullptr) {  // CONNECT
    return call.Reject(absl::StatusCode::kInvalidArgument,
                       call.FormatError("the request has no :path", "CONNECT is not supported"));
  }
  // The HTTP/1.1 server does not send trailers, so a failed gRPC call would look like a success.
  if (call.client_connection_->uses_http1() &&
      IsGrpcContentType(call.request_headers_.Get("content-type"))) {
    return call.Reject(absl::StatusCode::kInvalidArgument,
                       call.FormatError("gRPC requires HTTP/2", "use HTTP/2"), 415);
  }
  call.StartAttempt();
}

void Call::ClientStream::OnData(absl::string_view bytes) {
  Call& call = *call_;
  call.unreleased_request_bytes_ += bytes.size();
  if (call.discarding_request_) return call.ReleaseRequestWindow();
  OutgoingBody& request = call.backend_stream_.body;
  request.Append(bytes);
  const bool has_room = call.UpdateMemoryUsage();
  if (request.is_retaining() &&
      (!has_room || request.buffered_bytes() > call.worker_->options.replay_buffer_bytes)) {
    request.StopRetaining();
  }
  if (call.attempt_open_) call.backend_connection_->session().Resume(&call.backend_stream_);
}

void Call::ClientStream::OnEnd(HeaderList&& trailers) {
  Call& call = *call_;
  call.backend_stream_.body.End(std::move(trailers));
  call.StartLatencyTimer();
  if (call.attempt_open_) call.backend_connection_->session().Resume(&call.backend_stream_);
}

void Call::ClientStream::OnHeadersTooLarge() {
  Call& call = *call_;
  const std::string reason = absl::StrCat("the request's headers exceed ",
                                          call.worker_->options.max_header_bytes, " bytes");
  constexpr absl::StatusCode kCode = absl::StatusCode::kResourceExhausted;
  constexpr absl::string_view kAdvice = "send less metadata";
  // If the response has started, the oversized header block must be the request's trailers.
  if (call.response_started_) return call.Fail(kCode, reason, kAdvice);
  call.Reject(kCode, call.FormatError(reason, kAdvice), 431);
}

void Call::ClientStream::OnSent(size_t n) {
  const size_t consumed_bytes =
      std::min(n, call_->buffered_response_bytes_);  // `n` may include the balancer's own bytes.
  call_->buffered_response_bytes_ -= consumed_bytes;
  call_->worker_->unread_bytes -= consumed_bytes;
  call_->last_read_time_ = call_->worker_->loop.now();
  call_->UpdateMemoryUsage();
  if (call_->attempt_open_)
    call_->backend_connection_->session().Release(&call_->backend_stream_, n);
}

void Call::ClientStream::OnSendComplete() {
  // If the rest of the request would be discarded, tell the client to stop sending by resetting the
  // stream with NO_ERROR (RFC 9113, section 8.1).
  call_->response_sent_ = true;
  if (call_->discarding_request_ && !call_->backend_stream_.body.ended()) {
    call_->client_session_->Reset(this, NGHTTP2_NO_ERROR);
  }
}

void Call::ClientStream::OnClose(const StreamEnd& end) {
  Call& call = *call_;
  call.client_stream_closed_ = true;
  // After a clean close, keep forwarding the rest of the request to the backend. Some clients
  // cancel with NO_ERROR, so the close is clean only if the whole response was sent.
  const bool clean_close =
      !end.connection_lost && end.code == NGHTTP2_NO_ERROR && call.response_sent_;
  if (clean_close && call.attempt_open_ && call.backend_stream_.body.ended()) return;
  call.ReleaseRequestWindow();
  call.client_connection_->End(call_);  // Deletes the call.
}

void Call::BackendStream::OnHeaders(HeaderList&& headers, bool end_stream) {
  Call& call = *call_;
  // Trailers-only responses and JSON gateway responses carry their error in the headers.
  const CallResult result = ClassifyResult(headers);
  if (result == CallResult::kFailed && call.MaybeRetry(headers)) return;
  call.CommitToAttempt();
  if (result != CallResult::kCompleted) {
    call.error_in_response_headers_ = true;
    call.attempt_stats_.Finish(result, call.worker_->loop.now());
    call.AccountForEarlierAttempts(headers);
  }
  if (end_stream) {
    call.client_stream_.body.End(HeaderList());
    call.EndResponse(headers);
  } else {
    call.attempt_stats_.OnResponseStarted(call.worker_->loop.now());
  }
  call.client_session_->SubmitResponse(headers, &call.client_stream_);
}

void Call::BackendStream::OnData(absl::string_view bytes) {
  if (call_->buffered_response_bytes_ == 0) call_->last_read_time_ = call_->worker_->loop.now();
  call_->buffered_response_bytes_ += bytes.size();
  call_->worker_->unread_bytes += bytes.size();
  call_->client_stream_.body.Append(bytes);
  if (!call_->UpdateMemoryUsage()) {
    return call_->client_session_->Reset(&call_->client_stream_, NGHTTP2_ENHANCE_YOUR_CALM);
  }
  call_->client_session_->Resume(&call_->client_stream_);
}

void Call::BackendStream::OnEnd(HeaderList&& trailers) {
  Call& call = *call_;
  call.EndResponse(trailers);
  call.AccountForEarlierAttempts(trailers);
  call.client_stream_.body.End(std::move(trailers));
  call.client_session_->Resume(&call.client_stream_);
}

void Call::BackendStream::OnHeadersTooLarge() {
  call_->Fail(
      absl::StatusCode::kInternal,
      absl::StrCat("headers or trailers from backend ", call_->route_.backend->NameAndAddress(),
                   " exceed ", call_->worker_->options.max_header_bytes, " bytes"));
}

void Call::BackendStream::OnSent(size_t n) {
  Call& call = *call_;
  call.attempt_sent_bytes_ += n;
  call.UpdateMemoryUsage();
  // Return flow-control credit to the client only for bytes that no earlier attempt has sent.
  if (call.attempt_sent_bytes_ <= call.max_sent_bytes_) return;
  const size_t newly_sent_bytes =
      std::min(call.attempt_sent_bytes_ - call.max_sent_bytes_, call.unreleased_request_bytes_);
  call.max_sent_bytes_ = call.attempt_sent_bytes_;
  call.unreleased_request_bytes_ -= newly_sent_bytes;
  call.client_session_->Release(&call.client_stream_, newly_sent_bytes);
}

void Call::BackendStream::OnClose(const StreamEnd& end) {
  Call& call = *call_;
  call.attempt_open_ = false;
  call.Unregister();
  if (call.client_stream_closed_) {
    call.ReleaseRequestWindow();
    return call.client_connection_->End(call_);  // Deletes the call.
  }
  if (call.response_complete_) return call.DiscardRemainingRequest();
  const std::string reason =
      end.connection_lost
          ? absl::StrCat("connection to backend ", call.route_.backend->NameAndAddress(),
                         " lost: ", end.reason)
          : absl::StrCat("backend ", call.route_.backend->NameAndAddress(),
                         " ended the stream: ", nghttp2_http2_strerror(end.code));
  call.attempt_stats_.Finish(ClassifyResult(end), call.worker_->loop.now());
  if (call.response_started_) {
    if (end.connection_lost) return call.Fail(absl::StatusCode::kUnavailable, reason);
    call.client_session_->Reset(&call.client_stream_, end.code);
    call.discarding_request_ = true;
    return;
  }
  if (end.connection_lost || end.unprocessed) {
    const absl::Duration elapsed = call.worker_->loop.now() - call.attempt_start_time_;
    return call.OnAttemptFailed(
        {.kind = end.unprocessed ? FailedAttempt::Kind::kUnprocessed
                                 : FailedAttempt::Kind::kConnectionLost,
         .time_until_close = end.closed_by_peer ? elapsed : absl::ZeroDuration()},
        reason);
  }
  call.discarding_request_ = true;
  call.client_session_->Reset(&call.client_stream_, end.code);
}

}  // namespace synod::balancer
