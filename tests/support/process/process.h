// Starts and stops child processes for tests. When a test exits or is killed, its child processes
// are killed too, so no servers are left running.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_SUPPORT_PROCESS_PROCESS_H_
#define SYNOD_TESTS_SUPPORT_PROCESS_PROCESS_H_

#include <sys/types.h>

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"

namespace synod::testing {

struct Command {
  // The program followed by its arguments. The program is a path, or a name to look up in PATH.
  std::vector<std::string> argv;
  // Variables that extend or override the test's own environment.
  std::map<std::string, std::string> environment = {};
  // Contents of standard input. Used only by RunToCompletion().
  std::string input = {};
};

class Process {
 public:
  // Starts the program. Standard output and standard error are appended to `log_path`, and standard
  // input is empty. If the program cannot be executed, the exit code is 127.
  Process(const Command& command, const std::string& log_path);
  // Kills the process if it is still running.
  ~Process();
  Process(const Process&) = delete;
  Process& operator=(const Process&) = delete;

  pid_t pid() const { return pid_; }
  bool IsRunning();
  void Signal(int signal);
  // Sends SIGKILL and waits for the process to exit.
  void Kill();
  // Returns the exit code, or nullopt if the process is still running after `timeout`. The exit
  // code of a process terminated by a signal is 128 plus the signal number.
  std::optional<int> WaitForExit(absl::Duration timeout);

 private:
  bool Reap(bool block);  // Collects the exit code. Returns true if the process has exited.

  pid_t pid_ = -1;
  std::optional<int> exit_code_;
};

struct ProcessResult {
  int exit_code = 0;
  // True if the process was killed for exceeding the time limit. The exit code is then 137.
  bool timed_out = false;
  std::string output;
  std::string error;
};

// Runs a program and waits for it to exit. Kills the program after `timeout`.
ProcessResult RunToCompletion(const Command& command, absl::Duration timeout);

// Returns the full path of the program, or an empty string if it is not found. Searches PATH first,
// and then the Debian packages that deploy/packages.sh has unpacked.
std::string FindProgram(const std::string& name);

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_PROCESS_PROCESS_H_
