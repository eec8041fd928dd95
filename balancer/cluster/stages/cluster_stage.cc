#include "balancer/cluster/stages/cluster_stage.h"

#include <algorithm>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "balancer/failover/call_state_machine.h"
#include "balancer/cluster/streams/resumable_stream.h"
#include "common/base/check.h"
#include "common/etcd/continuation.h"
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

// A client that requires a leader wants to learn of an outage. Like etcd, the balancer tolerates
// three election timeouts without a leader.
constexpr absl::Duration kMaxWaitIfLeaderRequired = absl::Seconds(3);

// Calls that diagnose the cluster or save its data must not wait for the cluster to recover.
bool WaitsForRecovery(const etcd::MethodInfo& info) {
  if (info.method == etcd::Method::kHealthCheck) return false;
  return info.kind == etcd::MethodKind::kRead || info.kind == etcd::MethodKind::kWrite ||
         info.retry_policy == etcd::RetryPolicy::kWithSession ||
         info.method == etcd::Method::kRangeStream || ResumableStream::Supports(info.method);
}

// Only a read whose work grows with the stored data is suspected of crashing a node. Other calls
// are slow because they wait, as Authenticate does for bcrypt.
bool MayCrashBackend(etcd::Method method) {
  using enum etcd::Method;
  return method == kRange || method == kRangeStream || method == kHash || method == kHashKv ||
         method == kLeaseTimeToLive || method == kLeaseLeases || method == kLeader ||
         method == kUsage;
}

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

// Returns true if these headers, which start a response body, show that the node has accepted the
// credentials. A node rejects those of a gRPC call with a trailers-only response.
bool ProvesAdmission(const HeaderList& headers) {
  return IsGrpcContentType(headers.Get("content-type")) || !headers.Get(kOriginKey).empty();
}

void RemoveSession(HeaderList& headers) {
  headers.RemoveIf([](absl::string_view name) { return name == etcd::kSessionKey; });
}

}  // namespace

absl::string_view FindClientMetadata(const HeaderList& headers, absl::string_view name) {
  const absl::string_view value = headers.Get(name);
  if (value.data() != nullptr || !etcd::IsGatewayPath(headers.Get(":path"))) return value;
  return headers.Get(absl::StrCat("grpc-metadata-", name));
}

bool HasRequestId(const HeaderList& headers) {
  return FindClientMetadata(headers, etcd::kRequestIdKey).data() != nullptr;
}

bool RequiresLeader(const HeaderList& headers) {
  return headers.Get(etcd::kHasLeaderKey) == "true";
}

bool IsClusterWide(etcd::Method method) {
  return (method >= etcd::Method::kAddShard && method <= etcd::Method::kListShards) ||
         etcd::IsStoreMethod(method);
}

RetryRules ChooseRetryRules(const etcd::MethodInfo* method, const HeaderList& headers,
                            absl::Duration max_wait) {
  if (RequiresLeader(headers)) max_wait = std::min(max_wait, kMaxWaitIfLeaderRequired);
  return {
      .idempotent = etcd::IsIdempotent(method, HasRequestId(headers)),
      .may_crash_backend = method != nullptr && MayCrashBackend(method->method),
      .max_wait = method != nullptr && WaitsForRecovery(*method) ? max_wait : absl::ZeroDuration(),
      .timeout = ParseGrpcTimeout(headers.Get("grpc-timeout")).value_or(absl::InfiniteDuration())};
}

std::unique_ptr<PoolProtocol> MakePoolProtocol(CallStateMachine* call, MonotonicTime now) {
  if (call->method() == nullptr && call->context().view->generic) return nullptr;
  return std::make_unique<ClusterFailover>(call, now);
}

bool ClusterFailover::is_write() const {
  const etcd::MethodInfo* const info = call_.method();
  if (info == nullptr || info->retry_policy == etcd::RetryPolicy::kAlways) return false;
  return info->kind == etcd::MethodKind::kWrite ||
         info->retry_policy == etcd::RetryPolicy::kWithSession;
}

bool ClusterFailover::is_renewal() const {
  return call_.method() != nullptr && call_.method()->method == etcd::Method::kLeaseKeepAlive;
}

// --- Starting an attempt -------------------------------------------------------------------------

bool ClusterFailover::PrepareRouting() {
  // Fail if the cluster has been replaced. The new cluster has no record of the earlier attempts,
  // so it would execute the call again.
  if (call_.retry_state().maybe_executed() &&
      call_.route().view->cluster_uuid != call_.context().view->cluster_uuid) {
    call_.Fail({.reason = call_.last_failure()});
    return false;
  }

  if (shard_selector_ == nullptr || IsBoundToShard()) return true;
  if (!shard_selector_->SelectShard()) return false;
  if (!std::exchange(needs_slot_, false)) return true;
  StartInSession();
  return false;
}

void ClusterFailover::AddHeaders() {
  HeaderList& headers = call_.request_headers();
  // A node may restart as a member of another cluster before the control plane notices. This header
  // lets such a node reject the request.
  const std::string& uuid = call_.route().view->cluster_uuid;
  if (!uuid.empty()) headers.SetOrAdd(etcd::kClusterKey, uuid);
  if (call_.context().shard_map() != nullptr) GetOrCreateShardSelector().AddHeaders(headers);
  if (!slot_) return;

  // Give each attempt of a Lock or Campaign call a new sequence number. Every attempt must be
  // executed, because its node has to wait.
  if (call_.attempt_count() > 0 && call_.method()->retry_policy == etcd::RetryPolicy::kWithSession)
    slot_->Supersede();
  headers.SetOrAdd(etcd::kSessionKey, etcd::FormatSessionWrite(slot_->Id()), /*never_index=*/true);
}

// Tells the node when the client presented its token, which may have expired since then.
void ClusterFailover::OnConnected() {
  if (call_.attempt_count() <= 1 && !was_admitted_) return;
  HeaderList& headers = call_.request_headers();
  const std::string& voucher = call_.route().view->voucher;
  const bool has_certificate = headers.Has(etcd::kForwardedKey);
  if (call_.method() == nullptr || (voucher.empty() && !has_certificate)) return;

  if (has_certificate && headers.Get(etcd::kContinuationKey).empty()) {
    headers.RemoveIf([](absl::string_view name) { return name == etcd::kForwardedKey; });
    headers.Add(etcd::kForwardedKey, etcd::kForwardedContinuation);
  }
  if (headers.Get(etcd::kVoucherKey) != voucher)
    headers.SetOrAdd(etcd::kVoucherKey, voucher, /*never_index=*/true);
  headers.SetOrAdd(etcd::kContinuationKey,
                   etcd::FormatContinuation({call_.Now() - token_time_, was_admitted_}),
                   /*never_index=*/true);
}

void ClusterFailover::ContinueFrom(const ClusterFailover& original) {
  token_time_ = original.token_time_;
  was_admitted_ = original.was_admitted_;
}

// --- Sessions ------------------------------------------------------------------------------------

// Skips the session if the call is never retried or is safe to retry without one. A write with the
// client's own request ID is already deduplicated, even across balancers.
void ClusterFailover::StartInSession() {
  using enum etcd::RetryPolicy;
  const etcd::RetryPolicy policy = call_.method()->retry_policy;
  if (call_.retry_state().rules().max_wait == absl::ZeroDuration() || policy == kAlways ||
      policy == kNever || HasRequestId(call_.request_headers())) {
    return call_.Start();
  }

  // A slot is usually available at once, so the timer starts only if it is not.
  wait_ = Wait::kSession;
  call_.Suspend();
  call_.owner().RequestSessionSlot();
  if (IsAwaiting(Wait::kSession))
    call_.SuspendFor(call_.retry_state().wait_deadline() - call_.Now());
}

void ClusterFailover::OnSessionSlot(std::optional<SessionPool::Slot> slot) {
  call_.retry_state().set_idempotent(slot.has_value());
  if (slot) {
    slot_.emplace(*std::move(slot));
  } else {
    ++call_.context().counters.unprotected_writes_total;
  }
  call_.Start();
}

void ClusterFailover::RenewSession() {
  slot_->MarkExpired();
  slot_.reset();
  call_.owner().OnSessionExpired();
  call_.Cancel(CallResult::kClientError);
  if (!call_.owner().CanRetry() || !call_.retry_state().OnSessionExpired())
    return call_.Fail({.reason = "the cluster has evicted the session of this write"});

  RemoveSession(call_.request_headers());
  call_.owner().PrepareRetry();
  StartInSession();
}

void ClusterFailover::DropSessionSlot() {
  if (!slot_) return;
  slot_.reset();
  needs_slot_ = true;
  RemoveSession(call_.request_headers());
}

// --- Responses and failures ----------------------------------------------------------------------

void ClusterFailover::OnResponseBegun(const HeaderList& headers) {
  if (ProvesAdmission(headers)) was_admitted_ = true;
}

bool ClusterFailover::InterceptInstruction(const HeaderList& response,
                                           const std::optional<rpc::Outcome>& outcome) {
  if (!outcome || call_.method() == nullptr) return false;
  if (const auto redirect = etcd::ParseShardRedirect(response.Get(etcd::kRedirectKey))) {
    OnRedirect(*redirect, *outcome);
    return true;
  }
  if (!slot_ || outcome->reason != rpc::Reason::kNoSession) return false;
  RenewSession();
  return true;
}

bool ClusterFailover::InterceptMisleadingError(const HeaderList& response, CallResult result,
                                               const std::optional<rpc::Outcome>& outcome) {
  if (CoversEarlierAttempts(response, outcome.value_or(rpc::Outcome()))) return false;
  const auto code = static_cast<int>(FindStatusCode(response).value_or(absl::StatusCode::kOk));
  call_.Discard(result, response);
  // The backend's message is omitted, because some clients search for it to recognize an error.
  call_.Fail({.reason = absl::StrCat("backend ", call_.route().backend->NameAndAddress(),
                                     " rejected a retry with status code ", code,
                                     "; previous attempt: ", call_.last_failure())});
  return true;
}

bool ClusterFailover::CoversEarlierAttempts(const HeaderList& response,
                                            const rpc::Outcome& outcome) const {
  // Each attempt of a Lock or Campaign call has a stored result of its own.
  if (outcome.is_stored) return call_.method()->retry_policy == etcd::RetryPolicy::kWithRequestId;
  const auto code = ParseGrpcStatus(response.Get("grpc-status"));
  // A node uses UNKNOWN for a failure that follows the write, such as the expiry of a lock's lease.
  if (code == absl::StatusCode::kUnknown) return outcome.execution == rpc::Execution::kUnknown;
  return code == absl::StatusCode::kUnavailable;
}

void ClusterFailover::OnStreamClosed(FailedAttempt& attempt, bool has_response_begun) {
  // A replay that has started counts as progress. It delivers nothing new while its client is
  // paused, and the pause may outlast several nodes.
  has_advanced_ |= has_response_begun && !call_.request_headers().Get(kOriginKey).empty();

  // Suspect the call of crashing the node only if the leader has not changed. A read that spans an
  // election is slow because of the election, not because it is expensive.
  if (call_.route().view->leader_ballot_round != call_.context().view->leader_ballot_round)
    attempt.time_until_close = absl::ZeroDuration();
}

void ClusterFailover::CreditProgress() {
  const MonotonicTime now = call_.Now();
  if (std::exchange(has_advanced_, false) && call_.attempt_count() < kMaxReplays)
    call_.retry_state().ResetLimits(now);

  if (call_.route().method_class != MethodClass::kStream || !call_.has_connected()) return;
  if (call_.method()->retry_policy == etcd::RetryPolicy::kAlways) return;  // The call is finite.
  const absl::Duration min_duration =
      HasQuorum(*call_.context().view) ? kMinHealthyDuration : kMinHealthyDurationWithoutQuorum;
  if (now - call_.attempt_start_time() >= min_duration) call_.retry_state().ResetLimits(now);
}

bool ClusterFailover::IsQuorumMissing() const {
  return call_.retry_state().rules().max_wait > absl::ZeroDuration() &&
         !call_.context().view->generic && !HasQuorum(*call_.context().view);
}

std::optional<CallFailure> ClusterFailover::ExplainOutage() const {
  const View& view = *call_.context().view;
  if (view.backends.empty() && !view.shard_map_error.empty())
    return CallFailure{.reason = view.shard_map_error};
  if (IsQuorumMissing())
    return CallFailure{.reason = DescribeMissingQuorum(view), .is_missing_quorum = true};
  return std::nullopt;
}

// --- Waiting -------------------------------------------------------------------------------------

// The duration of Authenticate depends on the bcrypt cost.
bool ClusterFailover::IsTimed() const {
  const etcd::MethodInfo* const info = call_.method();
  return info == nullptr ||
         (info->method != etcd::Method::kAuthenticate && !IsClusterWide(info->method));
}

bool ClusterFailover::HasReasonToBeSlow(absl::Duration silence) {
  if (call_.method() == nullptr) return false;

  // A node that completes such calls on other connections is only slowing down an expensive client.
  const MethodClassStats& stats = call_.route().backend->stats->ForClass(call_.route().load_class);
  if (call_.Now().SinceOrigin() - absl::Seconds(stats.last_success_second.load()) < silence / 2)
    return true;

  const View& view = *call_.context().view;
  if (!IsTimed() || call_.method()->method == etcd::Method::kCompact) return true;
  if (view.ConfirmedLeader() == nullptr || !HasQuorum(view)) return true;
  if (call_.context().shard_map() != nullptr && GetOrCreateShardSelector().MayAwaitOtherShard())
    return true;

  // A large read may just be slow, so it moves only once other calls have had its node ejected.
  return call_.retry_state().rules().may_crash_backend &&
         IsReady(view, call_.route().backend->address) &&
         !IsSingleKeyRead(call_.method(), call_.request_body());
}

bool ClusterFailover::IsAwaiting(Wait wait) const {
  return call_.is_suspended() && wait_ == wait;
}

void ClusterFailover::AwaitKey(absl::Duration delay) {
  wait_ = Wait::kKey;
  call_.SuspendFor(delay);
}

void ClusterFailover::OnRequestBodyChanged() {
  if (is_awaiting_key()) shard_selector_->ContinueKeyScan();
}

void ClusterFailover::AwaitShard(absl::Duration delay) {
  wait_ = Wait::kShard;
  call_.SuspendFor(delay);
}

void ClusterFailover::OnWaitEnded() {
  if (wait_ != Wait::kSession) return shard_selector_->OnWaitEnded();
  call_.OnLimit(Limit::kRetryWait);
  call_.FailAfterRetries("timed out waiting for a session");
}

// --- Exactly-once writes across shards -----------------------------------------------------------

ShardSelector& ClusterFailover::GetOrCreateShardSelector() {
  if (shard_selector_ == nullptr) shard_selector_ = call_.MakeShardSelector();
  return *shard_selector_;
}

void ClusterFailover::StartInSelectedShard() {
  needs_slot_ = true;
  call_.Start();
}

bool ClusterFailover::IsBoundToShard() const {
  if (!call_.retry_state().maybe_executed() || !is_write()) return false;
  // A Lock or Campaign call may leave, because its key moves with the range and repeating the call
  // is harmless.
  if (call_.method()->retry_policy == etcd::RetryPolicy::kWithSession) return false;
  // A write in a session stays until the shard has stored a rejection (see OnRedirect()). No
  // rejection is stored under a client's request ID, so such a write may leave once a redirect
  // names a shard. That is safe because the new owner rejects the IDs that predate the move.
  return slot_ || redirect_ != Redirect::kToShard;
}

void ClusterFailover::EnterShard(CallContext& shard) {
  SYNOD_CHECK(!IsBoundToShard());
  DropSessionSlot();
  call_.EnterContext(shard);
  call_.owner().OnShardChanged();
}

void ClusterFailover::OnRedirect(const etcd::ShardRedirect& redirect, const rpc::Outcome& outcome) {
  ++call_.context().counters.redirects_total;
  const bool has_begun = call_.has_response_begun();
  redirect_ = redirect.shard.empty() ? Redirect::kFrozen : Redirect::kToShard;
  call_.Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
  GetOrCreateShardSelector().RecordRedirect(redirect);

  RetryState& retry_state = call_.retry_state();
  const bool is_stream = call_.method()->kind == etcd::MethodKind::kStream;
  if (outcome.execution == rpc::Execution::kUnknown || (is_stream && has_begun)) {
    retry_state.OnMoved(call_.route(), /*is_sent=*/true);
  } else if (slot_ && outcome.is_stored && !is_stream) {
    // Every attempt with this sequence number gets the same rejection, even one that is still in
    // transit. The write is therefore free to leave, and it needs a new number even if it stays.
    retry_state.OnAllAttemptsRejected();
    DropSessionSlot();
  }

  if (!retry_state.MayFollowRedirect(/*is_unary_write=*/is_write() && !is_stream) ||
      !call_.owner().CanRetry())
    return call_.Fail({.reason = call_.last_failure()});
  call_.owner().PrepareRetry();
  shard_selector_->FollowRedirect();
}

}  // namespace synod::balancer
