#include "common/etcd/methods.h"

#include <cstddef>
#include <iterator>

#include "absl/container/flat_hash_map.h"
#include "absl/strings/strip.h"

namespace synod::etcd {
namespace {

using enum Method;
using enum MethodKind;
using enum RetryPolicy;

// The gateway paths come from the annotations in etcd's api/etcdserverpb/rpc.proto. Membership
// changes are never retried (kNever) because the state machine does not deduplicate them.
constexpr MethodInfo kMethods[] = {
    {kRange, "/etcdserverpb.KV/Range", "kv/range", kRead, kAlways},
    {kRangeStream, "/etcdserverpb.KV/RangeStream", "", kStream, kAlways},
    {kPut, "/etcdserverpb.KV/Put", "kv/put", kWrite, kWithRequestId},
    {kDeleteRange, "/etcdserverpb.KV/DeleteRange", "kv/deleterange", kWrite, kWithRequestId},
    {kTxn, "/etcdserverpb.KV/Txn", "kv/txn", kWrite, kWithRequestId},
    {kCompact, "/etcdserverpb.KV/Compact", "kv/compaction", kWrite, kWithRequestId},
    {kMemberList, "/etcdserverpb.Cluster/MemberList", "cluster/member/list", kRead, kAlways},
    {kMemberAdd, "/etcdserverpb.Cluster/MemberAdd", "cluster/member/add", kWrite, kNever},
    {kMemberRemove, "/etcdserverpb.Cluster/MemberRemove", "cluster/member/remove", kWrite, kNever},
    {kMemberUpdate, "/etcdserverpb.Cluster/MemberUpdate", "cluster/member/update", kWrite, kNever},
    {kMemberPromote, "/etcdserverpb.Cluster/MemberPromote", "cluster/member/promote", kWrite,
     kNever},
    {kStatus, "/etcdserverpb.Maintenance/Status", "maintenance/status", kMemberLocal, kAlways},
    {kAlarm, "/etcdserverpb.Maintenance/Alarm", "maintenance/alarm", kWrite, kWithRequestId},
    {kDefragment, "/etcdserverpb.Maintenance/Defragment", "maintenance/defragment", kMemberLocal,
     kNever},
    {kHash, "/etcdserverpb.Maintenance/Hash", "maintenance/hash", kMemberLocal, kAlways},
    {kHashKv, "/etcdserverpb.Maintenance/HashKV", "maintenance/hashkv", kMemberLocal, kAlways},
    {kMoveLeader, "/etcdserverpb.Maintenance/MoveLeader", "maintenance/transfer-leadership",
     kMemberLocal, kNever},
    {kDowngrade, "/etcdserverpb.Maintenance/Downgrade", "maintenance/downgrade", kWrite, kNever},
    {kLeaseGrant, "/etcdserverpb.Lease/LeaseGrant", "lease/grant", kWrite, kWithRequestId},
    {kLeaseRevoke, "/etcdserverpb.Lease/LeaseRevoke", "lease/revoke", kWrite, kWithRequestId},
    {kLeaseTimeToLive, "/etcdserverpb.Lease/LeaseTimeToLive", "lease/timetolive", kRead, kAlways},
    {kLeaseLeases, "/etcdserverpb.Lease/LeaseLeases", "lease/leases", kRead, kAlways},
    {kLock, "/v3lockpb.Lock/Lock", "lock/lock", kStream, kWithSession},
    {kUnlock, "/v3lockpb.Lock/Unlock", "lock/unlock", kWrite, kWithRequestId},
    {kCampaign, "/v3electionpb.Election/Campaign", "election/campaign", kStream, kWithSession},
    {kProclaim, "/v3electionpb.Election/Proclaim", "election/proclaim", kWrite, kWithRequestId},
    {kLeader, "/v3electionpb.Election/Leader", "election/leader", kRead, kAlways},
    {kObserve, "/v3electionpb.Election/Observe", "election/observe", kStream, kNever},
    {kResign, "/v3electionpb.Election/Resign", "election/resign", kWrite, kWithRequestId},
    {kAuthEnable, "/etcdserverpb.Auth/AuthEnable", "auth/enable", kWrite, kWithRequestId},
    {kAuthDisable, "/etcdserverpb.Auth/AuthDisable", "auth/disable", kWrite, kWithRequestId},
    {kAuthStatus, "/etcdserverpb.Auth/AuthStatus", "auth/status", kRead, kAlways},
    {kAuthenticate, "/etcdserverpb.Auth/Authenticate", "auth/authenticate", kRead, kAlways},
    {kUserAdd, "/etcdserverpb.Auth/UserAdd", "auth/user/add", kWrite, kWithRequestId},
    {kUserGet, "/etcdserverpb.Auth/UserGet", "auth/user/get", kRead, kAlways},
    {kUserList, "/etcdserverpb.Auth/UserList", "auth/user/list", kRead, kAlways},
    {kUserDelete, "/etcdserverpb.Auth/UserDelete", "auth/user/delete", kWrite, kWithRequestId},
    {kUserChangePassword, "/etcdserverpb.Auth/UserChangePassword", "auth/user/changepw", kWrite,
     kWithRequestId},
    {kUserGrantRole, "/etcdserverpb.Auth/UserGrantRole", "auth/user/grant", kWrite, kWithRequestId},
    {kUserRevokeRole, "/etcdserverpb.Auth/UserRevokeRole", "auth/user/revoke", kWrite,
     kWithRequestId},
    {kRoleAdd, "/etcdserverpb.Auth/RoleAdd", "auth/role/add", kWrite, kWithRequestId},
    {kRoleGet, "/etcdserverpb.Auth/RoleGet", "auth/role/get", kRead, kAlways},
    {kRoleList, "/etcdserverpb.Auth/RoleList", "auth/role/list", kRead, kAlways},
    {kRoleDelete, "/etcdserverpb.Auth/RoleDelete", "auth/role/delete", kWrite, kWithRequestId},
    {kRoleGrantPermission, "/etcdserverpb.Auth/RoleGrantPermission", "auth/role/grant", kWrite,
     kWithRequestId},
    {kRoleRevokePermission, "/etcdserverpb.Auth/RoleRevokePermission", "auth/role/revoke", kWrite,
     kWithRequestId},
    {kSnapshot, "/etcdserverpb.Maintenance/Snapshot", "maintenance/snapshot", kStream, kAlways},
    {kLeaseKeepAlive, "/etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive", kStream, kNever},
    {kWatch, "/etcdserverpb.Watch/Watch", "watch", kStream, kNever},
    {kWatchView, "/synod.cluster.v1.Cluster/WatchView", "", kMemberLocal, kNever},  // Not in etcd.
    {kIdentify, "/synod.cluster.v1.Cluster/Identify", "", kRead, kAlways},
    {kOpenSession, "/synod.cluster.v1.Cluster/OpenSession", "", kWrite, kAlways},
    {kFinalizeUpgrade, "/synod.cluster.v1.Cluster/FinalizeUpgrade", "", kWrite, kAlways},
    {kRecordBackup, "/synod.cluster.v1.Cluster/RecordBackup", "", kWrite, kAlways},
    {kTraceWrite, "/synod.cluster.v1.Cluster/TraceWrite", "", kWrite, kAlways},
    {kGrowth, "/synod.cluster.v1.Cluster/Growth", "cluster/growth", kMemberLocal, kAlways},
    {kGetStandby, "/synod.cluster.v1.Standby/GetStandby", "", kRead, kAlways},
    {kGetPhase, "/synod.cluster.v1.Standby/GetPhase", "", kRead, kAlways},
    {kMirror, "/synod.cluster.v1.Standby/Mirror", "", kWrite, kAlways},
    {kSwitch, "/synod.cluster.v1.Standby/Switch", "", kWrite, kAlways},
    {kGetSettings, "/synod.cluster.v1.Balancers/GetSettings", "", kRead, kAlways},
    {kListBalancers, "/synod.cluster.v1.Balancers/ListBalancers", "", kRead, kAlways},
    {kGetRoutes, "/synod.cluster.v1.Balancers/GetRoutes", "", kRead, kAlways},
    {kChangeSettings, "/synod.cluster.v1.Balancers/ChangeSettings", "", kWrite, kNever},
    {kReportBalancer, "/synod.cluster.v1.Balancers/Report", "", kWrite, kAlways},
    {kCheckOperator, "/synod.cluster.v1.Balancers/CheckOperator", "", kRead, kAlways},
    {kAddShard, "/synod.sharding.v1.Shards/AddShard", "", kWrite, kAlways},
    {kRemoveShard, "/synod.sharding.v1.Shards/RemoveShard", "", kWrite, kAlways},
    {kStartMove, "/synod.sharding.v1.Shards/StartMove", "", kWrite, kAlways},
    {kCheckMove, "/synod.sharding.v1.Shards/CheckMove", "", kWrite, kAlways},
    {kAbortMove, "/synod.sharding.v1.Shards/AbortMove", "", kWrite, kAlways},
    {kListShards, "/synod.sharding.v1.Shards/ListShards", "", kWrite, kAlways},
    {kShardPeerCall, "/synod.sharding.v1.ShardPeer/Call", "", kMemberLocal, kNever},
    {kUsage, "/synod.store.v1.Store/Usage", "store/usage", kRead, kAlways},
    {kLoad, "/synod.store.v1.Store/Load", "store/load", kRead, kAlways},
    {kHistory, "/synod.store.v1.Store/History", "store/history", kRead, kAlways},
    {kRevisionAt, "/synod.store.v1.Store/RevisionAt", "store/revision-at", kRead, kAlways},
    {kChanges, "/synod.store.v1.Store/Changes", "", kRead, kAlways},
    {kListLeases, "/synod.store.v1.Store/ListLeases", "store/leases", kRead, kAlways},
    {kHealthCheck, "/grpc.health.v1.Health/Check", "", kRead, kAlways},
    {kHealthWatch, "/grpc.health.v1.Health/Watch", "", kStream, kNever},
    {kReflection, "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "", kStream, kNever},
    {kReflectionV1Alpha, "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", "",
     kStream, kNever},
};

constexpr bool IsInEnumOrder() {
  for (size_t i = 0; i < std::size(kMethods); ++i) {
    if (static_cast<size_t>(kMethods[i].method) != i) return false;
  }
  return std::size(kMethods) == static_cast<size_t>(kReflectionV1Alpha) + 1;
}
static_assert(IsInEnumOrder());

using MethodIndex = absl::flat_hash_map<absl::string_view, const MethodInfo*>;

MethodIndex IndexBy(absl::string_view MethodInfo::* key) {
  MethodIndex index;
  for (const MethodInfo& info : kMethods) {
    if (!(info.*key).empty()) index[info.*key] = &info;
  }
  return index;
}

MethodIndex GatewayIndex() {
  MethodIndex index = IndexBy(&MethodInfo::gateway_path);
  // Older paths that etcd still serves.
  index["kv/lease/leases"] = &GetMethodInfo(kLeaseLeases);
  index["kv/lease/revoke"] = &GetMethodInfo(kLeaseRevoke);
  index["kv/lease/timetolive"] = &GetMethodInfo(kLeaseTimeToLive);
  return index;
}

const MethodInfo* Lookup(const MethodIndex& index, absl::string_view key) {
  const auto found = index.find(key);
  return found == index.end() ? nullptr : found->second;
}

bool ConsumeGatewayPrefix(absl::string_view& target) {
  return absl::ConsumePrefix(&target, "/v3/") || absl::ConsumePrefix(&target, "/v3beta/");
}

}  // namespace

absl::Span<const MethodInfo> AllMethods() {
  return kMethods;
}

const MethodInfo& GetMethodInfo(Method method) {
  return kMethods[static_cast<size_t>(method)];
}

const MethodInfo* FindMethod(absl::string_view target) {
  static const auto& by_path = *new MethodIndex(IndexBy(&MethodInfo::path));
  static const auto& by_gateway_path = *new MethodIndex(GatewayIndex());
  if (!ConsumeGatewayPrefix(target)) return Lookup(by_path, target);
  return Lookup(by_gateway_path, target.substr(0, target.find('?')));
}

absl::string_view GrpcPathOf(absl::string_view target) {
  const MethodInfo* const method = FindMethod(target);
  return method == nullptr ? "" : method->path;
}

bool IsGatewayPath(absl::string_view target) {
  return ConsumeGatewayPrefix(target);
}

bool IsIdempotent(const MethodInfo* method, bool has_request_id) {
  if (method == nullptr) return false;
  return method->retry_policy == kAlways ||
         (method->retry_policy == kWithRequestId && has_request_id);
}

}  // namespace synod::etcd
