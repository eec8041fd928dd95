#include "balancer/cluster/multiplexed_relay.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/cluster/resumed_relay.h"
#include "balancer/failover/call_result.h"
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
class MultiplexedRelay::ShardCall final : private CallStateMachine::Listener {
 public:
  ShardCall(MultiplexedRelay* relay, PoolContext* pool, std::string shard)
      : relay_(*relay),
        call_(relay->call_),
        multiplexer_(*relay->multiplexer_),
        shard_(std::move(shard)),
        backend_call_(pool, &call_.client().connection(), call_.backend().traits(),
                      call_.backend().start_time()),
        window_(&call_.worker().windows, &call_.client()) {}

  void Start() {
    // A watcher may move to this stream long after the token has expired.
    AddClusterStages(backend_call_, call_.method(), /*sessions=*/nullptr)
        .continuation.MarkAsAdmitted();
    backend_call_.set_listener(this);
    backend_call_.set_rules(call_.backend().retry_state().rules());
    backend_call_.retry_state().ResetLimits(backend_call_.Now());

    backend_call_.request_headers() = call_.backend().request_headers();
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
      unread_.push_back({handled_bytes, relay_.response_bytes_});
    while (!unread_.empty() && unread_.front().client_bytes <= relay_.sent_response_bytes()) {
      read_bytes_ = unread_.front().shard_bytes;
      unread_.pop_front();
    }
    const size_t queued = received_bytes_ - read_bytes_;
    if (received_bytes_ < kMinWindowBytes) return queued;
    const size_t credit = call_.client().connection().session().SendCredit(call_.stream());
    window_.Update(
        {read_bytes_, queued, credit, /*may_go_idle=*/true, backend_call_.first_data_delay()},
        call_.worker().loop.now(),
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
  bool ContinueAfterReset() override { return ++relay_.reset_count_ <= kMaxWatchResets; }
  void PrepareRetry() override {
    received_bytes_ = read_bytes_ = 0;
    unread_.clear();
    backend_call_.request_body() = OutgoingBody();
    backend_call_.request_body().Append(
        multiplexer_.Restart(shard_, backend_call_.request_headers()));
  }
  void OnRequestSent() override {
    if (backend_call_.request_body().unsent_size() == 0) relay_.ScheduleUpdate();
  }

  void OnResponseHeaders(HeaderList&& headers, bool end_stream) override {
    if (end_stream) OnResponseEnd(std::move(headers));
  }
  void OnResponseData(absl::string_view bytes) override {
    received_bytes_ += bytes.size();
    multiplexer_.OnResponseBytes(shard_, bytes);
    relay_.Transfer();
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
    ReduceToTrailers(trailers);
    relay_.EnsureResponseStarted();
    call_.EndResponse(std::move(trailers));
    call_.OnBackendDone(nullptr);
  }
  void OnBackendDone(const CallFailure* failure) override {
    if (failure == nullptr) return;
    if (failure->code == absl::StatusCode::kUnavailable && !failure->reset_code)
      return OnUnavailable(*failure);
    relay_.OnFinished();
    call_.OnBackendDone(failure);
  }

  void OnUnavailable(const CallFailure& failure) {
    Cancel();
    has_failed_ = true;
    relay_.ScheduleUpdate();
    multiplexer_.OnShardFailed(shard_, failure);
    relay_.Transfer();
  }

  MultiplexedRelay& relay_;
  Call& call_;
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

MultiplexedRelay::MultiplexedRelay(const ClusterRelayArgs& args)
    : call_(args.call), revisions_(args.revisions) {
  args.stages.shard.OmitShardFromErrors();
}

MultiplexedRelay::~MultiplexedRelay() = default;

void MultiplexedRelay::Begin() {
  // Even once the map is gone, the stream must not prevent a later move that it can follow.
  if (!call_.pool().view->lacks_credentials)
    call_.backend().request_headers().Add(etcd::kMapVersionKey, "0");
  StartMultiplexing();
  Transfer();
}

void MultiplexedRelay::Adopt(ResumableStream& stream, int reset_count) {
  reset_count_ = reset_count;
  StartMultiplexing();
  multiplexer_->Adopt(stream);
  Transfer();
}

void MultiplexedRelay::StartMultiplexing() {
  root_uuid_ = call_.pool().view->cluster_uuid;
  response_bytes_ = call_.response_body().unsent_size();
  multiplexer_ = std::make_unique<WatchMultiplexer>(call_.backend().request_headers(),
                                                    call_.pool().view->shard_map);
}

void MultiplexedRelay::OnRequestData(absl::string_view bytes) {
  call_.backend().request_body().Append(bytes);
  Transfer();
}

void MultiplexedRelay::OnRequestEnd(HeaderList&& /*trailers*/) {}  // The watchers continue.

void MultiplexedRelay::EnsureResponseStarted() {
  if (call_.response_started()) return;
  HeaderList headers;
  headers.Add(":status", "200");
  headers.Add("content-type", "application/grpc");
  call_.StartResponse(headers, /*end_stream=*/false);
}

void MultiplexedRelay::Transfer() {
  if (is_finished_) return;
  multiplexer_->set_map(call_.pool().view->shard_map);
  multiplexer_->SetBacklogged(is_backlogged_);
  OutgoingBody& requests = call_.backend().request_body();
  if (requests.unsent_size() > 0 && multiplexer_->accepts_requests()) {
    multiplexer_->set_clock(revisions_.ClockFor(call_.pool()));
    const absl::string_view slice = requests.unsent_bytes().substr(0, kWatchRequestSliceBytes);
    multiplexer_->OnRequestBytes(slice);
    requests.MarkSent(slice.size());
    if (requests.unsent_size() > 0) ScheduleUpdate();
  }
  for (const auto& [shard, shard_call] : shard_calls_) shard_call->SendRequests();
  SendResponses();
  if (!call_.UpdateBuffers() ||
      multiplexer_->held_response_bytes() > call_.worker().options.replay_buffer_bytes) {
    multiplexer_->ReleaseResponse();
    SendResponses();
    call_.UpdateBuffers();
  }
  if (std::optional<CallFailure> failure = multiplexer_->failure()) {
    if (failure->code == absl::StatusCode::kResourceExhausted)
      call_.backend().OnLimit(Limit::kRequestSize);
    if (const std::string& error = call_.pool().view->shard_map_error; !error.empty())
      absl::StrAppend(&failure->reason, "; ", error);
    return call_.Fail(*std::move(failure));
  }
  if (multiplexer_->has_stream_change(/*opens=*/true)) ScheduleUpdate();
  if (multiplexer_->has_stream_change(/*opens=*/false))
    Schedule(idle_timer_, kIdleWatchStreamTimeout,
             [this] { Update(/*closes_idle_streams=*/true); });
  if (const std::optional<absl::Duration> delay = multiplexer_->retry_delay()) {
    Schedule(retry_timer_, *delay, [this] {
      multiplexer_->set_map(call_.pool().view->shard_map);
      if (!multiplexer_->OnRetryTimer(call_.pool().view->shard_map_error))
        call_.backend().OnLimit(Limit::kRetryWait);
      Transfer();
    });
  }
}

void MultiplexedRelay::SendResponses() {
  std::string responses = multiplexer_->TakeResponses();
  if (responses.empty()) return;
  revisions_.Record(call_.pool(), /*cluster_uuid=*/"", multiplexer_->max_revision());
  if (call_.response_body().unsent_size() == 0 && multiplexer_->mid_response_shard().empty())
    reset_count_ = 0;
  response_bytes_ += responses.size();
  call_.response_body().Append(std::move(responses));
  EnsureResponseStarted();
  call_.OnResponseBodyChanged();
}

void MultiplexedRelay::Schedule(std::optional<EventLoop::TimerId>& timer, absl::Duration delay,
                                std::function<void()> task) {
  if (timer || is_finished_) return;
  timer = call_.worker().loop.AddTimer(delay, [&timer, task = std::move(task)] {
    timer.reset();
    task();
  });
}

void MultiplexedRelay::ScheduleUpdate() {
  Schedule(update_timer_, absl::ZeroDuration(), [this] { Update(/*closes_idle_streams=*/false); });
}

void MultiplexedRelay::Update(bool closes_idle_streams) {
  // Revisions mean nothing to another cluster. The UUID is unknown while the root is unreachable.
  if (root_uuid_.empty()) root_uuid_ = call_.pool().view->cluster_uuid;
  if (root_uuid_ != call_.pool().view->cluster_uuid)
    return call_.Fail({.reason = "the cluster has been replaced", .advice = "reopen the stream"});
  std::erase_if(shard_calls_, [](const auto& entry) { return entry.second->has_failed(); });
  while (!is_finished_) {
    const std::optional<WatchMultiplexer::StreamChange> change =
        multiplexer_->TakeStreamChange(closes_idle_streams);
    if (!change) break;
    const std::string& shard = change->shard;
    shard_calls_.erase(shard);
    if (!change->opens) continue;
    if (const CallContext* const context = call_.pool().FindShard(shard)) {
      shard_calls_[shard] =
          std::make_unique<ShardCall>(this, &call_.worker().PoolOf(*context), shard);
      shard_calls_[shard]->Start();
    } else {
      multiplexer_->OnShardFailed(shard, {.reason = "the shard has been removed"});
    }
  }
  Transfer();
}

void MultiplexedRelay::OnFinished() {
  is_finished_ = true;
  for (const auto& [shard, shard_call] : shard_calls_) shard_call->Cancel();
  for (std::optional<EventLoop::TimerId>* const timer :
       {&update_timer_, &retry_timer_, &idle_timer_}) {
    if (*timer) call_.worker().loop.CancelTimer(*std::exchange(*timer, std::nullopt));
  }
}

size_t MultiplexedRelay::extra_buffered_bytes() const {
  if (multiplexer_ == nullptr) return 0;
  size_t bytes = 0;
  for (const auto& [shard, shard_call] : shard_calls_) bytes += shard_call->buffered_bytes();
  return bytes + multiplexer_->buffered_bytes();
}

std::optional<size_t> MultiplexedRelay::UpdateResponseWindows() {
  size_t queued = 0;
  for (const auto& [shard, shard_call] : shard_calls_) queued += shard_call->UpdateWindow();
  const bool is_backlogged = call_.response_body().unsent_size() > queued + kMaxWatchBacklogBytes;
  if (is_backlogged_ != is_backlogged) ScheduleUpdate();
  is_backlogged_ = is_backlogged;
  return queued;
}

}  // namespace synod::balancer
