#include "balancer/cluster/stages/cluster_stage.h"

#include <string>
#include <utility>

#include "balancer/cluster/stages/method_rules.h"
#include "balancer/failover/call_state_machine.h"
#include "common/etcd/errors.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "etcd/kv.pb.h"

namespace synod::balancer {
namespace {

// A stream was healthy if it lasted for kMinHealthyDuration. Without a quorum, a node may take its
// whole request timeout to fail a call, so the stream must have lasted longer than that.
constexpr absl::Duration kMinHealthyDuration = absl::Seconds(1);
constexpr absl::Duration kMinHealthyDurationWithoutQuorum = absl::Seconds(10);

// Each replay of a response starts at its first byte, so a client must not cause too many.
constexpr uint64_t kMaxReplays = 32;

bool IsSingleKeyRead(const etcd::MethodInfo* method, const OutgoingBody& body) {
  constexpr size_t kMaxRequestBytes = 4 << 10;
  if (method == nullptr || method->method != etcd::Method::kRange || !body.can_rewind() ||
      body.buffered_bytes() > kMaxRequestBytes) {
    return false;
  }
  OutgoingBody copy = body;
  copy.Rewind();
  etcdserverpb::RangeRequest request;
  return request.ParseFromString(
             std::string(absl::ClippedSubstr(copy.unsent_bytes(), kGrpcPrefixBytes))) &&
         request.range_end().empty();
}

}  // namespace

bool IsQuorumMissing(const CallStateMachine& call) {
  const View& view = *call.context().view;
  return call.retry_state().rules().max_wait > absl::ZeroDuration() && !view.generic &&
         !HasQuorum(view);
}

// A cluster that has replaced the original has no record of the earlier attempts, so it would
// execute the call again.
Step ClusterStage::Before(CallStateMachine& call) {
  if (call.retry_state().maybe_executed() &&
      call.route().view->cluster_uuid != call.context().view->cluster_uuid)
    return Step::Fail({.reason = call.last_failure()});
  return Step::Continue();
}

// A node may restart as a member of another cluster before the control plane notices. This header
// lets such a node reject the request.
void ClusterStage::OnSend(CallStateMachine& call) {
  const std::string& uuid = call.route().view->cluster_uuid;
  if (!uuid.empty()) call.request_headers().SetOrAdd(etcd::kClusterKey, uuid);
}

Verdict ClusterStage::After(CallStateMachine& call, AttemptError& error) {
  if (!error.retryable) return Verdict::Accept();

  // A replay that has started counts as progress. It delivers nothing new while its client is
  // paused, and the pause may outlast several nodes.
  has_advanced_ |= error.has_response_begun && !call.request_headers().Get(kOriginKey).empty();
  CreditProgress(call);

  // Suspect the call of crashing the node only if the leader has not changed. A read that spans an
  // election is slow because of the election, not because it is expensive.
  if (call.route().view->leader_ballot_round != call.context().view->leader_ballot_round)
    error.retryable->time_until_close = absl::ZeroDuration();
  return Verdict::Accept();
}

bool ClusterStage::Observe(CallStateMachine& call, Event event) {
  if (event == Event::kMove) CreditProgress(call);
  return false;
}

void ClusterStage::CreditProgress(CallStateMachine& call) {
  const MonotonicTime now = call.Now();
  if (std::exchange(has_advanced_, false) && call.attempt_count() < kMaxReplays)
    call.retry_state().ResetLimits(now);

  if (call.route().method_class != MethodClass::kStream || !call.has_connected()) return;
  if (method_->retry_policy == etcd::RetryPolicy::kAlways) return;  // The call is finite.
  const absl::Duration min_duration =
      HasQuorum(*call.context().view) ? kMinHealthyDuration : kMinHealthyDurationWithoutQuorum;
  if (now - call.attempt_start_time() >= min_duration) call.retry_state().ResetLimits(now);
}

bool ClusterStage::ExcusesSilence(const CallStateMachine& call, absl::Duration silence) const {
  if (method_ == nullptr) return false;

  // A node that completes such calls on other connections is only slowing down an expensive client.
  const MethodClassStats& stats = call.route().backend->stats->ForClass(call.route().load_class);
  if (call.Now().SinceOrigin() - absl::Seconds(stats.last_success_second.load()) < silence / 2)
    return true;

  const View& view = *call.context().view;
  if (!call.traits().latency_reflects_backend || method_->method == etcd::Method::kCompact)
    return true;
  if (view.ConfirmedLeader() == nullptr || !HasQuorum(view)) return true;

  // A large read may just be slow, so it moves only once other calls have had its node ejected.
  return call.retry_state().rules().may_crash_backend &&
         IsReady(view, call.route().backend->address) &&
         !IsSingleKeyRead(method_, call.request_body());
}

std::optional<CallFailure> ClusterStage::FindOutage(const CallStateMachine& call) const {
  const View& view = *call.context().view;
  if (view.backends.empty() && !view.shard_map_error.empty())
    return CallFailure{.reason = view.shard_map_error};
  if (IsQuorumMissing(call))
    return CallFailure{.reason = DescribeMissingQuorum(view), .is_missing_quorum = true};
  return std::nullopt;
}

void ClusterStage::AdjustFailure(const CallStateMachine& call, CallFailure& failure) const {
  // Any other code would tell the client that nothing happened.
  if (call.is_write() && call.may_have_executed() && failure.code != absl::StatusCode::kUnavailable)
    failure = {.reason = std::move(failure.reason)};
  if (failure.is_missing_quorum && RequiresLeader(call.request_headers()))
    failure.exact_message = MessageOf(etcd::Error::kNoLeader);
  if (method_ == nullptr) return;

  // A session does not make it safe for the client to retry, because that retry is a new write.
  // etcd ignores request IDs.
  const bool is_deduplicated =
      !call.context().view->generic && HasRequestId(call.request_headers());
  failure.is_safe_to_repeat =
      method_->kind == etcd::MethodKind::kStream || etcd::IsIdempotent(method_, is_deduplicated);
}

}  // namespace synod::balancer
