#include "tests/sim/shrink.h"

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <csignal>
#include <cstdio>

#include "absl/strings/str_split.h"
#include "common/base/check.h"

namespace synod::sim {
namespace {

Schedule WithoutRange(const Schedule& schedule, size_t first, size_t count) {
  Schedule remaining(schedule.begin(), schedule.begin() + static_cast<ptrdiff_t>(first));
  const size_t end = std::min(first + count, schedule.size());
  remaining.insert(remaining.end(), schedule.begin() + static_cast<ptrdiff_t>(end), schedule.end());
  return remaining;
}

bool IsRuleLabel(
    absl::string_view word) {  // Matches labels such as "O1" (see docs/internals/testing.md).
  return word.size() >= 2 && std::isupper(static_cast<unsigned char>(word[0])) != 0 &&
         std::all_of(word.begin() + 1, word.end(),
                     [](char c) { return std::isdigit(static_cast<unsigned char>(c)) != 0; });
}

[[noreturn]] void RunAndReport(const RunSpec& spec, int out_fd) {
  std::signal(SIGABRT, SIG_DFL);
  std::signal(SIGSEGV, SIG_DFL);
  if (std::freopen("/dev/null", "w", stderr) == nullptr) _exit(1);
  const RunResult result = Run(spec, nullptr);
  std::string rule = ParseViolatedRule(result.failure);
  if (rule.empty() && !result.failure.empty()) rule = "other";
  if (write(out_fd, rule.data(), rule.size()) < 0) _exit(1);
  _exit(0);
}

}  // namespace

std::string ParseViolatedRule(absl::string_view failure) {
  for (const absl::string_view word : absl::StrSplit(failure, absl::ByAnyChar(": "))) {
    if (IsRuleLabel(word)) return std::string(word);
  }
  return "";
}

std::string RunInSubprocess(const RunSpec& spec) {
  std::array<int, 2> pipe_fds{};
  SYNOD_CHECK(pipe(pipe_fds.data()) == 0) << "pipe() failed";
  const pid_t child = fork();
  SYNOD_CHECK(child >= 0) << "fork() failed";
  if (child == 0) RunAndReport(spec, pipe_fds[1]);
  close(pipe_fds[1]);
  std::string rule;
  std::array<char, 64> bytes{};
  for (ssize_t bytes_read = 0; (bytes_read = read(pipe_fds[0], bytes.data(), bytes.size())) > 0;) {
    rule.append(bytes.data(), static_cast<size_t>(bytes_read));
  }
  close(pipe_fds[0]);
  int status = 0;
  SYNOD_CHECK(waitpid(child, &status, 0) == child) << "child=" << child;
  return WIFSIGNALED(status) ? std::string(kCrashLabel) : rule;
}

Schedule Shrink(Schedule schedule, int max_runs,
                const std::function<bool(const Schedule&)>& still_fails) {
  size_t chunk_size = (schedule.size() + 1) / 2;
  while (chunk_size > 0 && !schedule.empty()) {
    bool has_shrunk = false;
    for (size_t first = 0; first < schedule.size();) {
      if (max_runs-- == 0) return schedule;
      Schedule remaining = WithoutRange(schedule, first, chunk_size);
      if (still_fails(remaining)) {
        schedule = std::move(remaining);
        has_shrunk = true;
      } else {
        first += chunk_size;
      }
    }
    if (chunk_size == 1 && !has_shrunk) break;
    chunk_size = std::max<size_t>(1, std::min(chunk_size / 2, schedule.size()));
  }
  return schedule;
}

}  // namespace synod::sim
