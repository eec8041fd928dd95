// Runs scenario files or rewrites their expected output. See docs/internals/testing.md.
#include <iostream>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "tests/scenarios/commands/commands.h"
#include "tests/scenarios/runner.h"

namespace {

constexpr int kExitSuccess = 0;
constexpr int kExitMismatch = 1;
constexpr int kExitUsage = 2;

int PrintUsage() {
  std::cout
      << "usage: scenarios [--rewrite] [FILE...]\n"
         "Runs scenario files (by default, all of tests/scenarios) and reports differences from\n"
         "their recorded output. With --rewrite, updates the recorded output instead.\n"
         "Scenario commands:\n\n";
  for (const synod::scenarios::Command& command : synod::scenarios::Commands()) {
    std::cout << "  " << command.usage << "\n      " << command.description << "\n";
  }
  return kExitSuccess;
}

bool CheckFile(const std::string& path) {
  const absl::Status status = synod::scenarios::Check(path);
  if (status.ok()) return true;
  std::cout << status.message() << "\n";
  return false;
}

bool RewriteFile(const std::string& path) {
  const absl::StatusOr<bool> changed = synod::scenarios::Rewrite(path);
  if (!changed.ok()) {
    std::cout << changed.status().message() << "\n";
    return false;
  }
  if (*changed) std::cout << path << ": rewritten\n";
  return true;
}

}  // namespace

int main(int argc, char** argv) {
  bool rewrite = false;
  std::vector<std::string> paths;
  for (int i = 1; i < argc; ++i) {
    const std::string argument = argv[i];
    if (argument == "--help") return PrintUsage();
    if (argument == "--rewrite") {
      rewrite = true;
    } else if (absl::StartsWith(argument, "-")) {
      std::cerr << "scenarios: unknown flag " << argument << "; valid flags: --rewrite, --help\n";
      return kExitUsage;
    } else {
      paths.push_back(argument);
    }
  }
  if (paths.empty()) paths = synod::scenarios::ListScenarios(SYNOD_SCENARIOS_DIR);
  bool ok = true;
  for (const std::string& path : paths) {
    ok = (rewrite ? RewriteFile(path) : CheckFile(path)) && ok;
  }
  return ok ? kExitSuccess : kExitMismatch;
}
