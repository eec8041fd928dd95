// What a call hears from its two streams, the client's and the backend's.
#include <algorithm>
#include <string>

#include "absl/hash/hash.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "balancer/proxy/call.h"
#include "balancer/proxy/call_result.h"
#include "common/grpc/grpc_text.h"

namespace synod::balancer {
namespace {

// A node shares its memory among clients, and cannot tell them apart on the
// balancer's connection.
void NameClient(const ServerConnection* client, HeaderList& headers) {
  const absl::string_view path = headers.Get(":path");
  if (!absl::StartsWith(path, "/etcdserverpb.") && !absl::StartsWith(path, "/v3")) return;
  const std::string name = absl::StrCat(absl::Hex(static_cast<uint32_t>(absl::HashOf(client))));
  if (headers.Get("synod-client").data() != nullptr) return headers.Set("synod-client", name);
  headers.Add("synod-client", name, /*never_index=*/true);
}

}  // namespace

void Call::ClientEnd::OnHeaders(HeaderList&& headers, bool end_stream) {
  Call& call = *call_;
  call.request_headers_ = std::move(headers);
  call.grpc_ = IsGrpcContentType(call.request_headers_.Get("content-type"));
  if (const auto timeout = ParseGrpcTimeout(call.request_headers_.Get("grpc-timeout"))) {
    call.timeout_ = *timeout;
  }
  if (call.worker_->options.has_certificate) call.request_headers_.Add("synod-forwarded", "1");
  NameClient(call.connection_, call.request_headers_);
  // A write with a request id runs once however often it is sent.
  call.idempotent_ = IsIdempotent(call.request_headers_.Get(":path")) ||
                     !call.request_headers_.Get("synod-request-id").empty();
  call.backend_end_.body.Keep();
  if (end_stream) call.backend_end_.body.End(HeaderList());
  if (call.request_headers_.Get(":path").data() == nullptr) {  // CONNECT
    return call.Reply(absl::StatusCode::kInvalidArgument,
                      call.Explain("the request has no :path", "CONNECT is not supported"));
  }
  call.StartAttempt();
}

void Call::ClientEnd::OnData(absl::string_view bytes) {
  Call& call = *call_;
  call.request_held_ += bytes.size();
  if (call.request_dropped_) return call.DropRequest();
  OutgoingBody& request = call.backend_end_.body;
  request.Append(bytes);
  if (request.keeping() && request.held() > call.worker_->options.replay_buffer_bytes) {
    request.StopKeeping();
  }
  if (call.attempt_open_) call.backend_->session().Resume(&call.backend_end_);
}

void Call::ClientEnd::OnEnd(HeaderList&& trailers) {
  Call& call = *call_;
  call.backend_end_.body.End(std::move(trailers));
  if (call.attempt_open_) call.backend_->session().Resume(&call.backend_end_);
}

void Call::ClientEnd::OnHeadersTooLarge() {
  Call& call = *call_;
  call.grpc_ = true;  // not known; a gRPC client must understand the answer
  call.Fail(absl::StatusCode::kResourceExhausted,
            absl::StrCat("the request's headers exceed ", call.worker_->options.max_header_bytes,
                         " bytes"),
            "send less metadata");
}

void Call::ClientEnd::OnSent(size_t n) {
  const size_t read = std::min(n, call_->unread_);  // not what the balancer said itself
  call_->unread_ -= read;
  call_->worker_->unread -= read;
  call_->read_at_ = call_->worker_->loop.now();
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
  const bool in_order = !end.connection_lost && end.code == NGHTTP2_NO_ERROR && call.response_sent_;
  if (in_order && call.attempt_open_ && call.backend_end_.body.ended()) return;
  call.DropRequest();
  call.connection_->End(call_);  // deletes the call
}

void Call::BackendEnd::OnHeaders(HeaderList&& headers, bool end_stream) {
  Call& call = *call_;
  // To those who do not speak gRPC a node says the same again in the body.
  if ((end_stream || !call.grpc_) && call.TryElsewhere(headers)) return;
  call.Commit();
  call.http_failed_ = absl::StartsWith(headers.Get(":status"), "5");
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
  call_->worker_->unread += bytes.size();
  call_->client_end_.body.Append(bytes);
  call_->client_->Resume(&call_->client_end_);
}

void Call::BackendEnd::OnEnd(HeaderList&& trailers) {
  Call& call = *call_;
  call.EndResponse(trailers);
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
  const std::string why =
      end.connection_lost
          ? absl::StrCat("connection to backend ", call.route_.backend->NameAndAddress(),
                         " lost: ", end.reason)
          : absl::StrCat("backend ", call.route_.backend->NameAndAddress(),
                         " ended the stream: ", nghttp2_http2_strerror(end.code));
  // A backend that finds a request malformed speaks of the client.
  const bool malformed = end.reset_by_peer && end.code == NGHTTP2_PROTOCOL_ERROR;
  const bool blame = end.connection_lost || (!end.unprocessed && !malformed);
  call.active_.Finish(blame ? CallResult::kFailed : CallResult::kCancelled,
                      call.worker_->loop.now());
  if (call.responding_) {
    if (end.connection_lost) return call.Fail(absl::StatusCode::kUnavailable, why);
    call.client_->Reset(&call.client_end_, end.code);
    call.request_dropped_ = true;
    return;
  }
  if (end.connection_lost || end.unprocessed) {
    const absl::Duration worked = call.worker_->loop.now() - call.attempt_began_;
    return call.AttemptFailed({.unprocessed = end.unprocessed,
                               .first_loss = end.connection_lost && !call.maybe_executed_,
                               .at_dead = end.closed_by_peer ? worked : absl::ZeroDuration()},
                              why);
  }
  call.request_dropped_ = true;
  call.client_->Reset(&call.client_end_, end.code);
}

}  // namespace synod::balancer
