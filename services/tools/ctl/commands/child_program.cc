#include "services/tools/ctl/commands/child_program.h"

#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstring>
#include <iostream>
#include <optional>

#include "absl/algorithm/container.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"

namespace synod::ctl {
namespace {

std::vector<char*> ToCStringArray(std::vector<std::string>& strings) {
  std::vector<char*> pointers;
  for (std::string& string : strings) pointers.push_back(string.data());
  pointers.push_back(nullptr);
  return pointers;
}

ChildResult RunUnguarded(absl::FunctionRef<int(pid_t&)> spawn) {
  pid_t pid = 0;
  ChildResult result = {.start_error = spawn(pid)};
  if (result.start_error != 0) return result;
  if (int status = 0; TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) == pid)
    result.wait_status = status;
  return result;
}

ExitCode ReportWaitStatus(std::optional<int> wait_status) {
  if (!wait_status)
    return Session::Fail(absl::UnknownError("the command's exit status is unknown"));
  const int status = *wait_status;
  if (WIFSIGNALED(status)) {
    return Session::Fail(absl::UnknownError(absl::StrCat("signal: ", strsignal(WTERMSIG(status)))));
  }
  const int code = WEXITSTATUS(status);
  if (code != 0) std::cerr << "Error: exit status " << code << "\n";
  return static_cast<ExitCode>(code);
}

}  // namespace

ExitCode RunProgram(std::vector<std::string> program, std::vector<std::string> environment,
                    const LockHolder* holder) {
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
  const auto spawn = [&](pid_t& pid) {
    return posix_spawnp(&pid, program.front().c_str(), nullptr, &attributes,
                        ToCStringArray(program).data(), ToCStringArray(environment).data());
  };
  const auto [error, status, has_lost_lock] =
      holder != nullptr ? RunGuarded(spawn, *holder) : RunUnguarded(spawn);
  posix_spawnattr_destroy(&attributes);
  if (error == E2BIG) {
    return Session::Fail(absl::ResourceExhaustedError(
        absl::StrCat(program.front(), ": cannot start, because Linux limits each argument and ",
                     "environment variable, such as ETCD_WATCH_VALUE, to 128 KiB")));
  }
  if (error != 0) {
    return Session::Fail(
        absl::UnknownError(absl::StrCat(program.front(), ": ", std::strerror(error))));
  }
  const ExitCode code = ReportWaitStatus(status);
  if (holder == nullptr || !has_lost_lock) return code;
  return Session::Fail(
      absl::UnknownError(holder->is_key_deleted() ? kKeyDeletedMessage : "session expired"));
}

}  // namespace synod::ctl
