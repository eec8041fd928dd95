#include "balancer/proxy/access_log.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <utility>

#include "common/http/trace_context.h"

namespace synod::balancer {
namespace {

constexpr size_t kMaxLoggedHeaderBytes = 256;

}  // namespace

AccessLog::AccessLog(const AccessLogOptions& options, const Clock* clock, Logger::Sink sink)
    : options_(options),
      clock_(clock),
      limiter_(options.max_lines_per_second, absl::Seconds(1)),
      logger_({.format = LogFormat::kJson}, clock, std::move(sink)) {}

absl::string_view AccessLog::Select(const AccessRecord& call, bool is_traced,
                                    Random& random) const {
  // Cancellation is the normal way to end a stream.
  if (call.code != absl::StatusCode::kOk && call.code != absl::StatusCode::kCancelled) {
    return "failed";
  }
  if (options_.slow_threshold > absl::ZeroDuration() && call.latency >= options_.slow_threshold) {
    return "slow";
  }
  if (is_traced) return "traced";
  return options_.sample_one_in > 0 && random.Below(options_.sample_one_in) == 0 ? "sampled" : "";
}

void AccessLog::Record(const AccessRecord& call, Random& random) {
  const std::optional<TraceContext> trace = FindTraceContext(call.request_headers);
  const absl::string_view reason = Select(call, trace && trace->sampled, random);
  if (reason.empty()) return;
  const std::optional<uint64_t> suppressed_count = limiter_.Admit(reason, clock_->Monotonic());
  if (!suppressed_count) return;

  // The query string is omitted, because it may contain credentials.
  const absl::string_view path = call.request_headers.Get(":path");
  LogEntry entry = logger_.Info("access");
  entry.AlreadyRateLimited(*suppressed_count)
      .With("path", path.substr(0, std::min(path.find('?'), kMaxLoggedHeaderBytes)))
      .With("code", absl::StatusCodeToString(call.code))
      .WithMilliseconds("duration_ms", call.duration)
      .With("client", call.client)
      .With("backend", call.backend)
      .WithNumber("attempts", call.attempts)
      .WithNumber("request_bytes", call.request_bytes)
      .WithNumber("response_bytes", call.response_bytes)
      .With("user_agent", call.request_headers.Get("user-agent").substr(0, kMaxLoggedHeaderBytes))
      .With("reason", reason);
  if (trace) entry.With("trace_id", trace->trace_id).With("span_id", trace->span_id);
}

}  // namespace synod::balancer
