#include "balancer/cluster/resumed_relay.h"

#include <memory>
#include <string>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "balancer/cluster/multiplexed_relay.h"
#include "balancer/cluster/streams/watch_state.h"
#include "common/base/escaping.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {

void MakeResumable(BackendCall& backend) {
  const HeaderList& headers = backend.request_headers();
  // A token may expire while its stream stays valid, and the next node accepts that token only if
  // it trusts this balancer. Such a stream therefore moves only if it has to.
  if (headers.Get(etcd::kTokenKey).empty() && headers.Get(etcd::kAuthorizationKey).empty())
    backend.EnableRebalancing();
  backend.retry_state().set_idempotent(true);
}

bool IsRejectedResumption(std::optional<absl::StatusCode> code) {
  using enum absl::StatusCode;
  return code != kOk && code != kUnavailable && code != kDeadlineExceeded && code != kDataLoss;
}

void ReduceToTrailers(HeaderList& response) {
  response.RemoveIf(
      [](absl::string_view name) { return absl::StartsWith(name, ":") || name == "content-type"; });
}

ResumedRelay::ResumedRelay(const ClusterRelayArgs& args, SwitchStage* etcd)
    : args_(args), etcd_(etcd), stream_(args.call.method()->method) {
  if (etcd != nullptr) etcd->set_stream(this);
}

void ResumedRelay::Begin() {
  MakeResumable(call_.backend());
  PrepareRetry();
  call_.backend().Start();
}

void ResumedRelay::OnRequestData(absl::string_view bytes) {
  const bool was_resumable = stream_.can_resume();
  std::string to_node;
  stream_.OnRequestBytes(bytes, to_node);
  // The stream that follows a replay receives the recorded requests.
  if (!stream_.is_replaying()) call_.backend().request_body().Append(std::move(to_node));
  if (!call_.UpdateBuffers() && stream_.state_bytes() > kInitialWindowBytes) stream_.StopTracking();
  if (was_resumable && !stream_.can_resume()) call_.backend().OnLimit(Limit::kRetryBuffer);
  call_.backend().OnRequestBodyChanged();
}

void ResumedRelay::OnRequestEnd(HeaderList&&) {
  std::string to_node;
  stream_.OnRequestEnd(to_node);
  call_.backend().request_body().Append(std::move(to_node));
  if (ForwardsRequestEnd()) call_.backend().request_body().End(HeaderList());
  call_.backend().OnRequestBodyChanged();
}

void ResumedRelay::PrepareRetry() {
  is_resuming_ = call_.response_started();
  OutgoingBody& request = call_.backend().request_body();
  request = OutgoingBody();
  request.Append(stream_.Restart(call_.backend().request_headers()));
  if (call_.request_ended() && ForwardsRequestEnd()) request.End(HeaderList());
}

// etcd sends no checkpoints by itself. An idle watcher would resume at a compacted revision.
void ResumedRelay::RequestCheckpoint() {
  OutgoingBody& request = call_.backend().request_body();
  if (!is_watch() || !stream_.can_resume() || request.ended() || request.unsent_size() > 0) return;
  request.Append(ProgressFrame());
  call_.backend().OnRequestBodyChanged();
}

void ResumedRelay::RequestLastCheckpoint(int64_t revision) {
  if (!stream_.can_resume() || call_.backend().request_body().ended()) return;
  call_.backend().request_body().Append(stream_.RequestLastCheckpoint(revision));
  call_.backend().OnRequestBodyChanged();
}

void ResumedRelay::OnResponseHeaders(HeaderList&& headers, bool end_stream) {
  // Only this shard can tell at which revision to continue elsewhere.
  args_.stages.shard.Stay();
  if (!call_.response_started()) return call_.StartResponse(headers, end_stream);
  if (!end_stream) return;
  ReduceToTrailers(headers);
  OnResponseEnd(std::move(headers));
}

void ResumedRelay::OnResponseData(absl::string_view bytes) {
  std::string to_client;
  stream_.set_server_is_etcd(is_on_etcd());
  const absl::Status status = stream_.OnResponseBytes(bytes, to_client);
  if (!to_client.empty()) is_resuming_ = false;
  if (const int64_t revision = stream_.max_revision(); revision > 0 && !to_client.empty())
    args_.revisions.Record(call_.pool(), call_.backend().route().view->cluster_uuid, revision);
  if (!to_client.empty() && call_.response_body().unsent_size() == 0 && stream_.can_resume())
    reset_count_ = 0;
  call_.response_body().Append(std::move(to_client));
  if (!status.ok()) return FailToResume(status.message());
  if (stream_.is_replaying() && stream_.can_resume()) {
    // The replay is complete. Its stream has only one watcher, so another stream restores them all.
    call_.OnResponseBodyChanged();
    call_.backend().Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
    call_.backend().retry_state().ResetLimits(call_.worker().loop.now());
    PrepareRetry();
    return call_.backend().Start();
  }
  if (!call_.UpdateBuffers() || !stream_.can_resume() ||
      stream_.held_response_bytes() > call_.worker().options.replay_buffer_bytes) {
    std::string released;
    stream_.ReleaseResponse(released);
    call_.response_body().Append(std::move(released));
    call_.UpdateBuffers();
  }
  call_.OnResponseBodyChanged();
}

void ResumedRelay::OnResponseEnd(HeaderList&& trailers) {
  if (is_resuming_ && IsRejectedResumption(ParseGrpcStatus(trailers.Get("grpc-status")))) {
    return FailToResume(PercentDecode(trailers.Get("grpc-message")));
  }
  call_.EndResponse(std::move(trailers));
}

void ResumedRelay::FailToResume(absl::string_view reason) {
  if (stream_.needs_multiplexer()) return HandOverToMultiplexer();
  call_.Fail(
      {.reason = absl::StrCat("cannot resume the stream on backend ",
                              call_.backend().route().backend->NameAndAddress(), ": ", reason),
       .advice = "reopen the stream"});
}

void ResumedRelay::HandOverToMultiplexer() {
  call_.backend().Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
  call_.backend().request_body() = OutgoingBody();
  call_.FreeResponseWindow();
  call_.OnResponseBodyChanged();

  auto owned = std::make_unique<MultiplexedRelay>(args_);
  MultiplexedRelay& successor = *owned;
  call_.SetRelay(std::move(owned));
  successor.Adopt(stream_, reset_count_);
}

}  // namespace synod::balancer
