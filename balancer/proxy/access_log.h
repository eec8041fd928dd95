// The access log, which has one JSON line for each selected call. docs/operating/monitoring.md
// lists the fields. The only request headers that it reveals are the path, the user agent, the
// request ID and the trace context.
//
// A background thread writes the lines. If the output is too slow, lines are dropped and counted,
// so a worker never waits for I/O.
//
// Thread safety: safe for concurrent use.
#ifndef SYNOD_BALANCER_PROXY_ACCESS_LOG_H_
#define SYNOD_BALANCER_PROXY_ACCESS_LOG_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "absl/types/span.h"
#include "balancer/view/backend_stats.h"
#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/http/header_list.h"
#include "common/log/logger.h"
#include "common/log/repeat_limiter.h"
#include "common/tracing/span.h"

namespace synod::balancer {

struct AccessLogOptions {
  // One in this many ordinary calls is logged, or none if the value is 0. Calls that are traced,
  // failed or slow are not subject to sampling.
  int sample_one_in = 1;
  absl::Duration slow_threshold = absl::Milliseconds(250);  // Zero means that no call is slow.
  // Applies to each of the four kinds of calls separately, so that one kind cannot hide another.
  int max_lines_per_second = 1000;
};

// The metadata that identifies a call in the logs of the client, the balancer and the backend.
inline constexpr char kLoggedRequestIdKey[] = "x-request-id";
inline constexpr size_t kMaxLoggedAttempts = 64;

// Adds a request ID to `headers`, unless the client has sent a usable one.
void AssignRequestId(HeaderList& headers, Random& random);

struct AttemptRecord {
  std::string backend;
  std::string result;
  absl::Duration start;  // Relative to the start of the call.
  absl::Duration duration;
  // These fields are for the attempt's span.
  std::string address = {};
  std::optional<absl::StatusCode> code = {};
  std::optional<tracing::SpanContext> span = {};  // Unset if the attempt was never sent.
};

// Returns the name of `code`, or else why the attempt has ended without a status.
std::string DescribeAttemptResult(CallResult result, std::optional<absl::StatusCode> code);

// How the logs name the sender of a call.
struct CallerNames {
  absl::string_view address = {};
  absl::string_view certificate = {};  // The name in the client's certificate, or empty.
  absl::string_view proxy = {};        // The trusted proxy that has reported `address`, or empty.
};

void AddCaller(const CallerNames& caller, LogEntry& entry);

struct AccessRecord {
  const HeaderList& request_headers;
  absl::StatusCode code = absl::StatusCode::kOk;
  CallerNames caller = {};
  absl::string_view backend = {};  // The last attempt's backend. Empty if none was available.
  absl::string_view pool = {};     // Both are empty if the call has no route.
  absl::string_view route = {};
  uint64_t attempt_count = 0;
  absl::Span<const AttemptRecord> attempts = {};
  absl::string_view error = {};  // Why the balancer itself has failed the call, if it has.
  absl::Duration duration = {};  // Measured from the request headers.
  absl::Duration latency = {};   // Measured from the end of the request. Zero for a stream.
  uint64_t request_bytes = 0;
  uint64_t response_bytes = 0;
};

class AccessLog {
 public:
  // `clock` must outlive the log. The destructor waits until all lines have been written.
  AccessLog(const AccessLogOptions& options, const Clock* clock, Logger::Sink sink);

  // Logs a completed call if it is selected. `random` belongs to the calling thread.
  void Record(const AccessRecord& call, Random& random);

  // Returns the number of lines dropped because the output was too slow.
  uint64_t dropped_total() const { return logger_.dropped_total(); }

 private:
  // Returns why `call` is logged, or an empty string if it is not logged.
  absl::string_view Select(const AccessRecord& call, bool is_traced, Random& random) const;

  const AccessLogOptions options_;
  const Clock* const clock_;
  RepeatLimiter limiter_;
  Logger logger_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_ACCESS_LOG_H_
