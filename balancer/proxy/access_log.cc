#include "balancer/proxy/access_log.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "common/http/trace_context.h"

namespace synod::balancer {
namespace {

constexpr size_t kMaxLoggedHeaderBytes = 256;

void AppendAttempt(std::string* out, const AttemptRecord& attempt) {
  absl::StrAppendFormat(out, R"({"backend":%s,"result":"%s","start_ms":%.3f,"duration_ms":%.3f})",
                        ToJsonString(attempt.backend), attempt.result,
                        absl::ToDoubleMilliseconds(attempt.start),
                        absl::ToDoubleMilliseconds(attempt.duration));
}

}  // namespace

void AssignRequestId(HeaderList& headers, Random& random) {
  const absl::string_view id = headers.Get(kLoggedRequestIdKey);
  if (!id.empty() && id.size() <= kMaxLoggedHeaderBytes &&
      std::ranges::all_of(id, absl::ascii_isprint))
    return;
  headers.SetOrAdd(kLoggedRequestIdKey,
                   absl::StrCat(absl::Hex(random.Next(), absl::kZeroPad16),
                                absl::Hex(random.Next(), absl::kZeroPad16)),
                   /*never_index=*/true);
}

std::string DescribeAttemptResult(CallResult result, std::optional<absl::StatusCode> code) {
  if (code) return absl::StatusCodeToString(*code);
  switch (result) {
    case CallResult::kFailed:
      return "connection_failed";
    case CallResult::kClientError:
      return "reset";
    case CallResult::kDeadlineExceeded:
      return "timed_out";
    case CallResult::kClientCancelled:
      return "canceled";
    default:
      return "abandoned";
  }
}

void AddCaller(const CallerNames& caller, LogEntry& entry) {
  entry.With("client", caller.address);
  if (!caller.certificate.empty())
    entry.With("certificate", caller.certificate.substr(0, kMaxLoggedHeaderBytes));
  if (!caller.proxy.empty()) entry.With("proxy", caller.proxy);
}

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
      .WithMilliseconds("duration_ms", call.duration);
  AddCaller(call.caller, entry);
  entry
      .With("request_id",
            call.request_headers.Get(kLoggedRequestIdKey).substr(0, kMaxLoggedHeaderBytes))
      .With("pool", call.pool)
      .With("route", call.route)
      .With("backend", call.backend)
      .WithNumber("attempts", call.attempt_count)
      .WithJson("attempt_log",
                absl::StrCat("[", absl::StrJoin(call.attempts, ",", AppendAttempt), "]"))
      .WithNumber("request_bytes", call.request_bytes)
      .WithNumber("response_bytes", call.response_bytes)
      .With("user_agent", call.request_headers.Get("user-agent").substr(0, kMaxLoggedHeaderBytes))
      .With("reason", reason);
  if (!call.error.empty()) entry.With("error", call.error.substr(0, 2 * kMaxLoggedHeaderBytes));
  if (trace) entry.With("trace_id", trace->trace_id).With("span_id", trace->span_id);
}

}  // namespace synod::balancer
