#include "balancer/cluster/multiplexed_relay.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "balancer/cluster/stages/cluster_stage.h"
#include "common/base/escaping.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {
namespace {

// Parsed requests can be a hundred times larger, so the rest waits in the flow-control window.
constexpr size_t kWatchRequestSliceBytes = 1 << 10;
// A client is backlogged if its unread responses exceed the backends' windows by this much.
constexpr size_t kMaxWatchBacklogBytes = 64 << 10;
// Without this delay, a client that keeps creating and canceling a watcher would exhaust the limit
// on stream resets of a shared backend connection.
constexpr absl::Duration kIdleWatchStreamTimeout = absl::Seconds(1);

}  // namespace

// The backend stream to one shard.
class WatchCall::ShardCall final : private BackendCall::Owner {
 public:
  ShardCall(WatchCall* call, PoolContext* pool, std::string shard)
      : call_(*call),
        multiplexer_(*call->multiplexer_),
        shard_(std::move(shard)),
        backend_call_(pool, &call->client_state_.connection(), call->method_, this,
                      call->backend_call_->start_time()),
        window_(&call->worker_.windows, &call->client_state_) {}

  void Start() {
    backend_call_.Init(call_.backend_call_->request_headers(),
                       call_.backend_call_->retry_state().rules());
    backend_call_.retry_state().ResetLimits(call_.worker_.loop.now());
    // A watcher may move to this stream long after the token has expired.
    ClusterOf(backend_call_).MarkAsContinuation();
    MakeResumable(backend_call_);
    PrepareRetry();
    backend_call_.Start();
  }
  void Cancel() { backend_call_.Cancel(CallResult::kCancelled); }

  // Requests stay in the multiplexer, which merges progress requests, until the node reads.
  void SendRequests() {
    if (backend_call_.request_body().unsent_size() > 0) return;
    std::string requests = multiplexer_.TakeRequests(shard_);
    if (requests.empty()) return;
    backend_call_.request_body().Append(std::move(requests));
    backend_call_.OnRequestBodyChanged();
  }

  // Returns the bytes that occupy the window. They leave it once the client has read everything up
  // to their place in its stream, so a busy shard cannot close the window of another shard.
  size_t UpdateWindow() {
    const uint64_t handled_bytes = received_bytes_ - multiplexer_.blocked_bytes(shard_);
    if (handled_bytes > (unread_.empty() ? read_bytes_ : unread_.back().shard_bytes))
      unread_.push_back({handled_bytes, call_.response_bytes_});
    while (!unread_.empty() && unread_.front().client_bytes <= call_.sent_response_bytes()) {
      read_bytes_ = unread_.front().shard_bytes;
      unread_.pop_front();
    }
    const size_t queued = received_bytes_ - read_bytes_;
    if (received_bytes_ < kMinWindowBytes) return queued;
    const size_t credit = call_.client_state_.connection().session().SendCredit(call_.stream());
    window_.Update(
        {read_bytes_, queued, credit, /*may_go_idle=*/true, backend_call_.first_data_delay()},
        call_.worker_.loop.now(),
        [&](size_t bytes) { return std::max(queued, backend_call_.SetResponseWindow(bytes)); });
    backend_call_.ReleaseResponseWindow(queued);
    return queued;
  }

  bool has_failed() const { return has_failed_; }
  size_t buffered_bytes() const { return backend_call_.request_body().allocated_bytes(); }

 private:
  // Corresponding offsets in the shard's and the client's responses.
  struct Offsets {
    uint64_t shard_bytes;
    uint64_t client_bytes;
  };

  bool CanRetry() const override { return call_.is_client_connected(); }
  bool CanMove() const override {
    return CanRetry() && (multiplexer_.mid_response_shard() != shard_ || call_.IsStarved());
  }
  bool ContinueAfterReset() override { return call_.ContinueAfterReset(); }
  void PrepareRetry() override {
    received_bytes_ = read_bytes_ = 0;
    unread_.clear();
    backend_call_.request_body() = OutgoingBody();
    backend_call_.request_body().Append(
        multiplexer_.Restart(shard_, backend_call_.request_headers()));
  }
  void OnRequestSent() override {
    if (backend_call_.request_body().unsent_size() == 0) call_.ScheduleUpdate();
  }

  void OnResponseHeaders(HeaderList&& headers, bool end_stream) override {
    if (end_stream) OnResponseEnd(std::move(headers));
  }
  void OnResponseData(absl::string_view bytes) override {
    received_bytes_ += bytes.size();
    multiplexer_.OnResponseBytes(shard_, bytes);
    call_.Transfer();
  }
  void OnResponseEnd(HeaderList&& trailers) override {
    const std::optional<absl::StatusCode> code = FindStatusCode(trailers);
    const std::string message = PercentDecode(trailers.Get("grpc-message"));
    if (code == absl::StatusCode::kUnavailable) {
      const std::optional<rpc::Outcome> outcome = FindOutcome(trailers);
      return OnUnavailable(
          {.reason = message,
           .is_missing_quorum = outcome && outcome->reason == rpc::Reason::kNoLeader});
    }
    if (call_.response_started() && received_bytes_ == 0 && IsRejectedResumption(code))
      return OnUnavailable({.reason = absl::StrCat("cannot resume the stream: ", message)});
    trailers.RemoveIf([](absl::string_view name) {
      return absl::StartsWith(name, ":") || name == "content-type";
    });
    call_.EnsureResponseStarted();
    call_.EndResponse(std::move(trailers));
    call_.OnBackendDone(nullptr);
  }
  void OnBackendDone(const CallFailure* failure) override {
    if (failure == nullptr) return;
    if (failure->code == absl::StatusCode::kUnavailable && !failure->reset_code)
      return OnUnavailable(*failure);
    call_.OnFinished();
    call_.OnBackendDone(failure);
  }

  void OnUnavailable(const CallFailure& failure) {
    Cancel();
    has_failed_ = true;
    call_.ScheduleUpdate();
    multiplexer_.OnShardFailed(shard_, failure);
    call_.Transfer();
  }

  WatchCall& call_;
  WatchMultiplexer& multiplexer_;
  const std::string shard_;
  BackendCall backend_call_;
  FlowWindow window_;
  bool has_failed_ = false;
  // The response of the current attempt.
  uint64_t received_bytes_ = 0;
  uint64_t read_bytes_ = 0;
  std::deque<Offsets> unread_;
};

WatchCall::WatchCall(const Args& args) : ResumableCall(args) {}

WatchCall::~WatchCall() {
  OnFinished();
}

void WatchCall::Begin() {
  // Even without a map, the stream must not prevent a later move that it can follow.
  if (!pool_.view->lacks_credentials)
    backend_call_->request_headers().Add(etcd::kMapVersionKey, "0");
  if (pool_.shard_map() == nullptr) return ResumableCall::Begin();
  StartMultiplexing();
  Transfer();
}

void WatchCall::FailToResume(absl::string_view reason) {
  if (!stream_.needs_multiplexer()) return ResumableCall::FailToResume(reason);
  backend_call_->Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
  backend_call_->request_body() = OutgoingBody();
  FreeResponseWindow();
  OnResponseBodyChanged();
  StartMultiplexing();
  multiplexer_->Adopt(stream_);
  Transfer();
}

void WatchCall::StartMultiplexing() {
  root_uuid_ = pool_.view->cluster_uuid;
  response_bytes_ = response_body().unsent_size();
  multiplexer_ =
      std::make_unique<WatchMultiplexer>(backend_call_->request_headers(), pool_.view->shard_map);
}

void WatchCall::OnRequestData(absl::string_view bytes) {
  if (multiplexer_ == nullptr) return ResumableCall::OnRequestData(bytes);
  backend_call_->request_body().Append(bytes);
  Transfer();
}

void WatchCall::EnsureResponseStarted() {
  if (response_started()) return;
  HeaderList headers;
  headers.Add(":status", "200");
  headers.Add("content-type", "application/grpc");
  StartResponse(headers, /*end_stream=*/false);
}

void WatchCall::Transfer() {
  if (is_finished_) return;
  multiplexer_->set_map(pool_.view->shard_map);
  multiplexer_->SetBacklogged(is_backlogged_);
  OutgoingBody& requests = backend_call_->request_body();
  if (requests.unsent_size() > 0 && multiplexer_->accepts_requests()) {
    multiplexer_->set_clock(client_state_.ClockFor(pool_));
    const absl::string_view slice = requests.unsent_bytes().substr(0, kWatchRequestSliceBytes);
    multiplexer_->OnRequestBytes(slice);
    requests.MarkSent(slice.size());
    if (requests.unsent_size() > 0) ScheduleUpdate();
  }
  for (const auto& [shard, call] : shard_calls_) call->SendRequests();
  SendResponses();
  if (!UpdateBuffers() ||
      multiplexer_->held_response_bytes() > worker_.options.replay_buffer_bytes) {
    multiplexer_->ReleaseResponse();
    SendResponses();
    UpdateBuffers();
  }
  if (std::optional<CallFailure> failure = multiplexer_->failure()) {
    if (failure->code == absl::StatusCode::kResourceExhausted)
      backend_call_->OnLimit(Limit::kRequestSize);
    if (const std::string& error = pool_.view->shard_map_error; !error.empty())
      absl::StrAppend(&failure->reason, "; ", error);
    return Fail(*std::move(failure));
  }
  if (multiplexer_->has_stream_change(/*opens=*/true)) ScheduleUpdate();
  if (multiplexer_->has_stream_change(/*opens=*/false))
    Schedule(idle_timer_, kIdleWatchStreamTimeout,
             [this] { Update(/*closes_idle_streams=*/true); });
  if (const std::optional<absl::Duration> delay = multiplexer_->retry_delay()) {
    Schedule(retry_timer_, *delay, [this] {
      multiplexer_->set_map(pool_.view->shard_map);
      if (!multiplexer_->OnRetryTimer(pool_.view->shard_map_error))
        backend_call_->OnLimit(Limit::kRetryWait);
      Transfer();
    });
  }
}

void WatchCall::SendResponses() {
  std::string responses = multiplexer_->TakeResponses();
  if (responses.empty()) return;
  client_state_.RecordRevision(pool_, /*cluster_uuid=*/"", multiplexer_->max_revision());
  if (response_body().unsent_size() == 0 && multiplexer_->mid_response_shard().empty())
    reset_count_ = 0;
  response_bytes_ += responses.size();
  response_body().Append(std::move(responses));
  EnsureResponseStarted();
  OnResponseBodyChanged();
}

void WatchCall::Schedule(std::optional<EventLoop::TimerId>& timer, absl::Duration delay,
                         std::function<void()> task) {
  if (timer || is_finished_) return;
  timer = worker_.loop.AddTimer(delay, [&timer, task = std::move(task)] {
    timer.reset();
    task();
  });
}

void WatchCall::ScheduleUpdate() {
  Schedule(update_timer_, absl::ZeroDuration(), [this] { Update(/*closes_idle_streams=*/false); });
}

void WatchCall::Update(bool closes_idle_streams) {
  // Revisions mean nothing to another cluster. The UUID is unknown while the root is unreachable.
  if (root_uuid_.empty()) root_uuid_ = pool_.view->cluster_uuid;
  if (root_uuid_ != pool_.view->cluster_uuid)
    return Fail({.reason = "the cluster has been replaced", .advice = "reopen the stream"});
  std::erase_if(shard_calls_, [](const auto& entry) { return entry.second->has_failed(); });
  while (!is_finished_) {
    const std::optional<WatchMultiplexer::StreamChange> change =
        multiplexer_->TakeStreamChange(closes_idle_streams);
    if (!change) break;
    const std::string& shard = change->shard;
    shard_calls_.erase(shard);
    if (!change->opens) continue;
    if (PoolContext* const pool = pool_.FindShard(shard)) {
      shard_calls_[shard] = std::make_unique<ShardCall>(this, pool, shard);
      shard_calls_[shard]->Start();
    } else {
      multiplexer_->OnShardFailed(shard, {.reason = "the shard has been removed"});
    }
  }
  Transfer();
}

void WatchCall::OnFinished() {
  is_finished_ = true;
  for (const auto& [shard, call] : shard_calls_) call->Cancel();
  for (std::optional<EventLoop::TimerId>* const timer :
       {&update_timer_, &retry_timer_, &idle_timer_}) {
    if (*timer) worker_.loop.CancelTimer(*std::exchange(*timer, std::nullopt));
  }
}

size_t WatchCall::extra_buffered_bytes() const {
  size_t bytes = ResumableCall::extra_buffered_bytes();
  if (multiplexer_ == nullptr) return bytes;
  for (const auto& [shard, call] : shard_calls_) bytes += call->buffered_bytes();
  return bytes + multiplexer_->buffered_bytes();
}

size_t WatchCall::UpdateResponseWindow() {
  if (multiplexer_ == nullptr) return ResumableCall::UpdateResponseWindow();
  size_t queued = 0;
  for (const auto& [shard, call] : shard_calls_) queued += call->UpdateWindow();
  const bool is_backlogged = response_body().unsent_size() > queued + kMaxWatchBacklogBytes;
  if (is_backlogged_ != is_backlogged) ScheduleUpdate();
  is_backlogged_ = is_backlogged;
  return queued;
}

}  // namespace synod::balancer
