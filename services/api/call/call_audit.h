// Writes the audit records (see common/log/audit_record.h) of logins, administrative calls and
// range deletes.
//
// A record is written when the node finishes a call, not when the client receives the response, so
// a client cannot avoid the record by disconnecting.
//
// Thread safety: the functions may be called by whichever thread is handling the call.
#ifndef SYNOD_SERVICES_API_CALL_CALL_AUDIT_H_
#define SYNOD_SERVICES_API_CALL_CALL_AUDIT_H_

#include <memory>

#include "absl/status/status.h"
#include "common/etcd/methods.h"
#include "common/log/audit_record.h"
#include "etcd/kv.pb.h"
#include "services/api/call/admitted_call.h"
#include "services/replication/group/requests/outcome.h"

namespace synod::api {

// Returns whether calls to `method` are recorded. Calls to other methods are recorded only if they
// present an invalid token or delete a range.
constexpr bool IsAudited(etcd::Method method) {
  using enum etcd::Method;
  switch (method) {
    case kAuthenticate:
    case kAuthEnable:
    case kAuthDisable:
    case kUserAdd:
    case kUserDelete:
    case kUserChangePassword:
    case kUserGrantRole:
    case kUserRevokeRole:
    case kRoleAdd:
    case kRoleDelete:
    case kRoleGrantPermission:
    case kRoleRevokePermission:
    case kMemberAdd:
    case kMemberRemove:
    case kMemberUpdate:
    case kMemberPromote:
    case kMoveLeader:
    case kAlarm:
    case kCompact:
    case kDefragment:
    case kSnapshot:
    case kRecordBackup:
    case kFinalizeUpgrade:
    case kAddShard:
    case kRemoveShard:
    case kStartMove:
    case kAbortMove:
      return true;
    default:
      return false;
  }
}

// Classifies the final status of a call. `started` is true if the caller was authorized and the
// operation was started. Only then can a failed call have had an effect.
AuditOutcome CallAuditOutcome(const absl::Status& status, bool started);

// Writes a record for `call`. `request` is the request message of the call's method, or null if the
// request has not been read. Only fields that cannot contain secrets are copied from it.
void AuditCall(const AdmittedCall& call, AuditOutcome outcome, const absl::Status& status,
               const google::protobuf::Message* request = nullptr);

// Returns whether a write whose result has `error` was executed.
constexpr bool HasTakenEffect(kv::Error error) {
  return error == kv::Error::kNone || error == kv::Error::kResponseDropped ||
         error == kv::Error::kResponseNotStored || error == kv::Error::kResponseUnreadable;
}

// How a write ended.
struct AuditedWrite {
  static AuditedWrite Executed(const kv::Result& result) {
    return {result.is_duplicate ? AuditOutcome::kDuplicate : AuditOutcome::kSuccess, &result};
  }

  AuditOutcome outcome;
  const kv::Result* result = nullptr;  // Null unless the write is known to have been executed.
  absl::Status status = {};
};

// These functions write a record for each delete with a `range_end` that was or may have been
// executed. A denied request has at most one record.
void AuditRangeDeletes(const AdmittedCall& call, const etcdserverpb::DeleteRangeRequest& request,
                       const AuditedWrite& write);
void AuditRangeDeletes(const AdmittedCall& call, const etcdserverpb::TxnRequest& request,
                       const AuditedWrite& write);

// These functions return a handler that writes the same records if the write is executed after the
// call has failed. The handler refers only to the logger. They return null if there is no logger.
std::unique_ptr<group::LateResultHandler> MakeLateAudit(
    const AdmittedCall& call, const etcdserverpb::DeleteRangeRequest& request);
std::unique_ptr<group::LateResultHandler> MakeLateAudit(const AdmittedCall& call,
                                                        const etcdserverpb::TxnRequest& request);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_CALL_AUDIT_H_
