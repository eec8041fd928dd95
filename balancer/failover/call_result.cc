#include "balancer/failover/call_result.h"

#include "common/grpc/grpc_headers.h"
#include "common/grpc/outcome.h"

namespace synod::balancer {

std::optional<rpc::Outcome> FindOutcome(const HeaderList& headers) {
  const absl::string_view text = headers.Get(rpc::kOutcomeKey);
  return text.empty() ? std::nullopt : rpc::ParseOutcome(text);
}

CallResult ClassifyResult(const HeaderList& headers) {
  const absl::string_view grpc_status = headers.Get("grpc-status");
  if (grpc_status == "0") return CallResult::kCompleted;
  if (const std::optional<rpc::Outcome> outcome = FindOutcome(headers)) {
    switch (outcome->fault) {
      case rpc::Fault::kClient:
        return CallResult::kClientError;
      case rpc::Fault::kNode:
        // One lost value must not eject a backend. A node with larger damage reports itself.
        if (ParseGrpcStatus(grpc_status) == absl::StatusCode::kDataLoss)
          return CallResult::kCancelled;
        return CallResult::kFailed;
      case rpc::Fault::kCluster:  // Not this backend's fault. See CallResult in backend_stats.h.
        return CallResult::kCancelled;
    }
  }
  using enum absl::StatusCode;
  switch (FindStatusCode(headers).value_or(kOk)) {
    case kOk:
      return CallResult::kCompleted;
    case kUnavailable:
      return CallResult::kServerError;
    case kUnknown:
    case kDeadlineExceeded:
    case kResourceExhausted:
    case kUnimplemented:
    case kInternal:
    case kDataLoss:
      if (grpc_status.data() != nullptr) return CallResult::kServerError;
      [[fallthrough]];
    default:
      return CallResult::kClientError;
  }
}

std::optional<FailedAttempt> FindRetryableFailure(const HeaderList& headers, CallResult result) {
  const bool is_unavailable = result == CallResult::kServerError &&
                              FindStatusCode(headers) == absl::StatusCode::kUnavailable;
  if (result != CallResult::kFailed && result != CallResult::kCancelled && !is_unavailable)
    return std::nullopt;
  FailedAttempt failure{.kind = FailedAttempt::Kind::kUnknown, .has_error_response = true};
  const std::optional<rpc::Outcome> outcome = FindOutcome(headers);
  if (!outcome) return failure;
  if (outcome->reason == rpc::Reason::kUnhealthy) return std::nullopt;
  if (outcome->execution == rpc::Execution::kNotExecuted)
    failure.kind = FailedAttempt::Kind::kNotExecuted;
  if (outcome->fault == rpc::Fault::kCluster) failure.remedy = FailedAttempt::Remedy::kWait;
  if (outcome->reason == rpc::Reason::kInternal)
    failure.remedy = FailedAttempt::Remedy::kOtherBackend;
  return failure;
}

CallResult ClassifyResult(const StreamEnd& end) {
  if (end.connection_lost) return CallResult::kFailed;
  if (end.unprocessed) return CallResult::kCancelled;
  // A backend uses INTERNAL_ERROR for its own failures. Any other reset code means that the request
  // was malformed or that the client did not read the response.
  const bool is_client_fault = end.reset_by_peer && end.code != NGHTTP2_INTERNAL_ERROR;
  return is_client_fault ? CallResult::kClientError : CallResult::kFailed;
}

// Source: grpc/grpc, doc/http-grpc-status-mapping.md.
std::optional<absl::StatusCode> FindStatusCode(const HeaderList& headers) {
  using enum absl::StatusCode;
  const absl::string_view grpc_status = headers.Get("grpc-status");
  if (grpc_status == "0") return kOk;
  if (grpc_status.data() != nullptr) return ParseGrpcStatus(grpc_status).value_or(kUnknown);
  const absl::string_view status = headers.Get(":status");
  if (status.empty() || status.front() < '3') return std::nullopt;
  if (status == "400") return kInternal;
  if (status == "401") return kUnauthenticated;
  if (status == "403") return kPermissionDenied;
  if (status == "404" || status == "405") return kUnimplemented;  // The JSON gateway uses 405.
  if (status == "429" || status == "502" || status == "503" || status == "504") return kUnavailable;
  return kUnknown;
}

// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md, Errors.
absl::StatusCode StatusCodeOfReset(uint32_t reset_code) {
  switch (reset_code) {
    case NGHTTP2_REFUSED_STREAM:
      return absl::StatusCode::kUnavailable;
    case NGHTTP2_CANCEL:
      return absl::StatusCode::kCancelled;
    case NGHTTP2_ENHANCE_YOUR_CALM:
      return absl::StatusCode::kResourceExhausted;
    case NGHTTP2_INADEQUATE_SECURITY:
      return absl::StatusCode::kPermissionDenied;
    default:
      return absl::StatusCode::kInternal;
  }
}

}  // namespace synod::balancer
