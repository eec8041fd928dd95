#include "balancer/cluster/resumed_relay.h"

#include <optional>
#include <string>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "balancer/cluster/streams/watch_state.h"
#include "balancer/cluster/stages/shard_stage.h"
#include "common/base/escaping.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {

void ResumableCall::MakeResumable(BackendCall& backend) {
  const HeaderList& headers = backend.request_headers();
  // A token may expire while its stream stays valid, and the next node accepts that token only if
  // it trusts this balancer. Such a stream therefore moves only if it has to.
  if (headers.Get(etcd::kTokenKey).empty() && headers.Get(etcd::kAuthorizationKey).empty())
    backend.EnableRebalancing();
  backend.retry_state().set_idempotent(true);
}

bool ResumableCall::IsRejectedResumption(std::optional<absl::StatusCode> code) {
  using enum absl::StatusCode;
  return code != kOk && code != kUnavailable && code != kDeadlineExceeded && code != kDataLoss;
}

void ResumableCall::Begin() {
  MakeResumable(*backend_call_);
  PrepareRetry();
  StartInCluster();
}

void ResumableCall::OnRequestData(absl::string_view bytes) {
  const bool was_resumable = stream_.can_resume();
  std::string to_node;
  stream_.OnRequestBytes(bytes, to_node);
  // The stream that follows a replay receives the recorded requests.
  if (!stream_.is_replaying()) backend_call_->request_body().Append(std::move(to_node));
  if (!UpdateBuffers() && stream_.state_bytes() > kInitialWindowBytes) stream_.StopTracking();
  if (was_resumable && !stream_.can_resume()) backend_call_->OnLimit(Limit::kRetryBuffer);
  backend_call_->OnRequestBodyChanged();
}

void ResumableCall::OnRequestEnd(HeaderList&&) {
  std::string to_node;
  stream_.OnRequestEnd(to_node);
  backend_call_->request_body().Append(std::move(to_node));
  if (ForwardsRequestEnd()) backend_call_->request_body().End(HeaderList());
  backend_call_->OnRequestBodyChanged();
}

// Resumes a watch after a limited number of resets. A node also resets the stream of a client that
// has stopped reading, and such a stream must eventually end.
bool ResumableCall::ContinueAfterReset() {
  constexpr int kMaxResets = 3;
  return method_->method == etcd::Method::kWatch && ++reset_count_ <= kMaxResets;
}

void ResumableCall::PrepareRetry() {
  is_resuming_ = response_started();
  OutgoingBody& request = backend_call_->request_body();
  request = OutgoingBody();
  request.Append(stream_.Restart(backend_call_->request_headers()));
  if (request_ended() && ForwardsRequestEnd()) request.End(HeaderList());
}

// etcd sends no checkpoints by itself. An idle watcher would resume at a compacted revision.
void ResumableCall::RequestCheckpoint() {
  OutgoingBody& request = backend_call_->request_body();
  if (method_->method != etcd::Method::kWatch || !stream_.can_resume() || request.ended() ||
      request.unsent_size() > 0)
    return;
  request.Append(ProgressFrame());
  backend_call_->OnRequestBodyChanged();
}

void ResumableCall::RequestLastCheckpoint(int64_t revision) {
  if (!stream_.can_resume() || backend_call_->request_body().ended()) return;
  backend_call_->request_body().Append(stream_.RequestLastCheckpoint(revision));
  backend_call_->OnRequestBodyChanged();
}

void ResumableCall::OnResponseHeaders(HeaderList&& headers, bool end_stream) {
  StayInShard(*backend_call_);  // Only this shard can tell at which revision to continue elsewhere.
  if (!response_started()) return StartResponse(headers, end_stream);
  if (!end_stream) return;
  // The client already has response headers, so a trailers-only response must become trailers.
  headers.RemoveIf(
      [](absl::string_view name) { return absl::StartsWith(name, ":") || name == "content-type"; });
  OnResponseEnd(std::move(headers));
}

void ResumableCall::OnResponseData(absl::string_view bytes) {
  std::string to_client;
  stream_.set_server_is_etcd(is_on_etcd());
  const absl::Status status = stream_.OnResponseBytes(bytes, to_client);
  if (!to_client.empty()) is_resuming_ = false;
  if (const int64_t revision = stream_.max_revision(); revision > 0 && !to_client.empty())
    client_state_.RecordRevision(pool_, backend_call_->route().view->cluster_uuid, revision);
  if (!to_client.empty() && response_body().unsent_size() == 0 && stream_.can_resume())
    reset_count_ = 0;
  response_body().Append(std::move(to_client));
  if (!status.ok()) return FailToResume(status.message());
  if (stream_.is_replaying() && stream_.can_resume()) {
    // The replay is complete. Its stream has only one watcher, so another stream restores them all.
    OnResponseBodyChanged();
    backend_call_->Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
    backend_call_->retry_state().ResetLimits(worker_.loop.now());
    PrepareRetry();
    return backend_call_->Start();
  }
  if (!UpdateBuffers() || !stream_.can_resume() ||
      stream_.held_response_bytes() > worker_.options.replay_buffer_bytes) {
    std::string released;
    stream_.ReleaseResponse(released);
    response_body().Append(std::move(released));
    UpdateBuffers();
  }
  OnResponseBodyChanged();
}

void ResumableCall::OnResponseEnd(HeaderList&& trailers) {
  if (is_resuming_ && IsRejectedResumption(ParseGrpcStatus(trailers.Get("grpc-status")))) {
    return FailToResume(PercentDecode(trailers.Get("grpc-message")));
  }
  EndResponse(std::move(trailers));
}

void ResumableCall::FailToResume(absl::string_view reason) {
  Fail({.reason = absl::StrCat("cannot resume the stream on backend ",
                               backend_call_->route().backend->NameAndAddress(), ": ", reason),
        .advice = "reopen the stream"});
}

}  // namespace synod::balancer
