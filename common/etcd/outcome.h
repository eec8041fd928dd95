// Structured outcome of a failed call: whether it was executed, why it failed, and which party is
// at fault. Error messages are meant for users and etcd clients. Synod's own code relies only on
// the outcome.
//
// Within a process an outcome is a payload of the absl::Status. On the wire it is the metadata
//   synod-outcome: not-executed;reason=no-leader;fault=cluster
//
// Thread safety: pure functions.
#ifndef SYNOD_COMMON_ETCD_OUTCOME_H_
#define SYNOD_COMMON_ETCD_OUTCOME_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace synod::etcd {

enum class Execution : uint8_t {
  kNotExecuted,  // The call had no effect and never will.
  kUnknown,      // The call may have taken effect, fully or partially, or may do so later.
};

enum class Fault : uint8_t {
  kClient,   // The request, its deadline, or a limit that the client exceeded.
  kNode,     // The responding node. Another node may succeed.
  kCluster,  // Any other node would fail in the same way.
};

enum class Reason : uint8_t {
  // Client faults.
  kRejected,   // Malformed, not permitted, or a precondition does not hold.
  kLimit,      // A size, memory or queue limit was reached.
  kDeadline,   // The client's deadline left too little time, or the client was too slow.
  kCancelled,  // The client cancelled the call.
  kOther,      // Nothing more specific is known.
  // Node faults.
  kUnavailable,  // The node cannot serve the call right now.
  kStopping,     // The node is shutting down.
  kIsolated,     // The node has lost contact with a quorum.
  kLagging,      // The node did not apply the log in time.
  kInternal,     // An I/O error, for example.
  // Cluster faults.
  kNoLeader,
  kLeaderChanged,
  kTimeout,    // Consensus was not reached in time.
  kUnhealthy,  // Too few members are reachable, or their data is inconsistent.
};

struct Outcome {
  Execution execution = Execution::kUnknown;
  Reason reason = Reason::kOther;
  Fault fault = Fault::kClient;

  bool operator==(const Outcome&) const = default;
};

// The type URL of the status payload. It is not a protobuf message and is never sent as a detail.
inline constexpr char kOutcomePayload[] = "synod/outcome";

// Returns `status` with an outcome attached. The fault is derived from `reason`. An OK status is
// returned unchanged.
absl::Status WithOutcome(absl::Status status, Reason reason, Execution execution);

// Returns `status` with the `execution` field of its outcome replaced. The reason is preserved.
absl::Status WithExecution(absl::Status status, Execution execution);

// Returns the attached outcome, or else the one that the status code implies. Only the codes that
// reject a request (the equivalents of HTTP 4xx) and UNIMPLEMENTED imply kNotExecuted, and only
// UNAVAILABLE and INTERNAL blame the node. Precondition: !status.ok().
Outcome OutcomeOf(const absl::Status& status);

// Convert to and from the synod-outcome metadata value. ParseOutcome() maps an unknown reason to
// kOther and ignores unknown parameters. It returns nullopt if the text is malformed.
std::string FormatOutcome(const Outcome& outcome);
std::optional<Outcome> ParseOutcome(absl::string_view text);

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_OUTCOME_H_
