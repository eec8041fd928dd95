// Parsing and formatting of gRPC's HTTP/2 headers.
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md.
#ifndef SYNOD_COMMON_GRPC_GRPC_HEADERS_H_
#define SYNOD_COMMON_GRPC_GRPC_HEADERS_H_

#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod {

// Set by a proxy so that the server can distinguish clients that share the proxy's connection.
inline constexpr char kClientKey[] = "synod-client";
// In response headers, marks a response that other servers can reproduce. A proxy requests such a
// replay by repeating the request with the same value.
inline constexpr char kOriginKey[] = "synod-origin";

// Parses a `grpc-timeout` value, which is one to eight digits followed by a unit (H, M, S, m, u, or
// n). Returns nullopt if the value is malformed.
std::optional<absl::Duration> ParseGrpcTimeout(absl::string_view text);

// Formats `timeout` in the smallest unit that lets the number fit in eight digits. A zero or
// negative timeout is formatted as "1n" (one nanosecond), so it expires immediately on the server.
std::string FormatGrpcTimeout(absl::Duration timeout);

// Returns true for application/grpc and application/grpc+<subtype>.
bool IsGrpcContentType(absl::string_view content_type);

// Parses a `grpc-status` value. Returns nullopt if it is empty or not a valid gRPC status code.
std::optional<absl::StatusCode> ParseGrpcStatus(absl::string_view text);

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_GRPC_HEADERS_H_
