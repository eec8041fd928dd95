#include "common/log/log_outputs.h"

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <memory>
#include <set>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/parse.h"

namespace synod {

Logger::Sink StderrSink() {
  return [](absl::string_view line) { std::fwrite(line.data(), 1, line.size(), stderr); };
}

absl::StatusOr<Logger::Sink> OpenLogOutputs(absl::string_view flag, absl::string_view outputs) {
  std::set<std::string> names;
  for (const std::string& name : SplitList(outputs)) {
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
          absl::StrCat(flag, ": cannot open ", name, ": ", std::strerror(errno)));
    }
  }
  return Logger::Sink([files](absl::string_view line) {
    for (const std::shared_ptr<std::FILE>& file : files) {
      std::fwrite(line.data(), 1, line.size(), file.get());
      std::fflush(file.get());
    }
  });
}

absl::StatusOr<Logger::Sink> OpenAuditLogOutputs(absl::string_view outputs) {
  if (outputs.empty()) return Logger::Sink();
  return OpenLogOutputs("--audit-log-outputs", outputs);
}

}  // namespace synod
