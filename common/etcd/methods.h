// The table of all RPC methods that a node serves on its client port. Nodes use it to register
// handlers, and balancers use it for routing and retry decisions.
//
// Thread safety: all functions are thread-safe.
#ifndef SYNOD_COMMON_ETCD_METHODS_H_
#define SYNOD_COMMON_ETCD_METHODS_H_

#include <cstdint>

#include "absl/strings/string_view.h"
#include "absl/types/span.h"

namespace synod::etcd {

enum class Method : uint8_t {
  kRange,
  kRangeStream,
  kPut,
  kDeleteRange,
  kTxn,
  kCompact,
  kMemberList,
  kMemberAdd,
  kMemberRemove,
  kMemberUpdate,
  kMemberPromote,
  kStatus,
  kAlarm,
  kDefragment,
  kHash,
  kHashKv,
  kMoveLeader,
  kDowngrade,
  kLeaseGrant,
  kLeaseRevoke,
  kLeaseTimeToLive,
  kLeaseLeases,
  kLock,
  kUnlock,
  kCampaign,
  kProclaim,
  kLeader,
  kObserve,
  kResign,
  kAuthEnable,
  kAuthDisable,
  kAuthStatus,
  kAuthenticate,
  kUserAdd,
  kUserGet,
  kUserList,
  kUserDelete,
  kUserChangePassword,
  kUserGrantRole,
  kUserRevokeRole,
  kRoleAdd,
  kRoleGet,
  kRoleList,
  kRoleDelete,
  kRoleGrantPermission,
  kRoleRevokePermission,
  kSnapshot,
  kLeaseKeepAlive,
  kWatch,
  kWatchView,  // Not part of etcd. Streams the cluster's members and leader to balancers.
  kIdentify,   // Not part of etcd. Balancers use this method and the next to make writes retryable.
  kOpenSession,
  kFinalizeUpgrade,  // Not part of etcd.
  kRecordBackup,     // Not part of etcd.
  kTraceWrite,       // Not part of etcd.
  kGrowth,           // Not part of etcd.
  kGetStandby,       // Not part of etcd. This method and the next three form the Standby service.
  kGetPhase,
  kMirror,
  kSwitch,
  kGetSettings,  // Not part of etcd. This method and the next five form the Balancers service.
  kListBalancers,
  kGetRoutes,
  kChangeSettings,
  kReportBalancer,
  kCheckOperator,
  kAddShard,  // Not part of etcd. This method and the next five administer shards.
  kRemoveShard,
  kStartMove,
  kCheckMove,
  kAbortMove,
  kListShards,
  kShardPeerCall,  // Not part of etcd. Only for other shards, so balancers do not forward it.
  kUsage,          // Not part of etcd. This method and the next five form the Store service.
  kLoad,
  kHistory,
  kRevisionAt,
  kChanges,
  kListLeases,
  kHealthCheck,
  kHealthWatch,
  kReflection,
  kReflectionV1Alpha,
};

constexpr bool IsStoreMethod(Method method) {
  return method >= Method::kUsage && method <= Method::kListLeases;
}

// Determines how a call is routed.
enum class MethodKind : uint8_t {
  kRead,         // Any member can serve the call.
  kWrite,        // The call goes through the leader.
  kStream,       // The call streams or blocks, so its latency is not meaningful.
  kMemberLocal,  // The call concerns only the member that receives it, e.g. Defragment.
};

// Whether a call can be retried if an earlier attempt might have been executed.
enum class RetryPolicy : uint8_t {
  kAlways,         // The call has no side effects, or repeating them is harmless.
  kWithRequestId,  // Nodes deduplicate the call if it carries a request ID or belongs to a session.
  kWithSession,    // A later attempt in the same session slot supersedes the earlier attempts.
  kNever,
};

struct MethodInfo {
  Method method;
  absl::string_view path;          // "/etcdserverpb.KV/Range"
  absl::string_view gateway_path;  // "kv/range" for /v3/kv/range; empty if there is none
  MethodKind kind;
  RetryPolicy retry_policy;
};

// Returns all methods in enum order.
absl::Span<const MethodInfo> AllMethods();

const MethodInfo& GetMethodInfo(Method method);

// Returns the method for `target`, which is a gRPC path or a JSON gateway path with an optional
// query string. Returns null if there is no such method.
const MethodInfo* FindMethod(absl::string_view target);

// Returns the gRPC path of FindMethod(target), or an empty string if there is no such method.
absl::string_view GrpcPathOf(absl::string_view target);

// Returns whether `target` starts with one of the JSON gateway's prefixes, such as /v3/. The rest
// of the path need not be a valid method.
bool IsGatewayPath(absl::string_view target);

// Returns whether a call can safely be executed more than once. `method` may be null.
bool IsIdempotent(const MethodInfo* method, bool has_request_id);

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_METHODS_H_
