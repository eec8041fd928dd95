#include "services/node/config/logging.h"

#include <algorithm>

namespace synod::node {

void LogFlags::AddTo(Flags& flags) {
  flags.AddChoice("log-level", &level, {"debug", "info", "warn", "error", "panic", "fatal"},
                  "Minimum log level; debug is equivalent to info, and panic and fatal to error");
  flags.AddChoice("log-format", &format, {"text", "console", "json"},
                  "Log output format; console is equivalent to text");
  flags.Add(
      "slow-request-threshold", &slow_request_threshold,
      "Log requests that take at least this long, with the time of each phase; 0 disables the log");
  flags.Add(
      "warning-apply-duration", &warning_apply_duration,
      "For etcd configurations; if positive, replaces the default of --slow-request-threshold");
  flags.Add("warning-unary-request-duration", &warning_unary_request_duration,
            "Like --warning-apply-duration; if both are set, the lower value applies");
}

absl::Duration LogFlags::SlowRequestThreshold(const Flags& flags) const {
  const auto zero_to_infinite = [](absl::Duration value) {
    return value > absl::ZeroDuration() ? value : absl::InfiniteDuration();
  };
  const absl::Duration etcd_threshold = std::min(zero_to_infinite(warning_apply_duration),
                                                 zero_to_infinite(warning_unary_request_duration));
  if (etcd_threshold < absl::InfiniteDuration() &&
      flags.Find("slow-request-threshold") == nullptr) {
    return etcd_threshold;
  }
  return zero_to_infinite(slow_request_threshold);
}

LogOptions LogFlags::ToOptions() const {
  return {.level = ParseLogLevel(level).value_or(LogLevel::kError),
          .format = format == "json" ? LogFormat::kJson : LogFormat::kText};
}

}  // namespace synod::node
