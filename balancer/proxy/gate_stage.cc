#include "balancer/proxy/gate_stage.h"

#include <algorithm>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"

namespace synod::balancer {
namespace {

// A unary request is complete at once, and a unary response ends soon after it has begun.
constexpr absl::Duration kMaxUnaryTransferTime = absl::Milliseconds(100);
// A method that has never responded may be unary or a stream, and gets this long to respond.
constexpr absl::Duration kMaxUnknownMethodTime = absl::Seconds(5);
// The gate's own decision about a call that has waited too long should come first.
constexpr absl::Duration kQueueTimeoutMargin = absl::Milliseconds(1);

}  // namespace

// --- Entering ------------------------------------------------------------------------------------

Step GateStage::Before(CallStateMachine& call) {
  if (wait_ != nullptr) return EndWait();
  SYNOD_CHECK(gate_ == nullptr) << "the previous attempt still has a slot";
  if (call.route().backend == nullptr) return Step::Continue();

  BackendGate& gate = call.route().backend->stats->gate;
  if (!CountsAsLoad(gate, /*age=*/absl::ZeroDuration())) return Step::Continue();
  if (!gate.TryEnter(Describe())) return EnterLimitedGate(gate);
  gate_ = &gate;
  return Step::Continue();
}

Step GateStage::EnterLimitedGate(BackendGate& gate) {
  auto wait = std::make_unique<Wait>(&call_.pool().worker.loop);
  ticket_.client = client_;
  ticket_.on_dequeued = [this, poster = wait->scope.poster()](BackendGate::Admission decision) {
    poster.Post([this, decision] {
      wait_->decision = decision;
      call_.Resume();
    });
  };

  BackendGate::Call description = Describe();
  queue_time_ = std::min(queue_time_, call_.Now());
  if (!description.has_deadline()) description.start_time = queue_time_;
  const BackendGate::Admission admission = gate.Enter(ticket_, description, call_.Now());

  using enum BackendGate::Admission::Kind;
  if (admission.kind != kAdmitted && admission.kind != kQueued) return Reject(admission);
  gate_ = &gate;
  if (admission.kind == kAdmitted) return Step::Continue();
  wait_ = std::move(wait);
  return Step::Wait(admission.delay + kQueueTimeoutMargin);
}

// Without a decision of the gate, the wait has timed out or a better backend has appeared.
Step GateStage::EndWait() {
  const std::optional<BackendGate::Admission> decision = std::exchange(wait_, nullptr)->decision;
  if (decision && decision->kind == BackendGate::Admission::Kind::kAdmitted)
    return Step::Continue();
  Leave();
  return decision ? Reject(*decision) : Step::Restart();
}

Step GateStage::Reject(const BackendGate::Admission& admission) {
  const Backend& backend = *call_.route().backend;
  call_.ForgetBackend();

  // A backend that fails its health checks is used only as a last resort.
  if (admission.kind == BackendGate::Admission::Kind::kUnresponsive || backend.is_last_resort) {
    return Step::Fail({.reason = absl::StrCat("backend ", backend.NameAndAddress(),
                                              " is not responding to its calls in time"),
                       .advice = "retry later, and check the backend and what it depends on"});
  }

  const std::string effect =
      Describe().has_deadline()
          ? "the call could not finish in time"
          : absl::StrCat("the call would have to wait for more than ",
                         absl::FormatDuration(BackendGate::kMaxWaitWithoutDeadline));
  // The jitter keeps the rejected calls from returning together.
  PoolContext& pool = call_.pool();
  return Step::Fail(
      {.code = absl::StatusCode::kResourceExhausted,
       .reason = absl::StrCat("pool ", pool.view->pool, " is overloaded, and ", effect),
       .advice = "retry later, or add backends",
       .shedding = Shedding::kOverload,
       .retry_delay = admission.delay * (1 + pool.worker.random.NextDouble())});
}

BackendGate::Call GateStage::Describe() const {
  return {call_.request_headers().Get(":path"), call_.retry_state().rules().timeout,
          call_.start_time()};
}

// The type of a generic method is unknown, and a method is taken for a stream if its calls last
// long. That matters only under a fixed limit, which would otherwise be used up by silent streams.
// The calls of a slow unary method last long too.
bool GateStage::CountsAsLoad(const BackendGate& gate, absl::Duration age) const {
  if (rule_.is_long_poll) return false;
  const PoolContext& pool = call_.pool();
  const auto method = static_cast<size_t>(call_.method_id());
  if (!gate.has_fixed_limit() || !pool.view->long_lived_methods[method]) return true;
  return (call_.method_id() == MethodId::kOther && age < kMaxUnknownMethodTime) ||
         pool.stats->unary_methods[method];
}

// --- Leaving -------------------------------------------------------------------------------------

void GateStage::Leave() {
  std::exchange(gate_, nullptr)->Leave(ticket_, call_.Now());
}

bool GateStage::Observe(CallStateMachine& call, Event event) {
  if (wait_ != nullptr) {
    if (event == Event::kWaitCanceled) {
      wait_.reset();
      Leave();
    }
    return (event == Event::kNewView && HasBackendChanged()) ||
           (event == Event::kSweep && HasOtherBackendRoom());
  }

  // A stream does not count toward a limit.
  if (gate_ != nullptr && call.is_open() &&
      (event == Event::kStream || (event == Event::kSweep && LooksLikeStream())))
    Leave();
  return false;
}

bool GateStage::LooksLikeStream() const {
  const absl::Duration age = call_.Now() - call_.attempt_start_time();
  const absl::Duration transfer_time =
      call_.request_body().ended() ? age - call_.first_data_delay() : age;
  return transfer_time > kMaxUnaryTransferTime || !CountsAsLoad(*gate_, age);
}

bool GateStage::HasBackendChanged() const {
  const Backend& before = *call_.route().backend;
  const Backend* const now = call_.context().view->Find(before.address);
  return now == nullptr || now->state != before.state || call_.HasLostOwner();
}

bool GateStage::HasOtherBackendRoom() const {
  if (!call_.hash_key().empty() || call_.context().view->ownership) return false;
  const BackendGate::Call description = Describe();
  const Route route = call_.context().router.Pick(
      {.path = description.path, .method = call_.method_id(), .timeout = description.timeout},
      call_.Now());
  return route.backend != nullptr && route.backend->address != call_.route().backend->address &&
         !call_.retry_state().HasTried(*route.backend) &&
         route.backend->stats->gate.OutlookFor(description) == BackendGate::Outlook::kRoom;
}

CallResult GateStage::OnAttemptEnded(CallResult result, std::optional<absl::StatusCode> code) {
  queue_time_ = MonotonicTime::InfiniteFuture();
  if (gate_ == nullptr) return result;

  // A server ends an expired call with DEADLINE_EXCEEDED or with a reset, unless the client does.
  const bool succeeded = result == CallResult::kCompleted;
  const bool is_miss =
      !succeeded && result != CallResult::kFailed &&
      code.value_or(absl::StatusCode::kDeadlineExceeded) == absl::StatusCode::kDeadlineExceeded &&
      call_.received_bytes() == 0 && call_.IsPastDeadline();
  const MonotonicTime now = call_.Now();
  const MonotonicTime sent_time = call_.request_sent_time();
  const bool was_sent = call_.attempt_start_time() <= sent_time && sent_time <= now;
  if (!was_sent || (!succeeded && !is_miss)) {
    Leave();
    return result;
  }

  BackendGate& gate = *std::exchange(gate_, nullptr);
  if (succeeded && gate.has_fixed_limit()) {
    // A method gets its ID with its first success, which may be this one.
    PoolContext& pool = call_.pool();
    const MethodId method = pool.stats->generic_methods.Find(
        call_.request_headers().Get(":path"), /*exists=*/true, pool.generic_method_cache);
    pool.stats->unary_methods[static_cast<size_t>(method)] = true;
  }

  const MonotonicTime end_time =
      call_.received_bytes() > 0 ? std::max(call_.first_data_time(), sent_time) : now;
  const bool is_saturated =
      gate.Finish(ticket_, Describe(), {is_miss, end_time - sent_time, call_.concurrency()}, now);
  // Saturation is not a fault, and ejecting the backend would only overload the others.
  return is_saturated ? CallResult::kClientCancelled : result;
}

}  // namespace synod::balancer
