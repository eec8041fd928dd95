// Parses the traceparent header of W3C Trace Context.
//
// Source: https://www.w3.org/TR/trace-context/, section 3.2.
// Thread safety: the functions are thread-safe.
#ifndef SYNOD_COMMON_HTTP_TRACE_CONTEXT_H_
#define SYNOD_COMMON_HTTP_TRACE_CONTEXT_H_

#include <optional>

#include "absl/strings/string_view.h"
#include "common/http/header_list.h"

namespace synod {

inline constexpr char kTraceparentKey[] = "traceparent";
inline constexpr char kGatewayTraceparentKey[] = "grpc-metadata-traceparent";

inline bool IsTraceparent(absl::string_view name) {
  return name == kTraceparentKey || name == kGatewayTraceparentKey;
}

// The IDs point into the parsed header.
struct TraceContext {
  absl::string_view trace_id;  // 32 lowercase hexadecimal digits.
  absl::string_view span_id;   // The caller's span. 16 lowercase hexadecimal digits.
  bool sampled = false;        // The caller may be recording the trace.
  bool has_random_id = false;  // The flag that Level 2 of the standard adds.
};

// Returns nullopt if `value` is invalid.
std::optional<TraceContext> ParseTraceparent(absl::string_view value);

// Returns nullopt unless `headers` has exactly one traceparent and that header is valid. The name
// may have the JSON gateway's metadata prefix.
std::optional<TraceContext> FindTraceContext(const HeaderList& headers);

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_TRACE_CONTEXT_H_
