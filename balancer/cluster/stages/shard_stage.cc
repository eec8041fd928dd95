#include "balancer/cluster/stages/shard_stage.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "balancer/cluster/stages/cluster_stage.h"
#include "balancer/cluster/stages/shard_key.h"
#include "balancer/cluster/stages/shard_route.h"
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

class ShardRouter final : public ShardSelector {
 public:
  explicit ShardRouter(CallStateMachine* call) : call_(*call) {}

  static ShardRouter& Of(CallStateMachine& call) {
    return static_cast<ShardRouter&>(ClusterOf(call).GetOrCreateShardSelector());
  }

  // Returns null if the call has no route.
  static ShardRoute* FindRoute(const CallStateMachine& call) {
    auto* const router = static_cast<ShardRouter*>(ClusterOf(call).shard_selector());
    return router != nullptr && router->route_ ? &*router->route_ : nullptr;
  }

  void Inherit(const ShardRoute& route) { route_.emplace(route).ResetLimits(); }

  void StartByMethod() {
    // Only a JSON Watch gets here. The node redirects it to the shard of its first watcher.
    if (method() == etcd::Method::kWatch) return StartByName(EntryShard(root()));
    if (method() == etcd::Method::kAuthenticate) return StartByName(EntryShard(root()));
    if (!IsRoutedByKey(method())) return StartByName(etcd::kRootShard);
    // The balancer does not parse JSON, so it relies on a redirect.
    if (etcd::IsGatewayPath(call_.request_headers().Get(":path")))
      return StartByName(EntryShard(root()));
    if (IsKeyAvailable(call_.request_body())) return StartByKey();
    ClusterOf(call_).AwaitKey(kMaxKeyWait);
  }

  void StartByName(absl::string_view name) {
    if (FindShardContext(root(), name) == nullptr) return FailForUnknownShard(name);
    route_.emplace(name);
    ClusterOf(call_).StartInSelectedShard();
  }

  void StartByKey() {
    std::optional<ShardKey> key = ScanShardKey(method(), call_.request_body().unsent_bytes());
    if (!key) return StartByName(EntryShard(root()));
    // Only the previous owner can have the result of a request whose ID is older than the move.
    if (call_.is_write())
      key->revision = LeadingRevision(call_.request_headers().Get(etcd::kRequestIdKey));
    route_.emplace(std::move(key));
    ClusterOf(call_).StartInSelectedShard();
  }

  bool SelectShard() override {
    if (!route_) return true;
    const absl::string_view name = TargetName();
    CallContext* target = FindShardContext(root(), name);
    // The shard is new or has been removed. In either case, the root knows where the call belongs.
    if (target == nullptr && !IsRoutedByName(method())) target = &root();
    if (target == nullptr || target->view->is_starting) {
      call_.set_last_failure(absl::StrCat("not connected to shard ", name));
      WaitOrFail();
      return false;
    }
    if (target != &call_.context()) {
      route_->OnShardChanged();
      ClusterOf(call_).EnterShard(*target);
    }
    if (call_.attempt_count() == 0 && !call_.HasRoomToWait() &&
        ClusterOf(call_).IsQuorumMissing()) {
      FailForLackOfRoom();
      return false;
    }
    return true;
  }

  void AddHeaders(HeaderList& headers) const override {
    headers.SetOrAdd(etcd::kMapVersionKey, absl::AlphaNum(root().shard_map()->version()).Piece());
    const int64_t revision = route_ ? route_->resume_revision() : 0;
    if (revision > 0 && revision > LeadingRevision(headers.Get(etcd::kResumeRevisionKey)))
      headers.SetOrAdd(etcd::kResumeRevisionKey, absl::StrCat(revision), /*never_index=*/true);
  }

  void RecordRedirect(const etcd::ShardRedirect& redirect) override {
    if (!route_) route_.emplace();
    // A stream may outlive any number of moves, so its earlier waits must not count against it.
    if (call_.method()->kind == etcd::MethodKind::kStream &&
        call_.Now() - call_.attempt_start_time() >= ShardRoute::kMinWaitLimit)
      route_->ResetLimits();
    route_->OnRedirect(redirect);
    call_.set_last_failure(redirect.shard.empty()
                               ? "the key's range is frozen while it moves to another shard"
                               : absl::StrCat("the key belongs to shard ", redirect.shard));
  }

  void FollowRedirect() override {
    const CallContext* const target = FindShardContext(root(), TargetName());
    // Waiting is useless if the balancer cannot read the map that has the shard's addresses.
    const std::string& map_error = root().view->shard_map_error;
    if (!map_error.empty() && (target == nullptr || root().shard_map() == nullptr))
      return call_.Fail({.reason = absl::StrCat(call_.last_failure(), ", but ", map_error)});
    // In these cases, an immediate attempt would only be redirected again.
    if (target == nullptr || target == &call_.context() || ClusterOf(call_).IsBoundToShard() ||
        route_->is_looping())
      return WaitOrFail();
    call_.Start();
  }

  void ContinueKeyScan() override {
    if (IsKeyAvailable(call_.request_body())) StartByKey();
  }

  void OnWaitEnded() override {
    if (ClusterOf(call_).is_awaiting_key()) return StartByKey();
    if (remaining_time() <= absl::ZeroDuration()) return WaitOrFail();  // Fails the call.
    // Waiting for a move must not use up the time that the call may wait for a leader.
    call_.retry_state().ResetLimits(call_.Now());
    call_.Start();
  }

  // Even a put waits for all shards, which must reach its revision.
  bool MayAwaitOtherShard() const override {
    if (root().view->ConfirmedLeader() == nullptr) return true;
    return std::ranges::any_of(root().shards, [](const auto& entry) {
      return entry.second->view->ConfirmedLeader() == nullptr;
    });
  }

 private:
  CallContext& root() const { return *call_.context().root; }
  etcd::Method method() const { return call_.method()->method; }
  absl::Duration remaining_time() const {
    return call_.retry_state().last_useful_time() - call_.Now();
  }
  absl::string_view TargetName() const {
    return route_->Target(root().shard_map(), ShardName(call_.context()));
  }

  void WaitOrFail() {
    // The root coordinates moves, so a range stays frozen for as long as the root has no quorum.
    if (!call_.HasRoomToWait() && !HasQuorum(*root().view)) return FailForLackOfRoom();
    const auto delay = route_->NextWait(call_.Now(), call_.retry_state().rules().max_wait);
    if (!delay || remaining_time() <= absl::ZeroDuration()) {
      call_.OnLimit(Limit::kRetryWait);
      return call_.Fail({.reason = call_.last_failure()});
    }
    ClusterOf(call_).AwaitShard(std::min(*delay, remaining_time()));
  }

  void FailForLackOfRoom() {
    call_.OnLimit(Limit::kShardBacklog);
    call_.Fail({.reason = "too many calls are waiting for a shard that has no quorum"});
  }

  void FailForUnknownShard(absl::string_view name) {
    // synodctl recognizes such a balancer by the code, even before the first shard is announced.
    if (root().view->lacks_credentials) {
      return call_.Fail({absl::StatusCode::kFailedPrecondition,
                         "no valid credentials to read the shard map", "see --backend-user"});
    }
    std::string reason = absl::StrCat("unknown shard \"", absl::CHexEscape(name),
                                      "\"; valid shards: ", etcd::kRootShard);
    for (const auto& [known, context] : root().shards) absl::StrAppend(&reason, ", ", known);
    call_.Fail({absl::StatusCode::kNotFound, std::move(reason), "see `synodctl shard list`"});
  }

  CallStateMachine& call_;
  // A call without a route stays in the context in which it was started until it is redirected.
  // Examples are the opening of a session and a call that predates the shard map.
  std::optional<ShardRoute> route_;
};

}  // namespace

absl::string_view ShardName(const CallContext& context) {
  return context.root == &context ? absl::string_view(etcd::kRootShard) : context.view->shard;
}

CallContext* FindShardContext(const CallContext& context, absl::string_view name) {
  if (name == etcd::kRootShard) return context.root;
  const auto found = context.root->shards.find(name);
  return found == context.root->shards.end() ? nullptr : found->second;
}

std::unique_ptr<ShardSelector> MakeShardRouter(CallStateMachine* call) {
  return std::make_unique<ShardRouter>(call);
}

void StartInShard(CallStateMachine& call) {
  ShardRouter::Of(call).StartByMethod();
}

void StartInNamedShard(CallStateMachine& call, absl::string_view name) {
  ShardRouter::Of(call).StartByName(name);
}

void StayInShard(CallStateMachine& call) {
  if (ShardRoute* const route = ShardRouter::FindRoute(call)) route->Stay();
}

void InheritShardRoute(CallStateMachine& call, const CallStateMachine& original) {
  if (const ShardRoute* route = ShardRouter::FindRoute(original))
    ShardRouter::Of(call).Inherit(*route);
}

}  // namespace synod::balancer
