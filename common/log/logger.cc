#include "common/log/logger.h"

#include <pthread.h>
#include <spdlog/async_logger.h>
#include <spdlog/details/null_mutex.h>
#include <spdlog/details/thread_pool.h>
#include <spdlog/pattern_formatter.h>
#include <spdlog/sinks/base_sink.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "common/log/audit_record.h"
#include "common/log/log_outputs.h"

namespace synod {
namespace {

constexpr absl::Duration kRoutineAuditInterval = absl::Minutes(1);

// The sink needs no lock, because it is called only from the logger's single background thread.
class FunctionSink final : public spdlog::sinks::base_sink<spdlog::details::null_mutex> {
 public:
  FunctionSink(Logger::Sink write, LogFormat format) : write_(std::move(write)) {
    constexpr const char* kTextPattern = "%Y-%m-%dT%H:%M:%S.%fZ %v";
    constexpr const char* kJsonPattern = "{\"ts\":\"%Y-%m-%dT%H:%M:%S.%fZ\",%v}";
    set_formatter_(std::make_unique<spdlog::pattern_formatter>(
        format == LogFormat::kJson ? kJsonPattern : kTextPattern, spdlog::pattern_time_type::utc,
        "\n"));
  }

 private:
  void sink_it_(const spdlog::details::log_msg& message) override {
    spdlog::memory_buf_t line;
    formatter_->format(message, line);
    write_(absl::string_view(line.data(), line.size()));
  }
  void flush_() override {}

  const Logger::Sink write_;
};

bool NeedsQuotes(absl::string_view value) {
  return value.empty() || std::any_of(value.begin(), value.end(), [](char c) {
           return !absl::ascii_isgraph(static_cast<unsigned char>(c)) || c == '"' || c == '=' ||
                  c == '\\';
         });
}

std::string BeginLine(LogFormat format, LogLevel level, absl::string_view event) {
  const absl::string_view name = LogLevelName(level);
  return format == LogFormat::kText
             ? absl::StrFormat("%-5s %s", absl::AsciiStrToUpper(name), event)
             : absl::StrCat("\"level\":\"", name, "\",\"msg\":", ToJsonString(event));
}

void AppendField(LogFormat format, absl::string_view key, absl::string_view value,
                 std::string& line) {
  if (format == LogFormat::kJson) {
    absl::StrAppend(&line, ",\"", key, "\":", ToJsonString(value));
  } else if (NeedsQuotes(value)) {
    absl::StrAppend(&line, " ", key, "=\"", absl::CHexEscape(value), "\"");
  } else {
    absl::StrAppend(&line, " ", key, "=", value);
  }
}

bool IsReasonField(absl::string_view key) {
  return key == "error" || key == "reason" || key == "member" || key == "peer" || key == "backend";
}

absl::string_view AuditOutcomeName(AuditOutcome outcome) {
  constexpr absl::string_view kNames[] = {"success", "started", "unknown",
                                          "denied",  "failure", "duplicate"};
  return kNames[static_cast<size_t>(outcome)];
}

std::string FormatAuditRecord(LogFormat format, const AuditRecord& record) {
  constexpr size_t kMaxValueBytes = 256;
  std::string line = BeginLine(format, LogLevel::kInfo, "audit");
  const auto add = [&](absl::string_view key, absl::string_view value) {
    if (value.empty()) return;
    const absl::string_view ellipsis = value.size() > kMaxValueBytes ? "..." : "";
    AppendField(format, key, absl::StrCat(value.substr(0, kMaxValueBytes), ellipsis), line);
  };
  add("action", record.action);
  add("outcome", AuditOutcomeName(record.outcome));
  add("user", record.user);
  add("certificate", record.certificate);
  add("client", record.client);
  add("forwarded_for", record.forwarded_for);
  add("claimed_for", record.claimed_for);
  for (const auto& [key, value] : record.details) add(key, value);
  add("error", record.error);
  return line;
}

}  // namespace

// Replaces invalid UTF-8 with U+FFFD, so that the line remains valid JSON.
std::string ToJsonString(absl::string_view value) {
  // Most values need no escapes, and the library's serializer is expensive to create.
  const auto is_plain = [](char c) { return absl::ascii_isprint(c) && c != '"' && c != '\\'; };
  if (std::ranges::all_of(value, is_plain)) return absl::StrCat("\"", value, "\"");

  using nlohmann::json;
  return json(std::string(value)).dump(-1, ' ', false, json::error_handler_t::replace);
}

void MemberNames::Update(const std::map<NodeId, std::string>& names) {
  constexpr size_t kMaxNames = 1024;
  absl::MutexLock lock(&mutex_);
  if (names_.size() >= kMaxNames) names_.clear();
  for (const auto& [id, name] : names) {
    if (!name.empty()) names_[id] = name;
  }
}

std::string MemberNames::NameOf(NodeId id) const {
  if (!id) return "none";
  absl::MutexLock lock(&mutex_);
  const auto name = names_.find(id);
  return name == names_.end() ? HexId(id) : name->second;
}

absl::string_view LogLevelName(LogLevel level) {
  constexpr absl::string_view kNames[] = {"debug", "info", "warn", "error"};
  return kNames[static_cast<size_t>(level)];
}

std::optional<LogLevel> ParseLogLevel(absl::string_view name) {
  for (const LogLevel level :
       {LogLevel::kDebug, LogLevel::kInfo, LogLevel::kWarn, LogLevel::kError}) {
    if (name == LogLevelName(level)) return level;
  }
  return std::nullopt;
}

LogEntry::LogEntry(Logger* logger, LogLevel level, absl::string_view event)
    : logger_(logger == nullptr || level < logger->options_.level ? nullptr : logger),
      is_transition_(level == LogLevel::kInfo) {
  if (logger_ == nullptr) return;
  event_ = std::string(event);
  line_ = BeginLine(logger_->options_.format, level, event);
}

LogEntry::~LogEntry() {
  if (logger_ == nullptr) return;
  if (suppressed_count_) {
    logger_->WriteRateLimited(std::move(line_), *suppressed_count_);
  } else if (is_transition_) {
    logger_->Write(line_);
  } else if (const auto suppressed_count =
                 logger_->limiter_.Admit(event_, logger_->clock_->Monotonic(), reason_)) {
    logger_->WriteRateLimited(std::move(line_), *suppressed_count);
  }
}

void LogEntry::Add(absl::string_view key, absl::string_view value) {
  if (IsReasonField(key)) absl::StrAppend(&reason_, value, "\n");
  AppendField(logger_->options_.format, key, value, line_);
}

LogEntry& LogEntry::WithNumber(absl::string_view key, uint64_t value) {
  return WithJson(key, absl::StrCat(value));
}

LogEntry& LogEntry::WithMilliseconds(absl::string_view key, absl::Duration value) {
  return WithJson(key, absl::StrFormat("%.3f", absl::ToDoubleMilliseconds(value)));
}

LogEntry& LogEntry::WithJson(absl::string_view key, absl::string_view json) {
  if (logger_ == nullptr) return *this;
  if (logger_->options_.format == LogFormat::kJson) {
    absl::StrAppend(&line_, ",\"", key, "\":", json);
  } else {
    absl::StrAppend(&line_, " ", key, "=", json);
  }
  return *this;
}

void LogEntry::AddMember(absl::string_view key, NodeId member) {
  Add(key, logger_->member_names_.NameOf(member));
}

void LogEntry::AddBallot(absl::string_view key, uint64_t round, NodeId proposer) {
  Add(key, round == 0 ? "none" : absl::StrCat(round, ".", logger_->member_names_.NameOf(proposer)));
}

Logger::Logger(LogOptions options, const Clock* clock) : Logger(options, clock, StderrSink()) {}

Logger::Logger(LogOptions options, const Clock* clock, Sink sink, Sink audit_sink)
    : options_(options),
      clock_(clock),
      limiter_(options.max_lines_per_interval, options.repeat_interval),
      audit_limiter_(options.max_audit_records_per_interval, options.repeat_interval),
      routine_audit_limiter_(options.max_audit_records_per_interval, kRoutineAuditInterval),
      pool_(std::make_shared<spdlog::details::thread_pool>(
          options.max_queued_lines, 1, [] { pthread_setname_np(pthread_self(), "logger"); })),
      backend_(std::make_shared<spdlog::async_logger>(
          "", std::make_shared<FunctionSink>(std::move(sink), options.format), pool_,
          spdlog::async_overflow_policy::overrun_oldest)) {
  if (audit_sink == nullptr) return;
  options.format = LogFormat::kJson;
  options.max_queued_lines *= 4;  // Losing an audit record is worse than losing a log line.
  audit_logger_ = std::make_unique<Logger>(options, clock, std::move(audit_sink));
}

Logger::~Logger() = default;

void Logger::Audit(const AuditRecord& record) {
  if (audit_logger_ != nullptr) return audit_logger_->Audit(record);
  const bool had_no_effect =
      record.outcome == AuditOutcome::kDenied || record.outcome == AuditOutcome::kFailure;
  if (!record.is_authentication && !had_no_effect && !record.routine_limit) {
    return Write(FormatAuditRecord(options_.format, record));
  }
  // Each category has its own limit, so failed logins cannot hide a successful login or a denied
  // change. The details do not count as a new reason, because a client can vary them freely.
  const char* const credential_kind = record.action == "Authenticate" ? "login " : "token ";
  std::string category = absl::StrCat(record.is_authentication ? credential_kind : "change ",
                                      AuditOutcomeName(record.outcome));
  // A direct client can forge the forwarded address, so that address yields few distinct reasons.
  constexpr size_t kMaxReasonsPerAddress = 32;
  const size_t origin =
      std::hash<std::string>()(record.forwarded_for + record.claimed_for) % kMaxReasonsPerAddress;
  std::string reason =
      absl::StrCat(record.action, " ", record.client, " ", origin, " ", record.user);
  if (const auto& routine = record.routine_limit) {
    absl::StrAppend(&category, " ", routine->size_class);
    const size_t subject = std::hash<std::string>()(std::string(routine->subject));
    absl::StrAppend(&reason, " ", subject % kMaxReasonsPerAddress);
  }
  RepeatLimiter& limiter = record.routine_limit ? routine_audit_limiter_ : audit_limiter_;
  if (const auto suppressed_count = limiter.Admit(category, clock_->Monotonic(), reason)) {
    WriteRateLimited(FormatAuditRecord(options_.format, record), *suppressed_count);
  }
}

void Logger::WriteRateLimited(std::string line, uint64_t suppressed_count) {
  if (pool_->queue_size() > options_.max_queued_lines / 2) {
    rate_limited_lines_dropped_ += 1 + suppressed_count;
    return;
  }
  if (suppressed_count > 0) {
    AppendField(options_.format, "left_out", absl::StrCat(suppressed_count), line);
  }
  Write(line);
}

void Logger::Write(const std::string& line) {
  backend_->info(spdlog::string_view_t(line));
}

uint64_t Logger::dropped_total() const {
  return pool_->overrun_counter() + rate_limited_lines_dropped_ +
         (audit_logger_ == nullptr ? 0 : audit_logger_->dropped_total());
}

LogEntry Logger::LimitReached(Logger* logger, Limit limit) {
  const auto index = static_cast<size_t>(limit);
  if (logger != nullptr) ++logger->limit_counts_[index];
  return LogEntry(logger, kLimits[index]);
}

LimitCounts Logger::limit_counts() const {
  LimitCounts counts;
  std::ranges::copy(limit_counts_, counts.begin());
  return counts;
}

}  // namespace synod
