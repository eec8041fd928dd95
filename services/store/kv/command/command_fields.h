// Defines the encoding of each request type. A request is encoded as a kind byte followed by its
// fields in order. The same Fields() overloads serve both encoding and decoding: `Codec` is either
// a writer or a reader, and Of<Codec, T> is `const T` for a writer and `T` for a reader. The second
// argument of Enum() is the highest valid value.
#ifndef SYNOD_SERVICES_STORE_KV_COMMAND_COMMAND_FIELDS_H_
#define SYNOD_SERVICES_STORE_KV_COMMAND_COMMAND_FIELDS_H_

#include <cstdint>
#include <type_traits>

#include "services/store/kv/command/field_codec.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/model/value_compression.h"

namespace synod::kv {

enum class Kind : uint8_t {
  kPut = 1,
  kDeleteRange = 2,
  kTxn = 3,
  kCompact = 4,
  kRange = 5,
  kAlarm = 6,
  kLeaseGrant = 7,
  kLeaseRevoke = 8,
  kLeaseCheckpoint = 9,
  kAuth = 10,
  // Auth changes, nested in kAuth.
  kEnableAuth = 11,
  kDisableAuth = 12,
  kAddUser = 13,
  kDeleteUser = 14,
  kChangePassword = 15,
  kGrantRole = 16,
  kRevokeRole = 17,
  kAddRole = 18,
  kDeleteRole = 19,
  kGrantPermission = 20,
  kRevokePermission = 21,
  kInitTokenKey = 22,  // Sets the key that signs auth tokens.
  // Top-level requests, continued.
  kOpenSession = 23,  // Opens a session for exactly-once writes (dedup/table.h).
  kRaiseClusterVersion = 24,
  kRecordBackup = 25,
  kExtendLogin = 26,
  kShard = 27,
  kMarkTime = 28,
  kStandby = 29,          // Only a store of cluster version 2 or later can be a standby.
  kBalancerRecords = 30,  // Requires ClusterVersionRules::keeps_balancer_records.
};

template <class T>
constexpr Kind KindOf() {
  if constexpr (std::is_same_v<T, PutRequest>) return Kind::kPut;
  if constexpr (std::is_same_v<T, DeleteRangeRequest>) return Kind::kDeleteRange;
  if constexpr (std::is_same_v<T, TxnRequest>) return Kind::kTxn;
  if constexpr (std::is_same_v<T, CompactRequest>) return Kind::kCompact;
  if constexpr (std::is_same_v<T, RangeRequest>) return Kind::kRange;
  if constexpr (std::is_same_v<T, AlarmRequest>) return Kind::kAlarm;
  if constexpr (std::is_same_v<T, LeaseGrantRequest>) return Kind::kLeaseGrant;
  if constexpr (std::is_same_v<T, LeaseRevokeRequest>) return Kind::kLeaseRevoke;
  if constexpr (std::is_same_v<T, LeaseCheckpointRequest>) return Kind::kLeaseCheckpoint;
  if constexpr (std::is_same_v<T, AuthRequest>) return Kind::kAuth;
  if constexpr (std::is_same_v<T, OpenSessionRequest>) return Kind::kOpenSession;
  if constexpr (std::is_same_v<T, RaiseClusterVersionRequest>) return Kind::kRaiseClusterVersion;
  if constexpr (std::is_same_v<T, RecordBackupRequest>) return Kind::kRecordBackup;
  if constexpr (std::is_same_v<T, ExtendLoginRequest>) return Kind::kExtendLogin;
  if constexpr (std::is_same_v<T, ShardRequest>) return Kind::kShard;
  if constexpr (std::is_same_v<T, MarkTimeRequest>) return Kind::kMarkTime;
  if constexpr (std::is_same_v<T, StandbyRequest>) return Kind::kStandby;
  if constexpr (std::is_same_v<T, BalancerRecordsRequest>) return Kind::kBalancerRecords;
  if constexpr (std::is_same_v<T, EnableAuth>) return Kind::kEnableAuth;
  if constexpr (std::is_same_v<T, DisableAuth>) return Kind::kDisableAuth;
  if constexpr (std::is_same_v<T, AddUser>) return Kind::kAddUser;
  if constexpr (std::is_same_v<T, DeleteUser>) return Kind::kDeleteUser;
  if constexpr (std::is_same_v<T, ChangePassword>) return Kind::kChangePassword;
  if constexpr (std::is_same_v<T, GrantRole>) return Kind::kGrantRole;
  if constexpr (std::is_same_v<T, RevokeRole>) return Kind::kRevokeRole;
  if constexpr (std::is_same_v<T, AddRole>) return Kind::kAddRole;
  if constexpr (std::is_same_v<T, DeleteRole>) return Kind::kDeleteRole;
  if constexpr (std::is_same_v<T, GrantPermission>) return Kind::kGrantPermission;
  if constexpr (std::is_same_v<T, RevokePermission>) return Kind::kRevokePermission;
  if constexpr (std::is_same_v<T, InitTokenKey>) return Kind::kInitTokenKey;
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, RangeRequest>& range) {
  codec.Bytes(range.key);
  codec.Bytes(range.range_end);
  codec.Number(range.limit);
  codec.Number(range.revision);
  codec.Enum(range.sort_order, SortOrder::kDescend);
  codec.Enum(range.sort_target, SortTarget::kValue);
  codec.Bool(range.serializable);
  codec.Bool(range.keys_only);
  codec.Bool(range.count_only);
  codec.Number(range.min_mod_revision);
  codec.Number(range.max_mod_revision);
  codec.Number(range.min_create_revision);
  codec.Number(range.max_create_revision);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, PutRequest>& put) {
  codec.Bytes(put.key);
  [[maybe_unused]] const size_t value_size = codec.Bytes(put.value);
  codec.Number(put.lease);
  codec.Bool(put.prev_kv);
  codec.Bool(put.ignore_value);

  // Version 1 has only the low bit, so a release without compression cannot decode such a put.
  constexpr uint8_t kIgnoresLease = 1;
  constexpr uint8_t kIsCompressed = 2;
  uint8_t flags =
      (put.ignore_lease ? kIgnoresLease : 0) | (put.plain_size != 0 ? kIsCompressed : 0);
  codec.Enum(flags, uint8_t{kIgnoresLease | kIsCompressed});
  if (flags & kIsCompressed) codec.Number(put.plain_size);
  if constexpr (!Codec::kIsWriter) {
    put.ignore_lease = flags & kIgnoresLease;
    codec.Expect(!(flags & kIsCompressed) || IsValidPlainSize(value_size, put.plain_size));
  }
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, DeleteRangeRequest>& request) {
  codec.Bytes(request.key);
  codec.Bytes(request.range_end);
  codec.Bool(request.prev_kv);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, Compare>& compare) {
  codec.Enum(compare.result, CompareResult::kNotEqual);
  codec.Enum(compare.target, CompareTarget::kLease);
  codec.Bytes(compare.key);
  codec.Bytes(compare.range_end);
  codec.Number(compare.number);
  codec.Bytes(compare.value);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, Operation>& operation) {
  codec.OneOf(operation);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, TxnRequest>& txn) {
  codec.BeginNested();
  codec.List(txn.compare);
  codec.List(txn.success);
  codec.List(txn.failure);
  codec.EndNested();
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, CompactRequest>& compact) {
  codec.Number(compact.revision);
  codec.Bool(compact.physical);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, AlarmRequest>& request) {
  codec.Enum(request.action, AlarmAction::kDeactivate);
  codec.Enum(request.alarm.type, AlarmType::kCorrupt);
  codec.Id(request.alarm.member);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, LeaseGrantRequest>& grant) {
  codec.Number(grant.id);
  codec.Number(grant.ttl);
  codec.Bool(grant.generated_id);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, LeaseRevokeRequest>& revoke) {
  codec.Number(revoke.id);
  codec.Number(revoke.grant_id);
  codec.Bool(revoke.allow_large);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, LeaseCheckpointRequest::Deadline>& deadline) {
  codec.Number(deadline.id);
  codec.Number(deadline.grant_id);
  codec.Number(deadline.time_ms);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, LeaseCheckpointRequest>& checkpoint) {
  codec.List(checkpoint.leases);
  codec.Number(checkpoint.time_ms);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, EnableAuth>& change) {
  codec.Bytes(change.token_key);
}

template <class Codec>
void Fields(Codec&, Of<Codec, DisableAuth>&) {}

template <class Codec>
void Fields(Codec& codec, Of<Codec, InitTokenKey>& change) {
  codec.Bytes(change.token_key);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, AddUser>& change) {
  codec.Bytes(change.name);
  codec.Bytes(change.password_hash);
  codec.Bool(change.no_password);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, DeleteUser>& change) {
  codec.Bytes(change.name);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, ChangePassword>& change) {
  codec.Bytes(change.user);
  codec.Bytes(change.password_hash);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, GrantRole>& change) {
  codec.Bytes(change.user);
  codec.Bytes(change.role);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, RevokeRole>& change) {
  codec.Bytes(change.user);
  codec.Bytes(change.role);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, AddRole>& change) {
  codec.Bytes(change.name);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, DeleteRole>& change) {
  codec.Bytes(change.name);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, GrantPermission>& change) {
  codec.Bytes(change.role);
  codec.Enum(change.permission.type, PermissionType::kReadWrite);
  codec.Bytes(change.permission.key);
  codec.Bytes(change.permission.range_end);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, RevokePermission>& change) {
  codec.Bytes(change.role);
  codec.Bytes(change.key);
  codec.Bytes(change.range_end);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, AuthRequest>& request) {
  codec.OneOf(request.change);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, OpenSessionRequest>& open) {
  codec.Number(open.secret);
}

// An unsupported version makes the command undecodable, like an unknown enum value.
template <class Codec>
void Fields(Codec& codec, Of<Codec, RaiseClusterVersionRequest>& raise) {
  codec.Enum(raise.version, kNewestClusterVersion);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, RecordBackupRequest>& request) {
  codec.Number(request.backup.unix_time_ms);
  codec.Number(request.backup.revision);
  codec.Bool(request.is_continuous);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, ExtendLoginRequest>& request) {
  codec.Bytes(request.user);
  codec.Number(request.signed_expiry);
  codec.Number(request.new_expiry);
  codec.Number(request.now);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, ShardRequest>& request) {
  codec.Bytes(request.command);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, Revision>& revision) {
  codec.Number(revision);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, MarkTimeRequest>& request) {
  codec.Number(request.mark.revision);
  codec.Number(request.mark.time_ms);
  codec.Number(request.mark.start_revision);
  codec.Number(request.mark.start_time_ms);
  codec.List(request.erased_revisions);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, MirroredChange>& change) {
  Fields(codec, change.put);
  codec.Number(change.create_revision);
  codec.Number(change.mod_revision);
  codec.Number(change.version);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, MirroredLease>& lease) {
  codec.Number(lease.id);
  codec.Number(lease.ttl);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, StandbyRequest>& request) {
  codec.Enum(request.step, StandbyStep::kAbortSwitch);
  codec.Number(request.epoch);
  codec.Number(request.revision);
  codec.Number(request.staged_changes);
  codec.Number(request.etcd_cluster_id);
  codec.List(request.changes);
  codec.Bool(request.is_partial);
  codec.List(request.leases);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, BalancerRecord>& record) {
  codec.Bytes(record.name);
  codec.Bytes(record.value);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, BalancerRecordsRequest>& request) {
  codec.Number(request.new_version);
  codec.List(request.records);
}

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_COMMAND_COMMAND_FIELDS_H_
