#include "common/grpc/gateway/gateway_errors.h"

#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"

namespace synod {
namespace {

std::string MessageAsJson(const absl::Status& status) {
  using nlohmann::json;
  return json(std::string(status.message())).dump(-1, ' ', false, json::error_handler_t::replace);
}

}  // namespace

// Source: googleapis/googleapis, google/rpc/code.proto.
int HttpStatusFor(absl::StatusCode code) {
  switch (code) {
    case absl::StatusCode::kOk:
      return 200;
    case absl::StatusCode::kInvalidArgument:
    case absl::StatusCode::kFailedPrecondition:
    case absl::StatusCode::kOutOfRange:
      return 400;
    case absl::StatusCode::kUnauthenticated:
      return 401;
    case absl::StatusCode::kPermissionDenied:
      return 403;
    case absl::StatusCode::kNotFound:
      return 404;
    case absl::StatusCode::kAlreadyExists:
    case absl::StatusCode::kAborted:
      return 409;
    case absl::StatusCode::kResourceExhausted:
      return 429;
    case absl::StatusCode::kCancelled:
      return 499;
    case absl::StatusCode::kUnimplemented:
      return 501;
    case absl::StatusCode::kUnavailable:
      return 503;
    case absl::StatusCode::kDeadlineExceeded:
      return 504;
    default:
      return 500;
  }
}

std::string GatewayError(const absl::Status& status) {
  const std::string message = MessageAsJson(status);
  return absl::StrCat(R"({"error":)", message, R"(,"code":)", status.raw_code(), R"(,"message":)",
                      message, "}");
}

std::string GatewayStreamError(const absl::Status& status) {
  return absl::StrCat(R"({"error":{"code":)", status.raw_code(), R"(,"message":)",
                      MessageAsJson(status), "}}\n");
}

}  // namespace synod
