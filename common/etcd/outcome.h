// The outcome of a failed call as data: whether it was executed, why it failed, and whose fault
// that is. Error texts are for people and for etcd's clients; Synod's own code decides from this.
//
// Within a process an outcome is a payload of the absl::Status. On the wire it is the metadata
//   synod-outcome: not-executed;reason=no-leader;fault=cluster
//
// Thread-safety: pure functions.
#ifndef SYNOD_COMMON_ETCD_OUTCOME_H_
#define SYNOD_COMMON_ETCD_OUTCOME_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace synod::etcd {

enum class Execution : uint8_t {
  kNotExecuted,  // The call has had no effect and will have none.
  kUnknown,      // It may have taken effect, in whole or in part, or may do so later.
};

enum class Fault : uint8_t {
  kClient,   // The request, its deadline, or the client's use of a limit.
  kNode,     // The responding node. Another node may succeed.
  kCluster,  // Any other node would fail in the same way.
};

enum class Reason : uint8_t {
  // The client's fault.
  kRejected,   // Malformed, not permitted, or a precondition does not hold.
  kLimit,      // A size, memory or queue limit was reached.
  kDeadline,   // The client's deadline left too little time, or the client was too slow.
  kCancelled,  // The client cancelled the call.
  kOther,      // Nothing more specific is known.
  // The node's fault.
  kUnavailable,  // It cannot serve the call now.
  kStopping,     // It is shutting down.
  kIsolated,     // It has lost contact with its quorum.
  kLagging,      // It did not apply the log in time.
  kInternal,     // An I/O error, for example.
  // The cluster's fault.
  kNoLeader,
  kLeaderChanged,
  kTimeout,    // The log did not decide in time.
  kUnhealthy,  // Too few members are in contact, or their data differs.
};

struct Outcome {
  Execution execution = Execution::kUnknown;
  Reason reason = Reason::kOther;
  Fault fault = Fault::kClient;

  bool operator==(const Outcome&) const = default;
};

// The type URL of the status payload. It is not a protobuf message and is never sent as a detail.
inline constexpr char kOutcomePayload[] = "synod/outcome";

// Returns `status` with this outcome attached. The fault follows from the reason. OK stays OK.
absl::Status WithOutcome(absl::Status status, Reason reason, Execution execution);

// Returns `status` with its reason kept and its execution replaced.
absl::Status WithExecution(absl::Status status, Execution execution);

// Returns the attached outcome, or else the one that the status code implies. Only the codes that
// reject a request (the equivalents of HTTP 4xx) and UNIMPLEMENTED imply kNotExecuted, and only
// UNAVAILABLE and INTERNAL blame the node. Precondition: !status.ok().
Outcome OutcomeOf(const absl::Status& status);

// Converts to and from the value of the metadata. A reason that this version does not know is read
// as kOther, and additional parameters are ignored. Returns nullopt for any other text.
std::string FormatOutcome(const Outcome& outcome);
std::optional<Outcome> ParseOutcome(absl::string_view text);

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_OUTCOME_H_
