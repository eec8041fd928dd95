// Queries the terminal and prepares text for it. The functions are thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_OUTPUT_TERMINAL_H_
#define SYNOD_SERVICES_TOOLS_CTL_OUTPUT_TERMINAL_H_

#include <cstddef>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"

namespace synod::ctl {

// Moves the cursor to the start of the line and clears the line.
inline constexpr char kEraseLine[] = "\r\033[K";

struct TerminalSize {
  size_t columns = 80;
  size_t rows = 24;
};

// Returns whether `fd` is a terminal that supports escape sequences, and this process is not one of
// its background jobs.
bool IsInteractiveTerminal(int fd);

// Returns the default size if the terminal does not report one.
TerminalSize GetTerminalSize(int fd);

// Splits `text` at whitespace into lines of at most `width` bytes. A longer word is not split.
std::vector<std::string> WrapWords(absl::string_view text, size_t width);

// Returns the form in which the commands that etcdctl also has print `key` to stdout. As in
// etcdctl, a program receives the bytes. On a terminal, a key that is not text is quoted as in the
// other commands (QuoteForShell()).
std::string KeyForStdout(const std::string& key);

// Replaces ASCII control characters with spaces, so that text from a server stays on one line and
// cannot contain escape sequences.
std::string ToSingleLine(absl::string_view text);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_OUTPUT_TERMINAL_H_
