// Structured logging. Each line consists of a fixed message, called the event, followed by
// key=value fields. The output format is text or JSON.
//
//   logger.Info("became leader").With("node", self).With("ballot", ballot);
//
// The line is emitted at the end of the statement. Logging never blocks. Lines are placed in a
// bounded queue, and a background thread writes them to the output (the sink). If the sink cannot
// keep up, the oldest lines are dropped and counted. Repeated events are rate-limited, even at the
// error level. The `left_out` field reports the number of suppressed lines.
//
// Use consistent field names such as node, peer, ballot, slot, and error. Do not log individual
// requests at the info level.
//
// Thread safety: safe for concurrent use.
#ifndef SYNOD_COMMON_LOG_LOGGER_H_
#define SYNOD_COMMON_LOG_LOGGER_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <sstream>
#include <string>
#include <type_traits>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/log/repeat_limiter.h"

namespace spdlog {
class async_logger;
namespace details {
class thread_pool;
}
}  // namespace spdlog

namespace synod {

class Logger;

enum class LogLevel : uint8_t { kDebug, kInfo, kWarn, kError };
enum class LogFormat : uint8_t { kText, kJson };

struct LogOptions {
  LogLevel level = LogLevel::kInfo;
  LogFormat format = LogFormat::kText;
  size_t max_queued_lines = 8192;

  // Maximum number of lines logged for each event during one repeat_interval.
  int max_lines_per_interval = 10;
  absl::Duration repeat_interval = absl::Seconds(10);
};

// Returns "debug", "info", "warn", or "error".
absl::string_view LogLevelName(LogLevel level);
// The inverse of LogLevelName(). Returns nullopt for an unknown name.
std::optional<LogLevel> ParseLogLevel(absl::string_view name);

// A log line under construction:
//   text: INFO  became leader node=1 ballot=3.1
//   json: "level":"info","msg":"became leader","node":"1","ballot":"3.1"
// The sink adds the timestamp and the JSON braces.
class LogEntry {
 public:
  LogEntry(const LogEntry&) = delete;
  LogEntry& operator=(const LogEntry&) = delete;
  ~LogEntry();

  // Adds a field. `key` is not escaped and must be a plain identifier. `value` may contain any
  // bytes.
  template <class T>
  LogEntry& With(absl::string_view key, const T& value) {
    if (logger_ == nullptr) return *this;
    if constexpr (std::is_convertible_v<T, absl::string_view>) {
      Add(key, value);
    } else if constexpr (std::is_same_v<T, bool>) {
      Add(key, value ? "true" : "false");
    } else {
      std::ostringstream text;
      text << value;
      Add(key, text.str());
    }
    return *this;
  }

 private:
  friend class Logger;

  LogEntry(Logger* logger, LogLevel level, absl::string_view event);
  void Add(absl::string_view key, absl::string_view value);

  Logger* logger_;  // Null if the level is disabled or the line is rate-limited.
  std::string line_;
};

class Logger {
 public:
  // Receives one complete line, including the newline. Called only on the logger's thread.
  using Sink = std::function<void(absl::string_view)>;

  // Writes to stderr. `clock` must outlive the logger.
  Logger(LogOptions options, const Clock* clock);
  Logger(LogOptions options, const Clock* clock, Sink sink);
  // Flushes the queued lines and waits until the sink has written them.
  ~Logger();
  Logger(const Logger&) = delete;
  Logger& operator=(const Logger&) = delete;

  // `event` must be a short, constant message, because lines are rate-limited per event.
  LogEntry Info(absl::string_view event) { return LogEntry(this, LogLevel::kInfo, event); }
  LogEntry Warn(absl::string_view event) { return LogEntry(this, LogLevel::kWarn, event); }
  LogEntry Error(absl::string_view event) { return LogEntry(this, LogLevel::kError, event); }

  // Returns the number of lines dropped because the sink could not keep up.
  uint64_t dropped_total() const;

 private:
  friend class LogEntry;

  const LogOptions options_;
  const Clock* const clock_;
  RepeatLimiter limiter_;
  const std::shared_ptr<spdlog::details::thread_pool> pool_;
  const std::shared_ptr<spdlog::async_logger> backend_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_LOG_LOGGER_H_
