// The log of a process: lines of an event and key=value fields, in text or JSON.
//
//   log.Info("became leader").With("node", self).With("ballot", ballot);
//
// The line is written when the statement ends. Writing never blocks: lines wait in a bounded queue
// for a thread of the log's own, and when the sink cannot keep up the oldest are dropped and
// counted. Repeats of one event are rate-limited, errors too (`left_out=` tells how many).
//
// Keys are fixed words: node, peer, ballot, slot, error, ... Nothing per request at `info`.
// Thread-safety: safe for concurrent use.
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
  size_t queue_lines = 8192;

  // Lines of one event per interval.
  int repeat_lines = 10;
  absl::Duration repeat_interval = absl::Seconds(10);
};

// "debug", "info", "warn", "error".
absl::string_view LogLevelName(LogLevel level);
// The other way; nullopt for any other name.
std::optional<LogLevel> ParseLogLevel(absl::string_view name);

// A line under way:
//   text: INFO  became leader node=1 ballot=3.1
//   json: "level":"info","msg":"became leader","node":"1","ballot":"3.1"
// (The time stamp and JSON's braces are the sink's.)
class LogEntry {
 public:
  LogEntry(const LogEntry&) = delete;
  LogEntry& operator=(const LogEntry&) = delete;
  ~LogEntry();

  // Keys are plain words of our own; values may hold any bytes.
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

  Logger* logger_;  // null when the level is off or this is a repeat too many
  std::string line_;
};

class Logger {
 public:
  // Takes one finished line with its newline; called on the log's thread alone.
  using Sink = std::function<void(absl::string_view)>;

  // Writes to stderr. The clock outlives the log.
  Logger(LogOptions options, const Clock* clock);
  Logger(LogOptions options, const Clock* clock, Sink sink);
  // Writes out what is queued; waits for the sink.
  ~Logger();
  Logger(const Logger&) = delete;
  Logger& operator=(const Logger&) = delete;

  // `event` says what happened, in a few fixed words.
  LogEntry Info(absl::string_view event) { return LogEntry(this, LogLevel::kInfo, event); }
  LogEntry Warn(absl::string_view event) { return LogEntry(this, LogLevel::kWarn, event); }
  LogEntry Error(absl::string_view event) { return LogEntry(this, LogLevel::kError, event); }

  // Lines lost because the sink could not keep up.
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
