// Structured logging. Each line consists of a fixed message, called the event, followed by
// key=value fields. The output format is text or JSON.
//
//   logger.Info("leader elected").With("leader", id).With("ballot", ballot);
//
// The line is emitted at the end of the statement. Logging never blocks. Lines are placed in a
// bounded queue, and a background thread writes them to the output (the sink).
//
// State transitions are never rate-limited. Every info line counts as one, so never log at the info
// level what a client or a retry loop can repeat at will. Warnings and errors are rate-limited per
// event (see repeat_limiter.h), unless they are marked with AsTransition(). A line is not a repeat
// if it has a new value for error, reason, member, peer or backend. The `left_out` field reports
// the number of suppressed lines.
//
// If the sink cannot keep up, lines are dropped and counted. Rate-limited lines may fill only half
// of the queue, so they never evict another line. A full queue drops its oldest line.
//
// Thread safety: safe for concurrent use.
#ifndef SYNOD_COMMON_LOG_LOGGER_H_
#define SYNOD_COMMON_LOG_LOGGER_H_

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <sstream>
#include <string>
#include <type_traits>

#include "absl/base/thread_annotations.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/log/limits.h"
#include "common/log/repeat_limiter.h"

namespace spdlog {
class async_logger;
namespace details {
class thread_pool;
}
}  // namespace spdlog

namespace synod {

// Maps member IDs to the names under which the members appear in the log.
//
// Thread safety: safe for concurrent use.
class MemberNames {
 public:
  // Records the names of all current members. Empty names are ignored. The names of former members
  // are kept, up to a limit, because log lines refer to a member after its removal.
  void Update(const std::map<NodeId, std::string>& names);

  // Returns the name of the member, its hexadecimal ID if the name is unknown, or "none" for
  // NodeId().
  std::string NameOf(NodeId id) const;

 private:
  mutable absl::Mutex mutex_;
  std::map<NodeId, std::string> names_ ABSL_GUARDED_BY(mutex_);
};

class Logger;
struct AuditRecord;

enum class LogLevel : uint8_t { kDebug, kInfo, kWarn, kError };
enum class LogFormat : uint8_t { kText, kJson };

struct LogOptions {
  LogLevel level = LogLevel::kInfo;
  LogFormat format = LogFormat::kText;
  size_t max_queued_lines = 2048;

  // Number of lines per event and repeat_interval after which repeats are suppressed.
  int max_lines_per_interval = 10;
  absl::Duration repeat_interval = absl::Seconds(10);
  // The same limit for each category of rate-limited audit records.
  int max_audit_records_per_interval = 100;
};

// Returns "debug", "info", "warn", or "error".
absl::string_view LogLevelName(LogLevel level);
// The inverse of LogLevelName(). Returns nullopt for an unknown name.
std::optional<LogLevel> ParseLogLevel(absl::string_view name);

// Matches paxos::Ballot, which this directory must not depend on.
template <class T>
concept BallotLike =
    std::is_integral_v<decltype(T::round)> && std::is_same_v<decltype(T::node), NodeId>;

// Returns `value`, which may contain any bytes, as a JSON string with its quotes.
std::string ToJsonString(absl::string_view value);

// A log line under construction:
//   text: INFO  leader elected leader=n1 ballot=3.n1
//   json: "level":"info","msg":"leader elected","leader":"n1","ballot":"3.n1"
// The sink adds the timestamp and the JSON braces.
class LogEntry {
 public:
  LogEntry(const LogEntry&) = delete;
  LogEntry& operator=(const LogEntry&) = delete;
  ~LogEntry();

  // Adds a field. `key` is not escaped and must be a plain identifier. `value` may contain any
  // bytes. A NodeId is written as the name of the member, also inside a ballot.
  template <class T>
  LogEntry& With(absl::string_view key, const T& value) {
    if (logger_ == nullptr) return *this;
    if constexpr (std::is_convertible_v<T, absl::string_view>) {
      Add(key, value);
    } else if constexpr (std::is_same_v<T, bool>) {
      Add(key, value ? "true" : "false");
    } else if constexpr (std::is_same_v<T, NodeId>) {
      AddMember(key, value);
    } else if constexpr (BallotLike<T>) {
      AddBallot(key, value.round, value.node);
    } else {
      std::ostringstream text;
      text << value;
      Add(key, text.str());
    }
    return *this;
  }

  // These methods add a field that is a number in JSON, so that log processors can compare it.
  LogEntry& WithNumber(absl::string_view key, uint64_t value);
  LogEntry& WithMilliseconds(absl::string_view key, absl::Duration value);
  // `json` must be a valid JSON value on one line.
  LogEntry& WithJson(absl::string_view key, absl::string_view json);

  // For a caller that applies its own RepeatLimiter, to avoid preparing lines that would be
  // suppressed. `suppressed_count` is the result of that limiter.
  LogEntry& AlreadyRateLimited(uint64_t suppressed_count) {
    suppressed_count_ = suppressed_count;
    return *this;
  }

  // Exempts a warning or an error from rate limiting, because it reports a state transition.
  LogEntry& AsTransition() {
    is_transition_ = true;
    return *this;
  }

 private:
  friend class Logger;

  LogEntry(Logger* logger, LogLevel level, absl::string_view event);
  LogEntry(Logger* logger, const LimitInfo& limit)
      : LogEntry(logger, LogLevel::kWarn, limit.message) {
    With("limit", limit.name);
  }
  void Add(absl::string_view key, absl::string_view value);
  void AddMember(absl::string_view key, NodeId member);
  void AddBallot(absl::string_view key, uint64_t round, NodeId proposer);

  Logger* const logger_;  // Null if the level is disabled.
  bool is_transition_;
  std::optional<uint64_t> suppressed_count_;
  std::string event_;
  std::string reason_;  // The values that distinguish this line from a repeat.
  std::string line_;
};

class Logger {
 public:
  // Receives one complete line, including the newline. Called only on the logger's thread.
  using Sink = std::function<void(absl::string_view)>;

  // Writes to stderr. `clock` must outlive the logger.
  Logger(LogOptions options, const Clock* clock);
  // If `audit_sink` is set, it receives the audit records, as JSON and on a thread of its own.
  Logger(LogOptions options, const Clock* clock, Sink sink, Sink audit_sink = nullptr);
  // Flushes the queued lines and waits until the sink has written them.
  ~Logger();
  Logger(const Logger&) = delete;
  Logger& operator=(const Logger&) = delete;

  // `event` must be a short, constant message, because lines are rate-limited per event.
  LogEntry Info(absl::string_view event) { return LogEntry(this, LogLevel::kInfo, event); }
  LogEntry Warn(absl::string_view event) { return LogEntry(this, LogLevel::kWarn, event); }
  LogEntry Error(absl::string_view event) { return LogEntry(this, LogLevel::kError, event); }

  // Counts that `limit` has acted, and returns a warning to which the caller adds details. Does
  // nothing if `logger` is null.
  static LogEntry LimitReached(Logger* logger, Limit limit);
  LimitCounts limit_counts() const;

  // Writes a record to the audit log (see audit_record.h), regardless of the log level. The record
  // of a change that may have taken effect is rate-limited only if it has a `routine_limit`.
  void Audit(const AuditRecord& record);

  MemberNames& member_names() { return member_names_; }

  // Returns the number of lines dropped because the sink could not keep up.
  uint64_t dropped_total() const;

 private:
  friend class LogEntry;

  // Queues a rate-limited line that follows `suppressed_count` suppressed lines.
  void WriteRateLimited(std::string line, uint64_t suppressed_count);
  void Write(const std::string& line);

  const LogOptions options_;
  const Clock* const clock_;
  MemberNames member_names_;
  RepeatLimiter limiter_;
  RepeatLimiter audit_limiter_;
  RepeatLimiter routine_audit_limiter_;
  std::atomic<uint64_t> rate_limited_lines_dropped_{0};
  std::array<std::atomic<uint64_t>, std::size(kLimits)> limit_counts_ = {};
  std::unique_ptr<Logger> audit_logger_;  // Null unless audit records have their own sink.
  const std::shared_ptr<spdlog::details::thread_pool> pool_;
  const std::shared_ptr<spdlog::async_logger> backend_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_LOG_LOGGER_H_
