#include "services/node/config/logging.h"

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <memory>
#include <set>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"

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

absl::StatusOr<Logger::Sink> OpenLogOutputs(absl::string_view outputs) {
  std::set<std::string> names;
  for (absl::string_view name : absl::StrSplit(outputs, ',', absl::SkipWhitespace())) {
    name = absl::StripAsciiWhitespace(name);
    names.emplace(name == "default" || name == "systemd/journal" ? "stderr" : name);
  }
  if (names.empty()) names.insert("stderr");
  std::vector<std::shared_ptr<std::FILE>> files;
  for (const std::string& name : names) {
    if (name == "stdout" || name == "stderr") {
      files.emplace_back(name == "stdout" ? stdout : stderr, [](std::FILE*) {});
    } else if (std::FILE* const file = std::fopen(name.c_str(), "ae")) {
      files.emplace_back(file, [](std::FILE* opened) { std::fclose(opened); });
    } else {
      return absl::FailedPreconditionError(
          absl::StrCat("--log-outputs: cannot open ", name, ": ", std::strerror(errno)));
    }
  }
  return Logger::Sink([files](absl::string_view line) {
    for (const std::shared_ptr<std::FILE>& file : files) {
      std::fwrite(line.data(), 1, line.size(), file.get());
      std::fflush(file.get());
    }
  });
}

}  // namespace synod::node
