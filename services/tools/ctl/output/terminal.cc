#include "services/tools/ctl/output/terminal.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/escaping.h"
#include "common/base/utf8.h"

namespace synod::ctl {

bool IsInteractiveTerminal(int fd) {
  return tcgetpgrp(fd) == getpgrp() && absl::NullSafeStringView(std::getenv("TERM")) != "dumb";
}

TerminalSize GetTerminalSize(int fd) {
  winsize size{};
  if (ioctl(fd, TIOCGWINSZ, &size) != 0 || size.ws_col == 0 || size.ws_row == 0) return {};
  return {.columns = size.ws_col, .rows = size.ws_row};
}

std::vector<std::string> WrapWords(absl::string_view text, size_t width) {
  std::vector<std::string> lines;
  for (const absl::string_view word :
       absl::StrSplit(text, absl::ByAnyChar(" \n"), absl::SkipEmpty())) {
    if (lines.empty() || lines.back().size() + 1 + word.size() > width) {
      lines.emplace_back(word);
    } else {
      absl::StrAppend(&lines.back(), " ", word);
    }
  }
  return lines;
}

std::string KeyForStdout(const std::string& key) {
  static const bool is_terminal = isatty(STDOUT_FILENO) == 1;
  if (!is_terminal || (IsUtf8(key) && std::ranges::none_of(key, absl::ascii_iscntrl))) return key;
  return QuoteForShell(key);
}

std::string ToSingleLine(absl::string_view text) {
  std::string line(text);
  std::ranges::replace_if(line, absl::ascii_iscntrl, ' ');
  return line;
}

}  // namespace synod::ctl
