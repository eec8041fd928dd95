#include "balancer/cluster/stages/shard_stage.h"

#include <algorithm>
#include <string>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "balancer/cluster/stages/cluster_stage.h"
#include "balancer/cluster/stages/method_rules.h"
#include "balancer/cluster/stages/shard_key.h"
#include "balancer/failover/call_state_machine.h"
#include "common/etcd/metadata.h"

namespace synod::balancer {
namespace {

// After this time, a call without a request goes to the root, whose limits on slow clients apply.
constexpr absl::Duration kMaxKeyWait = absl::Seconds(2);

// Returns the first shard for a call that any shard can serve or redirect. A stopped shard would
// redirect nothing, and would log clients in with users or a token key that may be outdated.
absl::string_view EntryShard(const CallContext& root) {
  const auto is_serving = [](const View& view) { return HasQuorum(view) && !view.HasStopped(); };
  if (is_serving(*root.view)) return etcd::kRootShard;
  for (const auto& [name, shard] : root.shards) {
    if (is_serving(*shard->view)) return name;
  }
  return etcd::kRootShard;
}

// Returns the number before the first slash, or 0 if there is none.
int64_t LeadingRevision(absl::string_view text) {
  int64_t revision = 0;
  return absl::SimpleAtoi(text.substr(0, text.find('/')), &revision) ? revision : 0;
}

bool IsKeyAvailable(const OutgoingBody& request) {
  return request.ended() || CanScanShardKey(request.unsent_bytes());
}

absl::Duration RemainingTime(const CallStateMachine& call) {
  return call.retry_state().last_useful_time() - call.Now();
}

Step FailForLackOfRoom(CallStateMachine& call) {
  call.OnLimit(Limit::kShardBacklog);
  return Step::Fail({.reason = "too many calls are waiting for a shard that has no quorum"});
}

CallFailure UnknownShardFailure(const CallContext& root, absl::string_view name) {
  // synodctl recognizes such a balancer by the code, even before the first shard is announced.
  if (root.view->lacks_credentials) {
    return {absl::StatusCode::kFailedPrecondition, "no valid credentials to read the shard map",
            "see --backend-user"};
  }
  std::string reason = absl::StrCat("unknown shard \"", absl::CHexEscape(name),
                                    "\"; valid shards: ", etcd::kRootShard);
  for (const auto& [known, context] : root.shards) absl::StrAppend(&reason, ", ", known);
  return {absl::StatusCode::kNotFound, std::move(reason), "see `synodctl shard list`"};
}

}  // namespace

// --- Choosing the shard --------------------------------------------------------------------------

Step ShardStage::Before(CallStateMachine& call) {
  if (call.context().view->generic) return Step::Continue();  // etcd has no shards.

  if (Step step = Prepare(call); !step.continues()) return step;
  if (route_ && !IsBoundToShard(call)) {
    if (Step step = EnterTarget(call); !step.continues()) return step;
  }
  is_sent_away_ = false;
  return Step::Continue();
}

Step ShardStage::Prepare(CallStateMachine& call) {
  switch (std::exchange(phase_, Phase::kRouted)) {
    case Phase::kNew:
      return ChooseRoute(call);
    case Phase::kAwaitingKey:
      RouteByKey(call);
      break;
    case Phase::kRouted:
      break;
    case Phase::kRedirected:
      return CheckRedirect(call);
    case Phase::kAwaitingShard:
      if (RemainingTime(call) <= absl::ZeroDuration()) return WaitOrFail(call);
      // Waiting for a move must not use up the time that the call may wait for a leader.
      call.retry_state().ResetLimits(call.Now());
      return Step::Restart();
  }
  return Step::Continue();
}

Step ShardStage::ChooseRoute(CallStateMachine& call) {
  using enum etcd::Method;
  const etcd::Method method = method_->method;
  const CallContext& root = *call.context().root;
  HeaderList& headers = call.request_headers();

  // An administrative call may name its shard. That needs no map, so that a call for another shard
  // is never served by the root.
  if (IsRoutedByName(method)) {
    if (const absl::string_view name = FindClientMetadata(headers, etcd::kShardKey);
        !name.empty()) {
      if (root.FindShard(name) == nullptr) return Step::Fail(UnknownShardFailure(root, name));
      route_.emplace(name);
      return Step::Continue();
    }
  }

  // The cluster has no shards, but a stream may last until it does. Declare that the stream follows
  // redirects, so that it does not prevent a move.
  if (root.shard_map() == nullptr) {
    if (method_->kind == etcd::MethodKind::kStream && (IsRoutedByKey(method) || method == kWatch) &&
        !root.view->lacks_credentials)
      headers.SetOrAdd(etcd::kMapVersionKey, "0");
    return Step::Continue();
  }

  // The balancer does not parse JSON, so such a call relies on a redirect. Only a JSON Watch gets
  // here, and the node redirects it to the shard of its first watcher.
  if (method == kWatch || method == kAuthenticate ||
      (IsRoutedByKey(method) && etcd::IsGatewayPath(headers.Get(":path")))) {
    route_.emplace(EntryShard(root));
  } else if (!IsRoutedByKey(method)) {
    route_.emplace(absl::string_view(etcd::kRootShard));
  } else if (IsKeyAvailable(call.request_body())) {
    RouteByKey(call);
  } else {
    phase_ = Phase::kAwaitingKey;
    return Step::Wait(kMaxKeyWait);
  }
  return Step::Continue();
}

void ShardStage::RouteByKey(const CallStateMachine& call) {
  std::optional<ShardKey> key = ScanShardKey(method_->method, call.request_body().unsent_bytes());
  if (!key) {
    route_.emplace(EntryShard(*call.context().root));
    return;
  }
  // Only the previous owner can have the result of a request whose ID is older than the move.
  if (call.is_write())
    key->revision = LeadingRevision(call.request_headers().Get(etcd::kRequestIdKey));
  route_.emplace(std::move(key));
}

Step ShardStage::EnterTarget(CallStateMachine& call) {
  const absl::string_view name = TargetName(call);
  CallContext* target = call.context().FindShard(name);
  // The shard is new or has been removed. In either case, the root knows where the call belongs.
  if (target == nullptr && !IsRoutedByName(method_->method)) target = call.context().root;
  if (target == nullptr || target->view->is_starting) {
    call.set_last_failure(absl::StrCat("not connected to shard ", name));
    return WaitOrFail(call);
  }

  if (target != &call.context()) {
    route_->OnShardChanged();
    session_.DropSlot();  // A session belongs to one shard.
    call.EnterContext(*target);
  }
  if (call.attempt_count() == 0 && !call.HasRoomToWait() && IsQuorumMissing(call))
    return FailForLackOfRoom(call);
  return Step::Continue();
}

Step ShardStage::WaitOrFail(CallStateMachine& call) {
  // The root coordinates moves, so a range stays frozen for as long as the root has no quorum.
  if (!call.HasRoomToWait() && !HasQuorum(*call.context().root->view))
    return FailForLackOfRoom(call);

  const auto delay = route_->NextWait(call.Now(), call.retry_state().rules().max_wait);
  if (!delay || RemainingTime(call) <= absl::ZeroDuration()) {
    call.OnLimit(Limit::kRetryWait);
    return Step::Fail({.reason = call.last_failure()});
  }
  phase_ = Phase::kAwaitingShard;
  return Step::Wait(std::min(*delay, RemainingTime(call)));
}

absl::string_view ShardStage::TargetName(const CallStateMachine& call) const {
  return route_->Target(call.context().shard_map(), call.context().shard_name());
}

bool ShardStage::IsBoundToShard(const CallStateMachine& call) const {
  if (!call.retry_state().maybe_executed() || !call.is_write()) return false;
  // A Lock or Campaign call may leave, because its key moves with the range and repeating the call
  // is harmless.
  if (session_.is_long_lived()) return false;
  // A write in a session stays until the shard has stored a rejection (see After()). No rejection
  // is stored under a client's request ID, so such a write may leave once a redirect names a shard.
  // That is safe because the new owner rejects the IDs that predate the move.
  return session_.has_slot() || !is_sent_away_;
}

void ShardStage::OnSend(CallStateMachine& call) {
  const shardpb::ShardMap* const map = call.context().shard_map();
  if (map == nullptr) return;
  HeaderList& headers = call.request_headers();
  headers.SetOrAdd(etcd::kMapVersionKey, absl::AlphaNum(map->version()).Piece());
  const int64_t revision = route_ ? route_->resume_revision() : 0;
  if (revision > 0 && revision > LeadingRevision(headers.Get(etcd::kResumeRevisionKey)))
    headers.SetOrAdd(etcd::kResumeRevisionKey, absl::StrCat(revision), /*never_index=*/true);
}

// --- Redirects -----------------------------------------------------------------------------------

Verdict ShardStage::After(CallStateMachine& call, AttemptError& error) {
  if (!error.outcome || method_ == nullptr) return Verdict::Accept();
  const auto redirect = etcd::ParseShardRedirect(error.response->Get(etcd::kRedirectKey));
  if (!redirect) return Verdict::Accept();
  RecordRedirect(call, *redirect);

  // Record what the redirect proves about the attempts so far.
  RetryState& retries = call.retry_state();
  const bool is_stream = method_->kind == etcd::MethodKind::kStream;
  if (error.outcome->execution == rpc::Execution::kUnknown ||
      (is_stream && call.has_response_begun())) {
    retries.OnMoved(call.route(), /*is_sent=*/true);
  } else if (session_.has_slot() && error.outcome->is_stored && !is_stream) {
    // Every attempt with this sequence number gets the same rejection, even one that is still in
    // transit. The write is therefore free to leave, and it needs a new number even if it stays.
    retries.OnAllAttemptsRejected();
    session_.DropSlot();
  }

  const bool may_follow =
      retries.MayFollowRedirect(/*is_unary_write=*/call.is_write() && !is_stream) &&
      call.CanRetry();
  return (may_follow ? Verdict::Retry() : Verdict::Fail({.reason = call.last_failure()}))
      .AsInstruction(CallResult::kCancelled);
}

void ShardStage::RecordRedirect(CallStateMachine& call, const etcd::ShardRedirect& redirect) {
  ++call.context().counters.redirects_total;
  phase_ = Phase::kRedirected;
  is_sent_away_ = !redirect.shard.empty();
  call.set_last_failure(is_sent_away_
                            ? absl::StrCat("the key belongs to shard ", redirect.shard)
                            : "the key's range is frozen while it moves to another shard");

  if (!route_) route_.emplace();
  // A stream may outlive any number of moves, so its earlier waits must not count against it.
  if (method_->kind == etcd::MethodKind::kStream &&
      call.Now() - call.attempt_start_time() >= ShardRoute::kMinWaitLimit)
    route_->ResetLimits();
  route_->OnRedirect(redirect);
}

Step ShardStage::CheckRedirect(CallStateMachine& call) {
  const CallContext& root = *call.context().root;
  const CallContext* const target = root.FindShard(TargetName(call));

  // Waiting is useless if the balancer cannot read the map that has the shard's addresses.
  const std::string& map_error = root.view->shard_map_error;
  if (!map_error.empty() && (target == nullptr || root.shard_map() == nullptr))
    return Step::Fail({.reason = absl::StrCat(call.last_failure(), ", but ", map_error)});

  // In these cases, an immediate attempt would only be redirected again.
  if (target == nullptr || target == &call.context() || IsBoundToShard(call) ||
      route_->is_looping())
    return WaitOrFail(call);
  return Step::Continue();
}

void ShardStage::InheritRoute(const ShardStage& original) {
  if (original.route_) route_.emplace(*original.route_).ResetLimits();
}

void ShardStage::Stay() {
  if (route_) route_->Stay();
}

// --- Events and explanations ---------------------------------------------------------------------

bool ShardStage::Observe(CallStateMachine& call, Event event) {
  if (event == Event::kDrain) OmitShardFromErrors();
  if (event == Event::kRequestData)
    return phase_ == Phase::kAwaitingKey && IsKeyAvailable(call.request_body());
  return event == Event::kNewView && phase_ == Phase::kAwaitingShard;
}

// Even a put waits for all shards, which must reach its revision.
bool ShardStage::ExcusesSilence(const CallStateMachine& call, absl::Duration /*silence*/) const {
  const CallContext& root = *call.context().root;
  if (method_ == nullptr || root.shard_map() == nullptr) return false;
  return root.view->ConfirmedLeader() == nullptr ||
         std::ranges::any_of(root.shards, [](const auto& entry) {
           return entry.second->view->ConfirmedLeader() == nullptr;
         });
}

void ShardStage::AdjustFailure(const CallStateMachine& call, CallFailure& failure) const {
  if (names_shard_ && call.context().shard_map() != nullptr &&
      failure.code == absl::StatusCode::kUnavailable)
    failure.reason = absl::StrCat("shard ", call.context().shard_name(), ": ", failure.reason);
}

}  // namespace synod::balancer
