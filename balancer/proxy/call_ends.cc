// What a call hears from its two streams, the client's and the backend's.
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

// A node shares its memory among clients, and cannot tell them apart on the
// balancer's connection.
void SetClientId(const ServerConnection* client, HeaderList& headers) {
  const absl::string_view path = headers.Get(":path");
  if (!absl::StartsWith(path, "/etcdserverpb.") && !absl::StartsWith(path, "/v3")) return;
  const std::string name =
      absl::StrCat(absl::Hex(static_cast<uint32_t>(absl::HashOf(client->host()))), "/",
                   absl::Hex(static_cast<uint32_t>(absl::HashOf(client))));
  if (headers.Get(etcd::kClientKey).data() != nullptr) return headers.Set(etcd::kClientKey, name);
  headers.Add(etcd::kClientKey, name, /*never_index=*/true);
}

}  // namespace

void Call::ClientEnd::OnHeaders(HeaderList&& headers, bool end_stream) {
  Call& call = *call_;
  call.request_headers_ = std::move(headers);
  if (const auto timeout = ParseGrpcTimeout(call.request_headers_.Get("grpc-timeout"))) {
    call.timeout_ = *timeout;
  }
  if (call.worker_->options.has_certificate) call.request_headers_.Add(etcd::kForwardedKey, "1");
  SetClientId(call.connection_, call.request_headers_);
  if (!call.worker_->router.view().generic) {
    call.method_ = etcd::FindMethod(call.request_headers_.Get(":path"));
  }
  call.retry_ = RetryState(
      etcd::IsIdempotent(call.method_, !call.request_headers_.Get(etcd::kRequestIdKey).empty()));
  call.backend_end_.body.Keep();
  if (end_stream) call.backend_end_.body.End(HeaderList());
  if (call.request_headers_.Get(":path").data() == nullptr) {  // CONNECT
    return call.Reject(absl::StatusCode::kInvalidArgument,
                       call.FormatError("the request has no :path", "CONNECT is not supported"));
  }
  // HTTP/1.1 responses have no trailers here, so a failure would look like a success.
  if (call.connection_->uses_http1() &&
      IsGrpcContentType(call.request_headers_.Get("content-type"))) {
    return call.Reject(absl::StatusCode::kInvalidArgument,
                       call.FormatError("gRPC requires HTTP/2", "use HTTP/2"), 415);
  }
  call.StartAttempt();
}

void Call::ClientEnd::OnData(absl::string_view bytes) {
  Call& call = *call_;
  call.request_held_ += bytes.size();
  if (call.request_dropped_) return call.DropRequest();
  OutgoingBody& request = call.backend_end_.body;
  request.Append(bytes);
  const bool has_room = call.ChargeBuffers();
  if (request.keeping() &&
      (!has_room || request.held() > call.worker_->options.replay_buffer_bytes)) {
    request.StopKeeping();
  }
  if (call.attempt_open_) call.backend_->session().Resume(&call.backend_end_);
}

void Call::ClientEnd::OnEnd(HeaderList&& trailers) {
  Call& call = *call_;
  call.backend_end_.body.End(std::move(trailers));
  call.StartWaiting();
  if (call.attempt_open_) call.backend_->session().Resume(&call.backend_end_);
}

void Call::ClientEnd::OnHeadersTooLarge() {
  Call& call = *call_;
  const std::string reason = absl::StrCat("the request's headers exceed ",
                                          call.worker_->options.max_header_bytes, " bytes");
  constexpr absl::StatusCode kCode = absl::StatusCode::kResourceExhausted;
  constexpr absl::string_view kAdvice = "send less metadata";
  if (call.responding_) return call.Fail(kCode, reason, kAdvice);  // They are trailers.
  call.Reject(kCode, call.FormatError(reason, kAdvice), 431);
}

void Call::ClientEnd::OnSent(size_t n) {
  const size_t read = std::min(n, call_->unread_);  // not what the balancer said itself
  call_->unread_ -= read;
  call_->worker_->unread_bytes -= read;
  call_->read_at_ = call_->worker_->loop.now();
  call_->ChargeBuffers();
  if (call_->attempt_open_) call_->backend_->session().Release(&call_->backend_end_, n);
}

void Call::ClientEnd::OnSendComplete() {
  // The answer is complete and nobody reads the request: tell the client to stop sending, without
  // calling it an error. RFC 9113, section 8.1.
  call_->response_sent_ = true;
  if (call_->request_dropped_ && !call_->backend_end_.body.ended()) {
    call_->client_->Reset(this, NGHTTP2_NO_ERROR);
  }
}

void Call::ClientEnd::OnClose(const StreamEnd& end) {
  Call& call = *call_;
  call.client_closed_ = true;
  // Both sides have said all; what the backend has not yet read of the request it still gets. Some
  // clients cancel by the code 0: without the whole answer that is no order.
  const bool clean_close =
      !end.connection_lost && end.code == NGHTTP2_NO_ERROR && call.response_sent_;
  if (clean_close && call.attempt_open_ && call.backend_end_.body.ended()) return;
  call.DropRequest();
  call.connection_->End(call_);  // deletes the call
}

void Call::BackendEnd::OnHeaders(HeaderList&& headers, bool end_stream) {
  Call& call = *call_;
  // An error is in the headers of a trailers-only response and of a gateway response.
  const CallResult result = ResultOf(headers);
  if (result == CallResult::kFailed && call.MaybeRetry(headers)) return;
  call.Commit();
  if (result != CallResult::kCompleted) {
    call.failed_in_headers_ = true;
    call.active_.Finish(result, call.worker_->loop.now());
    call.AccountForEarlierAttempts(headers);
  }
  if (end_stream) {
    call.client_end_.body.End(HeaderList());
    call.EndResponse(headers);
  } else {
    call.active_.ResponseStarted(call.worker_->loop.now());
  }
  call.client_->SubmitResponse(headers, &call.client_end_);
}

void Call::BackendEnd::OnData(absl::string_view bytes) {
  if (call_->unread_ == 0) call_->read_at_ = call_->worker_->loop.now();
  call_->unread_ += bytes.size();
  call_->worker_->unread_bytes += bytes.size();
  call_->client_end_.body.Append(bytes);
  if (!call_->ChargeBuffers()) {
    return call_->client_->Reset(&call_->client_end_, NGHTTP2_ENHANCE_YOUR_CALM);
  }
  call_->client_->Resume(&call_->client_end_);
}

void Call::BackendEnd::OnEnd(HeaderList&& trailers) {
  Call& call = *call_;
  call.EndResponse(trailers);
  call.AccountForEarlierAttempts(trailers);
  call.client_end_.body.End(std::move(trailers));
  call.client_->Resume(&call.client_end_);
}

void Call::BackendEnd::OnHeadersTooLarge() {
  call_->Fail(
      absl::StatusCode::kInternal,
      absl::StrCat("headers or trailers from backend ", call_->route_.backend->NameAndAddress(),
                   " exceed ", call_->worker_->options.max_header_bytes, " bytes"));
}

void Call::BackendEnd::OnSent(size_t n) {
  Call& call = *call_;
  call.attempt_sent_ += n;
  call.ChargeBuffers();
  if (call.attempt_sent_ <= call.credited_) return;  // a replay of what was credited before
  const size_t fresh = std::min(call.attempt_sent_ - call.credited_, call.request_held_);
  call.credited_ = call.attempt_sent_;
  call.request_held_ -= fresh;
  call.client_->Release(&call.client_end_, fresh);
}

void Call::BackendEnd::OnClose(const StreamEnd& end) {
  Call& call = *call_;
  call.attempt_open_ = false;
  call.Leave();
  if (call.client_closed_) {
    call.DropRequest();
    return call.connection_->End(call_);  // deletes the call
  }
  if (call.response_done_) return call.EndRequest();
  const std::string reason =
      end.connection_lost
          ? absl::StrCat("connection to backend ", call.route_.backend->NameAndAddress(),
                         " lost: ", end.reason)
          : absl::StrCat("backend ", call.route_.backend->NameAndAddress(),
                         " ended the stream: ", nghttp2_http2_strerror(end.code));
  call.active_.Finish(ResultOf(end), call.worker_->loop.now());
  if (call.responding_) {
    if (end.connection_lost) return call.Fail(absl::StatusCode::kUnavailable, reason);
    call.client_->Reset(&call.client_end_, end.code);
    call.request_dropped_ = true;
    return;
  }
  if (end.connection_lost || end.unprocessed) {
    const absl::Duration elapsed = call.worker_->loop.now() - call.attempt_began_;
    return call.AttemptFailed(
        {.kind = end.unprocessed ? FailedAttempt::Kind::kUnprocessed
                                 : FailedAttempt::Kind::kConnectionLost,
         .time_until_close = end.closed_by_peer ? elapsed : absl::ZeroDuration()},
        reason);
  }
  call.request_dropped_ = true;
  call.client_->Reset(&call.client_end_, end.code);
}

}  // namespace synod::balancer
