// Structured outcome of a failed call: whether it was executed, why it failed, and which party is
// at fault. Synod uses the outcome to decide how to handle a failure. Synod never parses error
// messages, which are meant for users.
//
// Within a process, an outcome is an absl::Status payload. On the wire, it is gRPC metadata:
//   synod-outcome: not-executed;reason=no-leader;fault=cluster
//
// Thread safety: pure functions.
#ifndef SYNOD_COMMON_GRPC_OUTCOME_H_
#define SYNOD_COMMON_GRPC_OUTCOME_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace synod::rpc {

enum class Execution : uint8_t {
  kNotExecuted,  // The call had no effect and never will.
  kUnknown,      // The call may have taken effect, fully or partially, or may do so later.
};

enum class Fault : uint8_t {
  kClient,   // The request was invalid, ran out of time, or exceeded a limit.
  kNode,     // The responding node is at fault. The call may succeed on another node.
  kCluster,  // The call would fail in the same way on any other node.
};

enum class Reason : uint8_t {
  // Client faults.
  kRejected,   // The request is malformed or not permitted, or a precondition failed.
  kLimit,      // A size, memory or queue limit was reached.
  kDeadline,   // The client's deadline left too little time, or the client was too slow.
  kCancelled,  // The client canceled the call.
  kNoSession,  // The write belongs to a session that has been evicted or has another owner.
  kOther,      // Nothing more specific is known.
  // Node faults.
  kUnavailable,  // The node cannot serve the call right now.
  kStopping,     // The node is shutting down.
  kIsolated,     // The node has lost contact with a quorum.
  kLagging,      // The node is too far behind to serve the call in time.
  kInternal,     // The node hit an internal error, such as an I/O error.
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
  // The error is the stored result of a write in a session, so it holds for all attempts of the
  // write. Any other error describes only one attempt. The wire format is a ";stored" suffix.
  bool is_stored = false;

  bool operator==(const Outcome&) const = default;
};

inline constexpr char kOutcomeKey[] = "synod-outcome";  // The metadata key.

// The type URL under which an outcome is attached to a status. The payload is plain text rather
// than a protobuf message, so it is never sent as a gRPC error detail.
inline constexpr char kOutcomePayload[] = "synod/outcome";
// A payload whose type URL is this prefix plus a metadata key is sent as a trailer, unless it is
// empty.
inline constexpr char kTrailerPayloadPrefix[] = "synod/trailer/";

// Returns `status` with an outcome attached. The fault is derived from `reason`. An OK status is
// returned unchanged.
absl::Status WithOutcome(absl::Status status, Reason reason, Execution execution);

// Returns `status` with the `execution` field of its outcome replaced. The reason is preserved.
absl::Status WithExecution(absl::Status status, Execution execution);

// Returns the outcome attached to `status`. If there is none, derives an outcome from the status
// code. Codes that indicate a rejected request (such as INVALID_ARGUMENT and UNIMPLEMENTED) map to
// kNotExecuted, and all other codes map to kUnknown. Only UNAVAILABLE and INTERNAL count as node
// faults. Precondition: !status.ok().
Outcome OutcomeOf(const absl::Status& status);

// These functions convert an outcome to and from the value of the synod-outcome metadata.
// ParseOutcome() maps an unknown reason to kOther and ignores unknown parameters. It returns
// nullopt if the text is malformed.
std::string FormatOutcome(const Outcome& outcome);
std::optional<Outcome> ParseOutcome(absl::string_view text);

}  // namespace synod::rpc

#endif  // SYNOD_COMMON_GRPC_OUTCOME_H_
