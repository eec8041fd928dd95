#include "services/tools/ctl/commands/child_program.h"

#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstring>
#include <iostream>

#include "absl/algorithm/container.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/backoff.h"

namespace synod::ctl {
namespace {

std::vector<char*> ToCStringArray(std::vector<std::string>& strings) {
  std::vector<char*> pointers;
  for (std::string& string : strings) pointers.push_back(string.data());
  pointers.push_back(nullptr);
  return pointers;
}

// Returns the wait status.
int AwaitChild(pid_t pid, const std::function<int()>& next_signal) {
  Backoff backoff(absl::Milliseconds(1), absl::Milliseconds(50));
  while (true) {
    int status = 0;
    const pid_t result = waitpid(pid, &status, next_signal ? WNOHANG : 0);
    if (result == pid || (result < 0 && errno != EINTR)) return status;
    if (result < 0) continue;
    if (const int signal = next_signal(); signal != 0) kill(pid, signal);
    absl::SleepFor(backoff.Next());
  }
}

}  // namespace

ExitCode RunProgram(std::vector<std::string> program, std::vector<std::string> environment,
                    const std::function<int()>& next_signal) {
  for (char** variable = environ; *variable != nullptr; ++variable) {
    const absl::string_view name_with_equals(*variable, std::strcspn(*variable, "=") + 1);
    const auto has_same_name = [name_with_equals](const std::string& entry) {
      return absl::StartsWith(entry, name_with_equals);
    };
    if (absl::c_none_of(environment, has_same_name)) environment.emplace_back(*variable);
  }
  sigset_t empty_mask;
  sigemptyset(&empty_mask);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
  posix_spawnattr_setsigmask(&attributes, &empty_mask);
  pid_t pid = 0;
  const int error =
      posix_spawnp(&pid, program.front().c_str(), nullptr, &attributes,
                   ToCStringArray(program).data(), ToCStringArray(environment).data());
  posix_spawnattr_destroy(&attributes);
  if (error != 0) {
    return Session::Fail(
        absl::UnknownError(absl::StrCat(program.front(), ": ", std::strerror(error))));
  }
  const int status = AwaitChild(pid, next_signal);
  if (WIFSIGNALED(status)) {
    return Session::Fail(absl::UnknownError(absl::StrCat("signal: ", strsignal(WTERMSIG(status)))));
  }
  const int code = WEXITSTATUS(status);
  if (code != 0) std::cerr << "Error: exit status " << code << "\n";
  return static_cast<ExitCode>(code);
}

}  // namespace synod::ctl
