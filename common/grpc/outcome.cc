#include "common/grpc/outcome.h"

#include <cstddef>
#include <iterator>
#include <utility>

#include "absl/strings/cord.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"

namespace synod::rpc {
namespace {

// Wire names, in enum order. Reasons are grouped by fault (client, node, cluster), and
// MakeOutcome() relies on that order.
constexpr absl::string_view kExecutionNames[] = {"not-executed", "unknown"};
constexpr absl::string_view kFaultNames[] = {"client", "node", "cluster"};
constexpr absl::string_view kReasonNames[] = {
    "rejected", "limit",       "deadline",       "cancelled", "no-session",
    "other",    "unavailable", "stopping",       "isolated",  "lagging",
    "internal", "no-leader",   "leader-changed", "timeout",   "unhealthy"};
static_assert(std::size(kReasonNames) == static_cast<size_t>(Reason::kUnhealthy) + 1);

template <class Enum, size_t kSize>
std::optional<Enum> FromName(const absl::string_view (&names)[kSize], absl::string_view name) {
  for (size_t i = 0; i < kSize; ++i) {
    if (names[i] == name) return static_cast<Enum>(i);
  }
  return std::nullopt;
}

Outcome MakeOutcome(Reason reason, Execution execution) {
  const Fault fault = reason >= Reason::kNoLeader      ? Fault::kCluster
                      : reason >= Reason::kUnavailable ? Fault::kNode
                                                       : Fault::kClient;
  return {execution, reason, fault};
}

Outcome DefaultOutcomeFor(absl::StatusCode code) {
  switch (code) {
    case absl::StatusCode::kInvalidArgument:
    case absl::StatusCode::kNotFound:
    case absl::StatusCode::kAlreadyExists:
    case absl::StatusCode::kPermissionDenied:
    case absl::StatusCode::kFailedPrecondition:
    case absl::StatusCode::kOutOfRange:
    case absl::StatusCode::kUnimplemented:
    case absl::StatusCode::kUnauthenticated:
      return MakeOutcome(Reason::kRejected, Execution::kNotExecuted);
    case absl::StatusCode::kResourceExhausted:
      return MakeOutcome(Reason::kLimit, Execution::kNotExecuted);
    case absl::StatusCode::kDeadlineExceeded:
      return MakeOutcome(Reason::kDeadline, Execution::kUnknown);
    case absl::StatusCode::kCancelled:
      return MakeOutcome(Reason::kCancelled, Execution::kUnknown);
    case absl::StatusCode::kUnavailable:
      return MakeOutcome(Reason::kUnavailable, Execution::kUnknown);
    case absl::StatusCode::kInternal:
      return MakeOutcome(Reason::kInternal, Execution::kUnknown);
    case absl::StatusCode::kDataLoss:
      return MakeOutcome(Reason::kUnhealthy, Execution::kUnknown);
    default:
      return MakeOutcome(Reason::kOther, Execution::kUnknown);
  }
}

}  // namespace

absl::Status WithOutcome(absl::Status status, Reason reason, Execution execution) {
  status.SetPayload(kOutcomePayload, absl::Cord(FormatOutcome(MakeOutcome(reason, execution))));
  return status;
}

absl::Status WithExecution(absl::Status status, Execution execution) {
  const Reason reason = OutcomeOf(status).reason;
  return WithOutcome(std::move(status), reason, execution);
}

Outcome OutcomeOf(const absl::Status& status) {
  const auto payload = status.GetPayload(kOutcomePayload);
  const auto attached_outcome = payload ? ParseOutcome(std::string(*payload)) : std::nullopt;
  return attached_outcome.value_or(DefaultOutcomeFor(status.code()));
}

std::string FormatOutcome(const Outcome& outcome) {
  return absl::StrCat(kExecutionNames[static_cast<size_t>(outcome.execution)],
                      ";reason=", kReasonNames[static_cast<size_t>(outcome.reason)],
                      ";fault=", kFaultNames[static_cast<size_t>(outcome.fault)],
                      outcome.is_stored ? ";stored" : "");
}

std::optional<Outcome> ParseOutcome(absl::string_view text) {
  const auto execution = FromName<Execution>(kExecutionNames, text.substr(0, text.find(';')));
  if (!execution) return std::nullopt;
  std::optional<Reason> reason;
  std::optional<Fault> fault;
  bool is_stored = false;
  for (absl::string_view parameter : absl::StrSplit(text, ';')) {
    if (absl::ConsumePrefix(&parameter, "reason=")) {
      reason = FromName<Reason>(kReasonNames, parameter);
    } else if (absl::ConsumePrefix(&parameter, "fault=")) {
      fault = FromName<Fault>(kFaultNames, parameter);
    } else if (parameter == "stored") {
      is_stored = true;
    }
  }
  if (!fault) return std::nullopt;
  return Outcome{*execution, reason.value_or(Reason::kOther), *fault, is_stored};
}

}  // namespace synod::rpc
