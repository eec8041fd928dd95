#include "balancer/cluster/cluster_call.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/cluster/stages/cluster_stage.h"
#include "balancer/cluster/stages/shard_key.h"
#include "balancer/cluster/stages/shard_stage.h"
#include "common/etcd/errors.h"
#include "common/etcd/metadata.h"

namespace synod::balancer {
namespace {

void AdjustClusterFailure(BackendCall& call, bool may_have_executed, bool names_shard,
                          CallFailure& failure) {
  if (call.is_write() && may_have_executed && failure.code != absl::StatusCode::kUnavailable)
    failure = {.reason = std::move(failure.reason)};
  if (names_shard && failure.code == absl::StatusCode::kUnavailable)
    failure.reason = absl::StrCat("shard ", ShardName(call.pool()), ": ", failure.reason);
  if (failure.is_missing_quorum && RequiresLeader(call.request_headers()))
    failure.exact_message = MessageOf(etcd::Error::kNoLeader);
}

}  // namespace

ClusterCall::ClusterCall(const Args& args) : Call(args) {
  is_timed_method_ = method_->kind != etcd::MethodKind::kStream &&
                     method_->method != etcd::Method::kWatchView && !IsClusterWide(method_->method);
}

void ClusterCall::CheckMethod() {
  if (method_->method == etcd::Method::kOpenSession) {
    // A client cannot use a session through the balancer, but could evict the balancer's sessions.
    Fail({absl::StatusCode::kUnimplemented, "OpenSession is not forwarded",
          "use synod-request-id to deduplicate writes"});
  } else if (method_->method == etcd::Method::kShardPeerCall) {
    Fail({absl::StatusCode::kUnimplemented, "calls between shards are not forwarded",
          "use the client URLs of the shard's members"});
  }
}

void ClusterCall::StartInCluster() {
  if (!worker_.PassesThrough(pool_, *method_, backend_call_->request_headers()))
    return StartInSynod();
  EtcdLeg::Client* const client = this;
  etcd_leg_ = std::make_unique<EtcdLeg>(worker_.switch_tracker(), backend_call_, client);
  etcd_leg_->Start();
}

void ClusterCall::StartInSynod() {
  const etcd::Method method = method_->method;
  HeaderList& headers = backend_call_->request_headers();
  if (IsRoutedByName(method)) {  // An administrative call, which may name its shard.
    const absl::string_view shard = FindClientMetadata(headers, etcd::kShardKey);
    if (!shard.empty()) return StartInNamedShard(*backend_call_, shard);
  }
  if (pool_.shard_map() != nullptr) return StartInShard(*backend_call_);

  // The cluster has no shards, but a stream may last until it does. Declare that the stream follows
  // redirects, so that it does not prevent a move.
  const bool follows_redirects = IsRoutedByKey(method) || method == etcd::Method::kWatch;
  if (method_->kind == etcd::MethodKind::kStream && follows_redirects &&
      !pool_.view->lacks_credentials)
    headers.SetOrAdd(etcd::kMapVersionKey, "0");
  ClusterOf(*backend_call_).StartInSession();
}

void ClusterCall::OnDrain() {
  is_draining_ = true;
  if (is_endless()) {
    // The reset code lets a Lock or Campaign call keep its place until the client has reconnected.
    Fail({.reason = "shutting down", .advice = "reconnect", .reset_code = NGHTTP2_NO_ERROR});
  } else if (!response_started() && ClusterOf(*backend_call_).IsQuorumMissing()) {
    // Waiting for a quorum would delay the shutdown for the whole drain timeout.
    Fail({.reason = DescribeMissingQuorum(*backend_call_->pool().view), .is_missing_quorum = true});
  }
}

bool ClusterCall::is_endless() const {
  using enum etcd::Method;
  if (method_->method == kSnapshot || method_->method == kRangeStream) return false;
  return method_->kind == etcd::MethodKind::kStream || method_->method == kWatchView;
}

// A session does not make it safe for the client to retry, because that retry is a new write. etcd
// ignores request IDs.
bool ClusterCall::IsSafeToRepeat() const {
  const bool is_deduplicated =
      !backend_call_->pool().view->generic && HasRequestId(backend_call_->request_headers());
  return method_->kind == etcd::MethodKind::kStream || etcd::IsIdempotent(method_, is_deduplicated);
}

void ClusterCall::AdjustFailure(CallFailure& failure) const {
  AdjustClusterFailure(*backend_call_, may_have_executed(),
                       pool_.shard_map() != nullptr && !is_draining_ && uses_one_shard(), failure);
}

void UnknownClusterCall::AdjustFailure(CallFailure& failure) const {
  AdjustClusterFailure(*backend_call_, may_have_executed(), pool_.shard_map() != nullptr, failure);
}

}  // namespace synod::balancer
