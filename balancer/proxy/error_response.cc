#include "balancer/proxy/error_response.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/escaping.h"
#include "common/grpc/gateway/gateway_errors.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/outcome.h"

namespace synod::balancer {
namespace {

// Error messages are truncated to this size. A message may contain a very long request path, and
// clients reject oversized headers.
constexpr size_t kMaxErrorMessageBytes = 4 << 10;

absl::string_view DescribeEffect(CallProgress progress) {
  switch (progress) {
    case CallProgress::kNotExecuted:
      return "the call was not executed";
    case CallProgress::kMaybeExecuted:
      return "the call may or may not have been executed";
    case CallProgress::kResponding:
      return "the call was executed, at least in part";
    case CallProgress::kStreaming:
      return "the stream has ended";
  }
  std::unreachable();
}

std::string MessageFor(const CallFailure& failure, CallProgress progress) {
  if (!failure.exact_message.empty()) return std::string(failure.exact_message);
  absl::string_view advice = failure.advice;
  if (advice.empty()) {
    const bool is_safe = progress == CallProgress::kNotExecuted || failure.is_safe_to_repeat;
    advice = is_safe ? "safe to retry" : "check whether it took effect before retrying";
  }
  return absl::StrCat("synod-balancer: ", failure.reason, "; ", DescribeEffect(progress), ": ",
                      advice);
}

rpc::Outcome OutcomeFor(const CallFailure& failure, CallProgress progress) {
  rpc::Outcome outcome = rpc::OutcomeOf(absl::Status(failure.code, ""));
  if (failure.is_missing_quorum)
    outcome = {.reason = rpc::Reason::kNoLeader, .fault = rpc::Fault::kCluster};
  outcome.execution = progress == CallProgress::kNotExecuted ? rpc::Execution::kNotExecuted
                                                             : rpc::Execution::kUnknown;
  return outcome;
}

}  // namespace

ErrorResponse MakeErrorResponse(const CallFailure& failure, CallProgress progress, bool is_grpc) {
  ErrorResponse response;
  HeaderList& headers = response.headers;
  if (progress < CallProgress::kResponding) {
    const int status = is_grpc                    ? 200
                       : failure.http_status != 0 ? failure.http_status
                                                  : HttpStatusFor(failure.code);
    headers.Add(":status", absl::StrCat(status));
    headers.Add("content-type", is_grpc ? "application/grpc" : "application/json");
  }

  const std::string message = MessageFor(failure, progress);
  if (is_grpc) {
    headers.Add("grpc-status", absl::StrCat(static_cast<int>(failure.code)));
    headers.Add("grpc-message", PercentEncode(message.substr(0, kMaxErrorMessageBytes)));
  } else {
    response.body = GatewayError({failure.code, message});
  }

  if (failure.shedding && is_grpc) {
    headers.Add("grpc-retry-pushback-ms",
                absl::StrCat(1 + absl::ToInt64Milliseconds(failure.retry_delay)));
  } else if (failure.shedding) {
    headers.Add("retry-after", absl::StrCat(1 + absl::ToInt64Seconds(failure.retry_delay)));
  }
  headers.Add(rpc::kOutcomeKey, rpc::FormatOutcome(OutcomeFor(failure, progress)));
  return response;
}

}  // namespace synod::balancer
