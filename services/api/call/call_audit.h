// Writes the audit records (see common/log/audit_record.h) of the methods that are registered with
// MethodOptions::audit. Other calls are recorded only if they present an invalid token or delete a
// range.
//
// A record is written when the node finishes a call, not when the client receives the response, so
// a client cannot avoid the record by disconnecting.
//
// Thread safety: the functions may be called by whichever thread is handling the call.
#ifndef SYNOD_SERVICES_API_CALL_CALL_AUDIT_H_
#define SYNOD_SERVICES_API_CALL_CALL_AUDIT_H_

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>

#include "absl/status/status.h"
#include "common/log/audit_record.h"
#include "common/log/logger.h"
#include "etcd/kv.pb.h"
#include "services/api/call/admitted_call.h"
#include "services/replication/group/requests/outcome.h"

namespace synod::api {

// What a method adds to the record of a call. It must not add anything that can contain a secret.
struct AuditDetails {
  // `call_logger` may be null.
  explicit AuditDetails(Logger* call_logger = nullptr) : logger(call_logger) {}

  // `name` must be a string literal.
  void Add(absl::string_view name, std::string value) {
    fields.emplace_back(name, std::move(value));
  }
  void AddFlag(absl::string_view name, bool value) { Add(name, value ? "true" : "false"); }
  void AddMember(uint64_t id);  // Adds its name and its ID.
  // Omits invalid URLs, because they may contain credentials.
  void AddUrls(absl::string_view name, const google::protobuf::RepeatedPtrField<std::string>& urls);

  Logger* logger;
  AuditRecord::Details fields;
  std::optional<std::string> login;  // Set if the call is an attempt to log in as this user.
  bool is_query = false;             // If true, the call is recorded only if it is denied.
};

// Classifies the final status of a call. `started` is true if the caller was authorized and the
// operation was started. Only then can a failed call have had an effect.
AuditOutcome CallAuditOutcome(const absl::Status& status, bool started);

void AuditCall(const AdmittedCall& call, AuditOutcome outcome, const absl::Status& status,
               AuditDetails details = AuditDetails());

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

// Records the deletes with a `range_end` in one write.
class RangeDeleteAudit {
 public:
  RangeDeleteAudit() = default;  // Records nothing.
  // The request must outlive this object.
  explicit RangeDeleteAudit(const etcdserverpb::DeleteRangeRequest* request) : request_(request) {}
  explicit RangeDeleteAudit(const etcdserverpb::TxnRequest* request) : request_(request) {}

  // Writes a record for each delete that was or may have been executed. A denied request has at
  // most one record. Only the first invocation has an effect.
  void Record(const AdmittedCall& call, const AuditedWrite& write);

  // Returns a handler that writes the same records if the write is executed after the call has
  // failed, or null if there is nothing to record. The handler refers only to the logger.
  std::unique_ptr<group::LateResultHandler> MakeLateHandler(const AdmittedCall& call) const;

 private:
  std::variant<std::monostate, const etcdserverpb::DeleteRangeRequest*,
               const etcdserverpb::TxnRequest*>
      request_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_CALL_AUDIT_H_
