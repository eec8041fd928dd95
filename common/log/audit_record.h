// One entry of the audit log, which records logins, administrative changes and range deletes:
//
//   logger.Audit({.action = "Drain",
//                 .outcome = AuditOutcomeOf(status),
//                 .client = "10.0.0.7",
//                 .details = {{"backend", name}},
//                 .error = std::string(status.message())});
//
// Values may come from a hostile client. The logger escapes and truncates them, and it omits empty
// values. A record must never contain a password, a password hash or a token.
//
// The records are documented for operators in docs/operating/monitoring.md.
#ifndef SYNOD_COMMON_LOG_AUDIT_RECORD_H_
#define SYNOD_COMMON_LOG_AUDIT_RECORD_H_

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace synod {

// Anyone can cause kDenied and kFailure, so those records are rate-limited. Use the other outcomes
// only after the caller has been authorized.
enum class AuditOutcome : uint8_t {
  kSuccess,
  kStarted,    // A long operation has begun. A second record reports how it ended.
  kUnknown,    // The operation may have taken effect, for example if it timed out.
  kDenied,     // The caller lacks valid credentials or permission.
  kFailure,    // The operation had no effect for another reason.
  kDuplicate,  // A retry received the result of an earlier attempt, and had no further effect.
};

// Returns the outcome of an operation that has no effect if it fails.
inline AuditOutcome AuditOutcomeOf(const absl::Status& status) {
  if (status.ok()) return AuditOutcome::kSuccess;
  const bool is_denied = absl::IsPermissionDenied(status) || absl::IsUnauthenticated(status);
  return is_denied ? AuditOutcome::kDenied : AuditOutcome::kFailure;
}

struct AuditRecord {
  // Pairs of a field name, which must be a string literal, and a value.
  using Details = std::vector<std::pair<absl::string_view, std::string>>;

  // Rate-limits the records of an action that applications may perform all the time.
  struct RoutineLimit {
    int size_class = 0;  // Each size class and outcome has a limit of its own.
    // Beyond the limit, a record is still written if its caller or its subject is new.
    absl::string_view subject = {};
  };

  absl::string_view action;  // The name of the RPC method, such as "UserAdd".
  AuditOutcome outcome = AuditOutcome::kSuccess;
  // True if the record is only about a check of credentials. Such records are always rate-limited.
  bool is_authentication = false;

  std::string user = {};         // The authenticated user.
  std::string certificate = {};  // The common name in the caller's verified certificate.
  std::string client = "self";   // The connection's remote address, unless the server acted itself.
  std::string forwarded_for = {};  // The original caller's address, as reported by `client`.
  std::string claimed_for = {};    // Takes the place of `forwarded_for` if `client` is not trusted.

  Details details = {};  // The arguments of the action.
  std::string error = {};
  std::optional<RoutineLimit> routine_limit = {};
};

}  // namespace synod

#endif  // SYNOD_COMMON_LOG_AUDIT_RECORD_H_
