#include "balancer/cluster/switch/switch_stage.h"

#include <algorithm>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "balancer/cluster/requests/request_stages.h"
#include "balancer/cluster/stages/method_rules.h"
#include "balancer/cluster/streams/resumable_stream.h"
#include "common/base/check.h"
#include "common/base/escaping.h"
#include "common/etcd/errors.h"
#include "common/etcd/metadata.h"
#include "common/etcd/queue_entry.h"
#include "etcd/lock.pb.h"

namespace synod::balancer {
namespace {

// Even with --retry-max-wait=0, a call outlasts a switch.
constexpr absl::Duration kMinSwitchWait = absl::Seconds(5);
// etcd ignores the request while any watcher of the stream is behind, or starts in the future.
constexpr absl::Duration kCheckpointInterval = absl::Seconds(5);
// After this time, the watchers continue from their earlier positions, unless those are compacted.
constexpr absl::Duration kMaxLastCheckpointDelay = absl::Seconds(1);

}  // namespace

// Only etcd can check the token of a MemberList call. The fence does not stop changes of users, so
// they would be lost; the standby rejects them.
bool PassesThroughToEtcd(const etcd::MethodInfo& method, const HeaderList& headers) {
  const bool has_token =
      !FindClientMetadata(headers, etcd::kTokenKey).empty() || headers.Has(etcd::kAuthorizationKey);
  if (absl::StartsWith(method.path, "/etcdserverpb.Cluster/") &&
      !(method.method == etcd::Method::kMemberList && has_token))
    return false;
  if (absl::StartsWith(method.path, "/etcdserverpb.Auth/") &&
      method.kind != etcd::MethodKind::kRead)
    return false;
  return (absl::StartsWith(method.path, "/etcdserverpb.") ||
          absl::StartsWith(method.path, "/v3")) &&
         FindClientMetadata(headers, etcd::kShardKey).empty();
}

SwitchStage::SwitchStage(SwitchTracker* tracker, BackendCall* call, const etcd::MethodInfo* method)
    : tracker_(*tracker),
      call_(*call),
      method_(*method),
      is_stream_(ResumableStream::Supports(method->method)),
      is_candidate_(method->method == etcd::Method::kLock ||
                    method->method == etcd::Method::kCampaign),
      is_administrative_(method->kind == etcd::MethodKind::kMemberLocal ||
                         method->method == etcd::Method::kAlarm ||
                         method->method == etcd::Method::kAuthenticate),
      start_time_(tracker->Now()) {}

void SwitchStage::OnSwitchProgress() {
  ReadQueueKey();
  if (state_ != State::kSent) return call_.Resume();
  if (tracker_.has_switched() || !filter_->ReleaseProvenRenewals()) call_.Review();
}

// --- Before an attempt ---------------------------------------------------------------------------

Step SwitchStage::Before(CallStateMachine& /*call*/) {
  switch (state_) {
    case State::kNew:
      return EnterEtcd();
    case State::kWaiting:
    case State::kHeld:
      return ContinueWaiting();
    case State::kLeaving:
      EnterSynod();
      break;
    case State::kSent:  // Another member of etcd is being tried.
    case State::kDone:
      break;
  }
  return Step::Continue();
}

Step SwitchStage::EnterEtcd() {
  tracker_.Add(this);
  RetryState& retries = call_.retry_state();
  is_idempotent_in_synod_ = retries.rules().idempotent;
  retries.set_idempotent(etcd::IsIdempotent(&method_, /*has_request_id=*/false));
  // With this header, etcd does not take the balancer's certificate for the client's identity.
  call_.request_headers().SetOrAdd(kGatewayHeader, "*/*");
  call_.EnterContext(tracker_.etcd());

  if (start_time_ <= usable_until()) return SendOrHold();
  state_ = State::kWaiting;
  AwaitProof();
  return Step::Wait();
}

Step SwitchStage::ContinueWaiting() {
  if (tracker_.has_switched()) {
    EnterSynod();
    return Step::Continue();
  }

  const SwitchOutlook& outlook = tracker_.outlook();
  if (HasWaitedTooLong(start_time_) || Now() >= call_.retry_state().last_useful_time() ||
      (outlook.conflict && !is_administrative_))
    return Step::Fail(UncertaintyFailure());
  const bool is_proven = state_ == State::kWaiting ? start_time_ <= usable_until()
                                                   : hold_time_ <= outlook.writable_time;
  return is_proven ? SendOrHold() : Step::Wait();
}

Step SwitchStage::SendOrHold() {
  StopWaiting();
  const bool is_write = is_candidate_ || method_.kind == etcd::MethodKind::kWrite;
  if (is_write && !is_administrative_ && tracker_.outlook().holds_writes) {
    Hold();
    return Step::Wait();
  }

  state_ = State::kSent;
  call_.retry_state().ResetLimits(Now());
  return Step::Continue();
}

void SwitchStage::Hold() {
  state_ = State::kHeld;
  hold_time_ = Now();
}

void SwitchStage::EnterSynod() {
  SYNOD_CHECK(tracker_.has_switched());
  Finish();
  call_.retry_state().set_idempotent(is_idempotent_in_synod_);
  call_.request_headers().RemoveIf([](absl::string_view name) { return name == kGatewayHeader; });
  call_.EnterContext(tracker_.synod());
}

// An operator must be able to examine and disarm an etcd that has an alarm or no quorum.
MonotonicTime SwitchStage::usable_until() const {
  const SwitchOutlook& outlook = tracker_.outlook();
  return is_administrative_ ? std::max(outlook.current_until, outlook.uncommitted_time)
                            : outlook.current_until;
}

bool SwitchStage::HasWaitedTooLong(MonotonicTime since) const {
  const absl::Duration limit = std::max(tracker_.synod().worker.options.max_wait, kMinSwitchWait);
  return tracker_.Now() >= since + limit;
}

// --- While etcd has the call ---------------------------------------------------------------------

Verdict SwitchStage::During(CallStateMachine& /*call*/) {
  if (state_ != State::kSent) return Verdict::Accept();
  if (tracker_.has_switched()) return AwaitLastCheckpoint() ? Verdict::Accept() : LeaveEtcd();
  if (is_candidate_) return ReviewCandidate();
  return is_stream_ ? ReviewStream() : Verdict::Accept();
}

// A candidate would wait forever in an etcd from which a standby has taken over.
Verdict SwitchStage::ReviewCandidate() {
  const SwitchOutlook& outlook = tracker_.outlook();
  if (outlook.conflict ||
      (outlook.is_fenced &&
       HasWaitedTooLong(std::max(outlook.current_until, outlook.uncommitted_time))))
    return Verdict::Fail(UncertaintyFailure());
  return Verdict::Accept();
}

// A watcher on a fenced etcd would miss Synod's events without noticing.
Verdict SwitchStage::ReviewStream() {
  if (tracker_.outlook().conflict || HasWaitedTooLong(usable_until()))
    return Verdict::Fail(UncertaintyFailure());

  if (stream_ != nullptr &&
      (tracker_.IsSwitching() || Now() >= checkpoint_time_ + kCheckpointInterval)) {
    checkpoint_time_ = Now();
    stream_->RequestCheckpoint();
  }
  return Verdict::Accept();
}

bool SwitchStage::AwaitLastCheckpoint() {
  if (stream_ == nullptr || !call_.is_open()) return false;
  if (!last_checkpoint_deadline_) {
    last_checkpoint_deadline_ = Now() + kMaxLastCheckpointDelay;
    stream_->RequestLastCheckpoint(tracker_.outlook().revision);
    AwaitProof();
  }
  return stream_->AwaitsLastCheckpoint() && Now() < *last_checkpoint_deadline_;
}

Verdict SwitchStage::LeaveEtcd() {
  const bool is_open = call_.is_open();
  if (is_candidate_) {
    if (is_open && (queue_key_.value_or("").empty() || !call_.CanRetry())) {
      return Verdict::Fail({.reason =
                                "Synod has taken over from etcd, and a call without a lease, or "
                                "with a compressed or large request, cannot keep its place",
                            .advice = "repeat the call"});
    }
    if (!call_.CanRetry()) return Verdict::Accept();
    if (is_open) call_.request_headers().SetOrAdd(etcd::kAlreadyQueuedKey, "1");
  } else {
    // Only etcd's response tells whether a write came before the fence.
    const bool is_repeatable = is_stream_ || call_.retry_state().rules().idempotent;
    if (is_open && !is_repeatable) return Verdict::Accept();
    if (!call_.CanRetry()) {
      if (!is_stream_) return Verdict::Accept();
      return Verdict::Fail(
          {.reason = "Synod has taken over from etcd", .advice = "reopen the stream"});
    }
    if (is_open) call_.retry_state().OnMoved(call_.route(), /*is_sent=*/true);
  }

  state_ = State::kLeaving;
  return Verdict::Retry();
}

void SwitchStage::ReadQueueKey() {
  if (!is_candidate_ || queue_key_ || !call_.request_body().ended()) return;
  queue_key_.emplace();
  if (!call_.request_body().can_rewind()) return;
  OutgoingBody body = call_.request_body();
  body.Rewind();
  // A CampaignRequest begins with the same fields. Without a lease, etcd grants one of its own.
  v3lockpb::LockRequest request;
  if (!ParseUnaryMessage(body.unsent_bytes(), request) || request.lease() == 0) return;
  const auto lease = static_cast<uint64_t>(request.lease());
  queue_key_ = request.lease() > 0 ? absl::StrCat(request.name(), "/", absl::Hex(lease))
                                   : absl::StrCat(request.name(), "/-", absl::Hex(-lease));
}

// --- After an attempt ----------------------------------------------------------------------------

// Outside a switch, the fence's errors come from alarms of etcd's own, and the client must see
// them.
Verdict SwitchStage::After(CallStateMachine& call, AttemptError& error) {
  if (state_ != State::kSent || error.response == nullptr ||
      (!tracker_.IsSwitching() && !tracker_.has_switched()))
    return Verdict::Accept();
  const std::string message = PercentDecode(error.response->Get("grpc-message"));
  if (message != MessageOf(etcd::Error::kCorrupt) && message != MessageOf(etcd::Error::kNoSpace))
    return Verdict::Accept();

  if (!call.CanRetry()) {
    call.retry_state().OnMoved(call.route(), /*is_sent=*/true);
    return Verdict::Fail({.reason = "etcd is fenced for a switch to Synod"});
  }
  Hold();
  return Verdict::Retry();
}

bool SwitchStage::Observe(CallStateMachine& /*call*/, Event event) {
  if (event != Event::kFinished) return false;
  // A fenced etcd cannot delete the key of a candidate, which would then block the queue.
  if (state_ == State::kSent && tracker_.IsSwitching() && !queue_key_.value_or("").empty())
    tracker_.WithdrawAfterSwitch(*queue_key_);
  Finish();
  return false;
}

void SwitchStage::Finish() {
  state_ = State::kDone;
  tracker_.Remove(this);
}

}  // namespace synod::balancer
