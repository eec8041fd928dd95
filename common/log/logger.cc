#include "common/log/logger.h"

#include <spdlog/async_logger.h>
#include <spdlog/details/null_mutex.h>
#include <spdlog/details/thread_pool.h>
#include <spdlog/pattern_formatter.h>
#include <spdlog/sinks/base_sink.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"

namespace synod {
namespace {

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

void WriteToStderr(absl::string_view line) {
  std::fwrite(line.data(), 1, line.size(), stderr);
}

bool NeedsQuotes(absl::string_view value) {
  return value.empty() || std::any_of(value.begin(), value.end(), [](char c) {
           return !absl::ascii_isgraph(static_cast<unsigned char>(c)) || c == '"' || c == '=' ||
                  c == '\\';
         });
}

// Replaces invalid UTF-8 with U+FFFD, so that the line remains valid JSON.
std::string ToJsonString(absl::string_view value) {
  using Json = nlohmann::json;
  return Json(std::string(value)).dump(-1, ' ', false, Json::error_handler_t::replace);
}

}  // namespace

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

LogEntry::LogEntry(Logger* logger, LogLevel level, absl::string_view event) : logger_(nullptr) {
  if (level < logger->options_.level) return;
  const auto suppressed_count = logger->limiter_.Admit(event, logger->clock_->Monotonic());
  if (!suppressed_count) return;
  logger_ = logger;
  const absl::string_view name = LogLevelName(level);
  if (logger->options_.format == LogFormat::kText) {
    line_ = absl::StrFormat("%-5s %s", absl::AsciiStrToUpper(name), event);
  } else {
    absl::StrAppend(&line_, "\"level\":\"", name, "\",\"msg\":", ToJsonString(event));
  }
  if (*suppressed_count > 0) With("left_out", *suppressed_count);  // Rate-limited repeats.
}

LogEntry::~LogEntry() {
  if (logger_ != nullptr) logger_->backend_->info(spdlog::string_view_t(line_));
}

void LogEntry::Add(absl::string_view key, absl::string_view value) {
  if (logger_->options_.format == LogFormat::kJson) {
    absl::StrAppend(&line_, ",\"", key, "\":", ToJsonString(value));
  } else if (NeedsQuotes(value)) {
    absl::StrAppend(&line_, " ", key, "=\"", absl::CHexEscape(value), "\"");
  } else {
    absl::StrAppend(&line_, " ", key, "=", value);
  }
}

Logger::Logger(LogOptions options, const Clock* clock) : Logger(options, clock, WriteToStderr) {}

Logger::Logger(LogOptions options, const Clock* clock, Sink sink)
    : options_(options),
      clock_(clock),
      limiter_(options.max_lines_per_interval, options.repeat_interval),
      pool_(std::make_shared<spdlog::details::thread_pool>(options.max_queued_lines, 1)),
      backend_(std::make_shared<spdlog::async_logger>(
          "", std::make_shared<FunctionSink>(std::move(sink), options.format), pool_,
          spdlog::async_overflow_policy::overrun_oldest)) {}

Logger::~Logger() = default;

uint64_t Logger::dropped_total() const {
  return pool_->overrun_counter();
}

}  // namespace synod
