// Takes over the terminal on stdin and stdout. The previous screen contents, the cursor and the
// input mode are restored on destruction, and while the process is suspended.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_FULL_SCREEN_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_FULL_SCREEN_H_

#include <termios.h>

#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace synod::ctl {

class FullScreen {
 public:
  enum class Event { kNone, kRedraw, kQuit };

  // Blocks the signals that Wait() handles. Must be called before any thread is started.
  static void BlockSignals();
  // Lets the calling thread receive those signals again.
  static void UnblockSignals();

  // Requires BlockSignals(). Fails if stdin is not a terminal.
  static absl::StatusOr<std::unique_ptr<FullScreen>> Open();
  ~FullScreen();
  FullScreen(const FullScreen&) = delete;
  FullScreen& operator=(const FullScreen&) = delete;

  // Shows as many `lines` as fit above the `footer`. No line may be wider than the terminal.
  void Draw(std::vector<std::string> lines, std::string footer) const;

  // Waits for a key or a signal. Returns kQuit for the key q, a termination signal or a hangup.
  Event Wait(absl::Duration timeout);

 private:
  FullScreen(int signal_fd, const termios& original_mode);
  void Enter() const;
  void Leave() const;

  const int signal_fd_;
  const termios original_mode_;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_FULL_SCREEN_H_
