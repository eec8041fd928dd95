#include "services/node/config/logging.h"

namespace synod::node {

void LogFlags::AddTo(Flags& flags) {
  flags.AddChoice("log-level", &level, {"debug", "info", "warn", "error", "panic", "fatal"},
                  "Minimum log level; debug is equivalent to info, and panic and fatal to error");
  flags.AddChoice("log-format", &format, {"text", "console", "json"},
                  "Log output format; console is equivalent to text");
}

LogOptions LogFlags::ToOptions() const {
  return {.level = ParseLogLevel(level).value_or(LogLevel::kError),
          .format = format == "json" ? LogFormat::kJson : LogFormat::kText};
}

}  // namespace synod::node
