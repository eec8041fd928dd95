#include "tests/support/process/process.h"

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/check.h"
#include "tests/support/await.h"
#include "tests/support/process/temp_dir.h"

namespace synod::testing {
namespace {

struct StdioPaths {
  std::string input = "/dev/null";
  std::string output;
  std::string error;
};

// All memory is allocated before fork(), because the child may make only async-signal-safe calls.
pid_t Start(const Command& command, const StdioPaths& stdio_paths) {
  SYNOD_CHECK(!command.argv.empty());
  std::vector<char*> argv;
  for (const std::string& argument : command.argv)
    argv.push_back(const_cast<char*>(argument.c_str()));
  argv.push_back(nullptr);
  std::map<std::string, std::string> variables = command.environment;
  for (char** variable = environ; *variable != nullptr; ++variable) {
    variables.insert(absl::StrSplit(*variable, absl::MaxSplits('=', 1)));
  }
  std::vector<std::string> assignments;
  for (const auto& [name, value] : variables) assignments.push_back(absl::StrCat(name, "=", value));
  std::vector<char*> environment;
  for (std::string& assignment : assignments) environment.push_back(assignment.data());
  environment.push_back(nullptr);

  const pid_t parent_pid = getpid();
  const pid_t pid = fork();
  SYNOD_CHECK(pid >= 0);
  if (pid > 0) return pid;
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (getppid() != parent_pid) _exit(127);
  const int in = open(stdio_paths.input.c_str(), O_RDONLY);
  const int out = open(stdio_paths.output.c_str(), O_CREAT | O_WRONLY | O_APPEND, 0644);
  const int err = open(stdio_paths.error.c_str(), O_CREAT | O_WRONLY | O_APPEND, 0644);
  if (in < 0 || out < 0 || err < 0) _exit(127);
  dup2(in, STDIN_FILENO);
  dup2(out, STDOUT_FILENO);
  dup2(err, STDERR_FILENO);
  execvpe(argv[0], argv.data(), environment.data());
  _exit(127);
}

}  // namespace

Process::Process(const Command& command, const std::string& log_path)
    : pid_(Start(command, {.output = log_path, .error = log_path})) {}

Process::~Process() {
  Kill();
}

bool Process::Reap(bool block) {
  if (exit_code_.has_value()) return true;
  int status = 0;
  const pid_t reaped_pid = waitpid(pid_, &status, block ? 0 : WNOHANG);
  if (reaped_pid != pid_) return false;
  exit_code_ = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
  return true;
}

bool Process::IsRunning() {
  return !Reap(false);
}

void Process::Signal(int signal) {
  if (IsRunning()) kill(pid_, signal);
}

void Process::Kill() {
  Signal(SIGKILL);
  Reap(true);
}

std::optional<int> Process::WaitForExit(absl::Duration timeout) {
  Await(timeout, [this] { return !IsRunning(); });
  return exit_code_;
}

ProcessResult RunToCompletion(const Command& command, absl::Duration timeout) {
  const TempDir directory;
  const StdioPaths stdio_paths{directory.path() + "/in", directory.path() + "/out",
                               directory.path() + "/err"};
  WriteFile(stdio_paths.input, command.input);
  ProcessResult result;
  const pid_t pid = Start(command, stdio_paths);
  int status = 0;
  if (!Await(timeout, [&] { return waitpid(pid, &status, WNOHANG) == pid; })) {
    result.timed_out = true;
    kill(pid, SIGKILL);
    waitpid(pid, &status, 0);
  }
  result.exit_code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
  result.output = ReadFile(stdio_paths.output);
  result.error = ReadFile(stdio_paths.error);
  return result;
}

std::string FindProgram(const std::string& name) {
  const char* path = getenv("PATH");
  std::vector<std::string> search_path = absl::StrSplit(path == nullptr ? "" : path, ':');
  search_path.push_back(SYNOD_SOURCE_DIR "/build/third_party/usr/bin");  // Third-party programs.
  for (const std::string& directory : search_path) {
    const std::string candidate = absl::StrCat(directory, "/", name);
    if (access(candidate.c_str(), X_OK) == 0) return candidate;
  }
  return "";
}

}  // namespace synod::testing
