// The table of all methods on a node's client port. Nodes register their handlers by it, and
// balancers route and retry by it.
//
// Thread-safety: all functions are thread-safe.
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
  kWatchView,
  kHealthCheck,
  kHealthWatch,
  kReflection,
  kReflectionV1Alpha,
};

// Where a call is best served.
enum class MethodKind : uint8_t {
  kRead,    // Any member serves it.
  kWrite,   // The leader decides it.
  kStream,  // Streams messages or waits for other clients, so it has no meaningful latency.
  kMember,  // Concerns the member that serves it.
};

// Whether a call may be sent again after an attempt that may have been executed.
enum class Replay : uint8_t {
  kAlways,         // It changes nothing.
  kWithRequestId,  // Nodes deduplicate it if it carries a request ID.
  kNever,
};

struct MethodInfo {
  Method method;
  absl::string_view path;          // "/etcdserverpb.KV/Range"
  absl::string_view gateway_path;  // "kv/range" for /v3/kv/range; empty if there is none
  MethodKind kind;
  Replay replay;
};

// All methods, in the order of Method.
absl::Span<const MethodInfo> AllMethods();

const MethodInfo& InfoOf(Method method);

// Returns the method with this gRPC path or JSON gateway target, or null if there is none.
const MethodInfo* FindMethod(absl::string_view target);

// Returns whether a request target belongs to the JSON gateway, even if it names no method.
bool IsGatewayPath(absl::string_view target);

// Returns whether a call has the same effect however often it is executed. `method` may be null.
bool IsIdempotent(const MethodInfo* method, bool has_request_id);

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_METHODS_H_
