// Queries the terminal. The functions are thread-safe.
#ifndef SYNOD_SERVICES_CTL_OUTPUT_TERMINAL_H_
#define SYNOD_SERVICES_CTL_OUTPUT_TERMINAL_H_

#include <cstddef>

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

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_OUTPUT_TERMINAL_H_
