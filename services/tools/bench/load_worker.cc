#include "services/tools/bench/load_worker.h"

#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"

namespace synod::bench {

// Starts each call of an open-loop (fixed-rate) run when it is due. Uses a timerfd because the
// event loop's timers have only millisecond resolution.
class LoadWorker::DueTimer final : public EventLoop::Handler {
 public:
  explicit DueTimer(LoadWorker* worker)
      : worker_(worker), fd_(timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK)) {
    SYNOD_CHECK(fd_ >= 0) << "errno=" << errno;
    worker_->loop_.Add(fd_, EPOLLIN, this);
  }
  ~DueTimer() override { close(fd_); }

  void Set(MonotonicTime due) {
    if (due == due_time_) return;
    due_time_ = due;
    const itimerspec when{.it_interval = {}, .it_value = absl::ToTimespec(due.SinceOrigin())};
    SYNOD_CHECK(timerfd_settime(fd_, TFD_TIMER_ABSTIME, &when, nullptr) == 0) << "errno=" << errno;
  }

 private:
  void OnEvents(uint32_t) override {
    uint64_t count;
    [[maybe_unused]] const ssize_t n = read(fd_, &count, sizeof count);
    due_time_.reset();
    worker_->StartDueCalls();
  }

  LoadWorker* const worker_;
  const int fd_;
  std::optional<MonotonicTime> due_time_;  // Unset if the timer is not armed.
};

// A reusable object that runs one call at a time (unrelated to Paxos slots). The number of call
// slots limits the number of calls in flight.
class LoadWorker::CallSlot final : public ClientCall {
 public:
  using Headers = std::array<HeaderList, kOperationCount>;

  CallSlot(LoadWorker* worker, PersistentConnection* connection, const Headers* headers)
      : ClientCall(connection), worker_(worker), headers_(*headers) {}

  void Begin(const DueCall& next) {
    call = next;
    start_time = worker_->loop_.now();
    is_active = true;
    const RequestTemplate& request = *call.spec.request;
    const int64_t key = call.spec.first_key;
    const int64_t mod_revision = is_update() ? worker_->options_.revisions->Get(key) : 0;
    response.clear();
    Start(headers_[static_cast<size_t>(request.operation())],
          request.BuildFrame(key, worker_->value_random_, mod_revision));
  }

  bool is_update() const { return call.spec.request->operation() == Operation::kKubernetes; }

  DueCall call;
  MonotonicTime start_time;  // Later than `call.due_time` if the call waited for a slot.
  bool is_active = false;
  std::string response;  // Kept only if is_update().

 private:
  void OnResponseData(absl::string_view bytes) override {
    if (is_update()) absl::StrAppend(&response, bytes);
  }
  void OnDone(size_t response_bytes, const std::string& error) override {
    is_active = false;
    worker_->Finish(*this, response_bytes, error);
  }
  void OnUnprocessed() override {
    is_active = false;
    worker_->Requeue(*this);
  }

  LoadWorker* const worker_;
  const Headers& headers_;
};

LoadWorker::LoadWorker(LoadWorkerOptions options, Schedule schedule, CallSource source)
    : options_(std::move(options)),
      schedule_(schedule),
      source_(std::move(source)),
      loop_(&clock_),
      due_timer_(std::make_unique<DueTimer>(this)) {
  for (const Endpoint& endpoint : options_.connections) {
    connections_.push_back(
        std::make_unique<PersistentConnection>(&loop_, endpoint, options_.tls, this));
    headers_.push_back(std::make_unique<CallSlot::Headers>());
    for (size_t i = 0; i < kOperationCount; ++i) {
      (*headers_.back())[i] =
          RequestHeaders(endpoint, PathOf(static_cast<Operation>(i)), options_.call_timeout);
    }
  }
  // Interleave the slots of different connections, so that consecutive calls use different
  // connections.
  for (int i = 0; i < options_.in_flight_per_connection; ++i) {
    for (size_t c = 0; c < connections_.size(); ++c) {
      slots_.push_back(std::make_unique<CallSlot>(this, connections_[c].get(), headers_[c].get()));
      disconnected_slots_.push_back(slots_.back().get());
    }
  }
}

LoadWorker::~LoadWorker() = default;

void LoadWorker::Run() {
  start_time_ = clock_.Monotonic();
  for (const auto& connection : connections_) connection->Connect();
  loop_.AddTimer(absl::Seconds(1), [this] { CheckTimeouts(); });
  loop_.Run();
}

void LoadWorker::OnReady(PersistentConnection* connection) {
  const auto first_ready_slot = std::stable_partition(
      disconnected_slots_.begin(), disconnected_slots_.end(),
      [connection](const CallSlot* slot) { return slot->connection() != connection; });
  idle_slots_.insert(idle_slots_.end(), first_ready_slot, disconnected_slots_.end());
  disconnected_slots_.erase(first_ready_slot, disconnected_slots_.end());
  StartDueCalls();
}

LoadWorker::CallSlot* LoadWorker::TakeIdleSlot() {
  while (!idle_slots_.empty()) {
    CallSlot* slot = idle_slots_.front();
    idle_slots_.pop_front();
    if (slot->connection()->is_ready()) return slot;
    disconnected_slots_.push_back(slot);
  }
  return nullptr;
}

std::optional<LoadWorker::DueCall> LoadWorker::TakeDueCall(MonotonicTime now) {
  if (!retry_queue_.empty()) {
    const DueCall call = retry_queue_.back();
    retry_queue_.pop_back();
    return call;
  }
  const std::optional<MonotonicTime> due = schedule_.Take(now);
  if (!due) return std::nullopt;
  const std::optional<CallSpec> spec = source_();
  source_exhausted_ = !spec;
  return spec ? std::optional(DueCall{*spec, *due}) : std::nullopt;
}

void LoadWorker::StartDueCalls() {
  const MonotonicTime now = clock_.Monotonic();
  while (CallSlot* slot = TakeIdleSlot()) {
    const std::optional<DueCall> call = TakeDueCall(now);
    if (!call) {
      idle_slots_.push_front(slot);
      if (schedule_.next_due_time()) due_timer_->Set(*schedule_.next_due_time());
      break;
    }
    ++active_call_count_;
    slot->Begin(*call);
  }
  const bool is_run_over = source_exhausted_ || schedule_.is_finished(now);
  if (is_run_over && active_call_count_ == 0 && retry_queue_.empty()) loop_.Stop();
}

void LoadWorker::Requeue(CallSlot& slot) {
  --active_call_count_;
  retry_queue_.push_back(slot.call);
  idle_slots_.push_back(&slot);
  StartDueCalls();
}

void LoadWorker::Finish(CallSlot& slot, size_t response_bytes, const std::string& error) {
  RecordOutcome(slot, response_bytes, error);
  --active_call_count_;
  idle_slots_.push_back(&slot);
  StartDueCalls();
}

void LoadWorker::RecordOutcome(const CallSlot& slot, size_t response_bytes, std::string error) {
  const absl::Duration latency = clock_.Monotonic() - slot.call.due_time;
  const RequestTemplate& request = *slot.call.spec.request;
  // Count every call that was due during the measurement period, no matter when it ended.
  const bool is_measured = slot.call.due_time >= options_.measurement_start;
  if (error.empty() && response_bytes < request.min_response_bytes()) {
    error = "response is missing keys";
  }
  if (error.empty() && slot.is_update()) {
    const auto updated = options_.revisions->RecordUpdate(slot.call.spec.first_key, slot.response);
    if (!updated.ok()) {
      error = std::string(updated.status().message());
    } else if (!*updated) {
      if (is_measured) ++conflicts_;
      return;
    }
  }
  completed_calls_.store(completed_calls() + 1, std::memory_order_relaxed);
  if (!error.empty()) {
    failed_calls_.store(failed_calls() + 1, std::memory_order_relaxed);
    if (is_measured) ++failures_[error];
    return;
  }
  put_bytes_ += request.put_bytes();
  if (is_measured) latency_[static_cast<size_t>(request.operation())].Add(latency);
  absl::MutexLock lock(&mutex_);
  recent_latency_.Add(latency);
}

Histogram LoadWorker::TakeRecentLatency() {
  absl::MutexLock lock(&mutex_);
  return std::exchange(recent_latency_, Histogram());
}

void LoadWorker::CheckTimeouts() {
  const MonotonicTime now = clock_.Monotonic();
  const bool ends_disconnected =
      schedule_.is_finished(now) && disconnected_slots_.size() == slots_.size();
  if (completed_calls() == 0 && (ends_disconnected || now - start_time_ > options_.call_timeout)) {
    ++failures_[absl::StrCat("no response from ", connections_[0]->endpoint().name, ": ",
                             connections_[0]->last_error())];
    return loop_.Stop();
  }
  // The timeout is sent to the server with each request. Wait one extra second before canceling, so
  // that the server has time to return a more specific error.
  for (const auto& slot : slots_) {
    if (slot->is_active && now - slot->start_time > options_.call_timeout + absl::Seconds(1)) {
      slot->Cancel("timed out waiting for a response");
    }
  }
  const size_t timed_out_count = std::erase_if(retry_queue_, [&](const DueCall& call) {
    return now - call.due_time > options_.call_timeout;
  });
  if (timed_out_count > 0) failures_["timed out waiting for a connection"] += timed_out_count;
  StartDueCalls();
  loop_.AddTimer(absl::Seconds(1), [this] { CheckTimeouts(); });
}

}  // namespace synod::bench
