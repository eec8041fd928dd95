#include "balancer/cluster/stages/method_rules.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "balancer/cluster/streams/resumable_stream.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {
namespace {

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

// Returns true for the calls that administer shards or describe the whole store. Their latency says
// nothing about a backend.
bool IsClusterWide(etcd::Method method) {
  return (method >= etcd::Method::kAddShard && method <= etcd::Method::kListShards) ||
         etcd::IsStoreMethod(method);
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

MethodTraits TraitsOf(const etcd::MethodInfo* method) {
  if (method == nullptr) return {};
  using enum etcd::Method;
  const etcd::Method id = method->method;
  const bool is_stream = method->kind == etcd::MethodKind::kStream || id == kWatchView;
  const bool changes_state = method->kind == etcd::MethodKind::kWrite ||
                             method->retry_policy == etcd::RetryPolicy::kWithSession;
  return {.id = static_cast<MethodId>(id),
          .is_write = changes_state && method->retry_policy != etcd::RetryPolicy::kAlways,
          .is_endless = is_stream && id != kSnapshot && id != kRangeStream,
          .is_renewal = id == kLeaseKeepAlive,
          // The duration of Authenticate depends on the bcrypt cost.
          .latency_reflects_backend = id != kAuthenticate && !IsClusterWide(id),
          .is_timed = !is_stream && !IsClusterWide(id)};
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

}  // namespace synod::balancer
