#include "services/ctl/output/terminal.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include <cstdlib>

#include "absl/strings/string_view.h"

namespace synod::ctl {

bool IsInteractiveTerminal(int fd) {
  return tcgetpgrp(fd) == getpgrp() && absl::NullSafeStringView(std::getenv("TERM")) != "dumb";
}

TerminalSize GetTerminalSize(int fd) {
  winsize size{};
  if (ioctl(fd, TIOCGWINSZ, &size) != 0 || size.ws_col == 0 || size.ws_row == 0) return {};
  return {.columns = size.ws_col, .rows = size.ws_row};
}

}  // namespace synod::ctl
