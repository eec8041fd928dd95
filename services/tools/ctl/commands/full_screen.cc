#include "services/tools/ctl/commands/full_screen.h"

#include <poll.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <iostream>
#include <iterator>

#include "absl/strings/str_cat.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

constexpr char kEnterAlternateScreen[] = "\033[?1049h";
constexpr char kLeaveAlternateScreen[] = "\033[?1049l";
constexpr char kHideCursor[] = "\033[?25l";
constexpr char kShowCursor[] = "\033[?25h";
constexpr char kCursorHome[] = "\033[H";

sigset_t ScreenSignals() {
  sigset_t signals;
  sigemptyset(&signals);
  for (const int number : {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP, SIGWINCH}) {
    sigaddset(&signals, number);
  }
  return signals;
}

}  // namespace

void FullScreen::BlockSignals() {
  const sigset_t signals = ScreenSignals();
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
}

void FullScreen::UnblockSignals() {
  const sigset_t signals = ScreenSignals();
  pthread_sigmask(SIG_UNBLOCK, &signals, nullptr);
}

absl::StatusOr<std::unique_ptr<FullScreen>> FullScreen::Open() {
  termios mode{};
  if (tcgetattr(STDIN_FILENO, &mode) != 0)
    return absl::ErrnoToStatus(errno, "cannot use the terminal");
  const sigset_t signals = ScreenSignals();
  const int signal_fd = signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
  if (signal_fd < 0) return absl::ErrnoToStatus(errno, "cannot receive signals");
  return std::unique_ptr<FullScreen>(new FullScreen(signal_fd, mode));
}

FullScreen::FullScreen(int signal_fd, const termios& original_mode)
    : signal_fd_(signal_fd), original_mode_(original_mode) {
  Enter();
}

FullScreen::~FullScreen() {
  Leave();
  close(signal_fd_);
}

void FullScreen::Enter() const {
  termios mode = original_mode_;
  mode.c_lflag &= ~static_cast<tcflag_t>(ICANON | ECHO);
  mode.c_cc[VMIN] = 1;
  mode.c_cc[VTIME] = 0;
  tcsetattr(STDIN_FILENO, TCSANOW, &mode);
  std::cout << kEnterAlternateScreen << kHideCursor << std::flush;
}

void FullScreen::Leave() const {
  std::cout << kShowCursor << kLeaveAlternateScreen << std::flush;
  tcsetattr(STDIN_FILENO, TCSANOW, &original_mode_);
}

void FullScreen::Draw(std::vector<std::string> lines, std::string footer) const {
  const TerminalSize size = GetTerminalSize(STDOUT_FILENO);
  const size_t body_rows = size.rows - 1;
  if (lines.size() > body_rows) {
    footer = absl::StrCat("Lines not shown: ", lines.size() - body_rows, ". ", footer);
  }
  lines.resize(body_rows);
  // Clearing the whole screen first would flicker.
  std::string output = kCursorHome;
  for (const std::string& line : lines) absl::StrAppend(&output, kEraseLine, line, "\n");
  std::cout << output << kEraseLine << footer.substr(0, size.columns - 1) << std::flush;
}

FullScreen::Event FullScreen::Wait(absl::Duration timeout) {
  pollfd fds[] = {{STDIN_FILENO, POLLIN, 0}, {signal_fd_, POLLIN, 0}};
  const timespec limit = absl::ToTimespec(timeout);
  if (ppoll(fds, std::size(fds), &limit, nullptr) <= 0) return Event::kNone;
  if (signalfd_siginfo received{}; read(signal_fd_, &received, sizeof(received)) > 0) {
    if (received.ssi_signo == SIGWINCH) return Event::kRedraw;
    if (received.ssi_signo != SIGTSTP) return Event::kQuit;
    Leave();
    raise(SIGSTOP);  // Returns when the shell resumes the job.
    Enter();
    return Event::kRedraw;
  }
  if (fds[0].revents == 0) return Event::kNone;
  char key = 0;
  return read(STDIN_FILENO, &key, 1) != 1 || key == 'q' ? Event::kQuit : Event::kRedraw;
}

}  // namespace synod::ctl
