#include "tests/scenarios/runner.h"

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "tests/scenarios/cluster/cluster.h"
#include "tests/scenarios/commands/arguments.h"
#include "tests/scenarios/commands/commands.h"

namespace synod::scenarios {
namespace {

// A single protocol bug can change the output of every later command, so only the first few
// differences are useful.
constexpr int kMaxReportedDifferences = 3;

std::string CommandNames() {
  return absl::StrJoin(Commands(), ", ", [](std::string* out, const Command& command) {
    absl::StrAppend(out, command.name());
  });
}

absl::Status RunCommand(const Step& step, Cluster& cluster) {
  std::vector<std::string> words = absl::StrSplit(step.command, ' ', absl::SkipEmpty());
  const Command* command = words.empty() ? nullptr : FindCommand(words.front());
  if (command == nullptr) {
    return absl::InvalidArgumentError(absl::StrCat(step.line, ": unknown command '", step.command,
                                                   "'; valid commands: ", CommandNames()));
  }
  words.erase(words.begin());
  Arguments arguments(std::move(words), cluster);
  command->run(cluster, arguments);
  if (arguments.error().empty()) return absl::OkStatus();
  return absl::InvalidArgumentError(absl::StrCat(
      step.line, ": '", step.command, "': ", arguments.error(), "; usage: ", command->usage));
}

absl::StatusOr<Script> ReadScript(const std::string& path) {
  std::ifstream file(path);
  if (!file) return absl::NotFoundError(absl::StrCat(path, ": cannot be read"));
  std::ostringstream text;
  text << file.rdbuf();
  return ParseScript(text.str());
}

absl::Status PrefixWithPath(const std::string& path, const absl::Status& status) {
  if (absl::IsNotFound(status)) return status;
  return absl::Status(status.code(), absl::StrCat(path, ":", status.message()));
}

}  // namespace

absl::StatusOr<Script> Run(const Script& script) {
  Script actual = script;
  Cluster cluster;
  for (Step& step : actual.steps) {
    if (absl::Status status = RunCommand(step, cluster); !status.ok()) return status;
    step.output = cluster.transcript().TakeLines();
  }
  return actual;
}

std::string FormatDifferences(const std::string& path, const Script& recorded,
                              const Script& actual) {
  std::string text;
  int num_mismatches = 0;
  for (size_t i = 0; i < recorded.steps.size(); ++i) {
    const Step& step = recorded.steps[i];
    if (step.output == actual.steps[i].output || ++num_mismatches > kMaxReportedDifferences)
      continue;
    absl::StrAppend(&text, path, ":", step.line, ": > ", step.command, "  (- expected, + got)\n",
                    absl::StrJoin(Diff(step.output, actual.steps[i].output), "\n"), "\n");
  }
  if (num_mismatches > kMaxReportedDifferences) {
    absl::StrAppend(&text, "and ", num_mismatches - kMaxReportedDifferences,
                    " more commands have different output\n");
  }
  return text;
}

absl::Status Check(const std::string& path) {
  const auto recorded = ReadScript(path);
  if (!recorded.ok()) return PrefixWithPath(path, recorded.status());
  const auto actual = Run(*recorded);
  if (!actual.ok()) return PrefixWithPath(path, actual.status());
  const std::string differences = FormatDifferences(path, *recorded, *actual);
  return differences.empty() ? absl::OkStatus() : absl::AbortedError(differences);
}

absl::StatusOr<bool> Rewrite(const std::string& path) {
  const auto recorded = ReadScript(path);
  if (!recorded.ok()) return PrefixWithPath(path, recorded.status());
  const auto actual = Run(*recorded);
  if (!actual.ok()) return PrefixWithPath(path, actual.status());
  const std::string text = FormatScript(*actual);
  if (text == FormatScript(*recorded)) return false;
  std::ofstream file(path, std::ios::trunc);
  file << text << std::flush;
  if (!file) return absl::UnavailableError(absl::StrCat(path, ": cannot be written"));
  return true;
}

std::vector<std::string> ListScenarios(const std::string& dir) {
  std::vector<std::string> paths;
  for (const auto& entry : std::filesystem::recursive_directory_iterator(dir)) {
    if (entry.path().extension() == ".txt" && entry.path().filename() != "CMakeLists.txt") {
      paths.push_back(entry.path().string());
    }
  }
  std::sort(paths.begin(), paths.end());
  return paths;
}

}  // namespace synod::scenarios
