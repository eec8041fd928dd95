// A span is one timed step of a call. The spans that all processes record for a call form a trace.
// A span must never hold a key, a value, a token, a header or the text of an error, because traces
// have more readers than the data does.
//
// Source: https://opentelemetry.io/docs/specs/semconv/rpc/grpc/.
// Thread safety: these are value types, and the functions are thread-safe.
#ifndef SYNOD_COMMON_TRACING_SPAN_H_
#define SYNOD_COMMON_TRACING_SPAN_H_

#include <cstdint>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"

namespace synod::tracing {

using SpanId = Id<struct SpanIdTag>;

struct TraceId {
  uint64_t high = 0;
  uint64_t low = 0;
};

// Returns a random number other than 0.
uint64_t NewId();

// The place of a span in its trace.
struct SpanContext {
  SpanContext NewChild() const { return {trace, SpanId(NewId()), id, has_random_id}; }
  // Returns the header that makes the receiver's spans children of this one.
  std::string ToTraceparent() const;

  TraceId trace;
  SpanId id;
  SpanId parent = {};  // None for the root of the trace.
  bool has_random_id = false;
};

struct Span {
  enum class Kind : uint8_t { kInternal, kServer, kClient };
  using Value = std::variant<std::string, int64_t>;

  // `key` must be a constant. Bytes other than printable ASCII are escaped, and long text is cut.
  void Add(absl::string_view key, absl::string_view value);
  void Add(absl::string_view key, int64_t value) { attributes.emplace_back(key, value); }
  // Names the span after the gRPC method at `path`.
  void SetMethod(absl::string_view path);
  // A server's span counts as failed only if the status can be the server's fault.
  void SetStatus(absl::StatusCode code);
  void SetError(absl::string_view type);

  SpanContext context;
  MonotonicTime start;
  MonotonicTime end;
  std::string name = {};
  Kind kind = Kind::kInternal;
  bool has_failed = false;
  std::vector<std::pair<absl::string_view, Value>> attributes = {};
};

}  // namespace synod::tracing

#endif  // SYNOD_COMMON_TRACING_SPAN_H_
