// The few pieces of gRPC over HTTP/2 that a proxy and a server must read or write themselves.
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md.
#ifndef SYNOD_COMMON_GRPC_GRPC_HEADERS_H_
#define SYNOD_COMMON_GRPC_GRPC_HEADERS_H_

#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod {

// The value of `grpc-timeout`: one to eight digits and a unit of H, M, S, m, u, n. Nullopt for
// anything else.
std::optional<absl::Duration> ParseGrpcTimeout(absl::string_view text);

// The finest unit that fits in eight digits; never below 1n, which the callee sees as expired.
std::string FormatGrpcTimeout(absl::Duration timeout);

// `grpc-message`: bytes outside printable ASCII, and '%', as %XX.
std::string PercentEncode(absl::string_view text);
// Its inverse; what is no %XX stays as it is.
std::string PercentDecode(absl::string_view text);

// True for application/grpc and application/grpc+anything.
bool IsGrpcContentType(absl::string_view content_type);

// The number in `grpc-status`; nullopt when it is missing or not one of gRPC's.
std::optional<absl::StatusCode> ParseGrpcStatus(absl::string_view text);

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_GRPC_HEADERS_H_
