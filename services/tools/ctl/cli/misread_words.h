// Finds the words of a command line that CLI11 would accept with a meaning that the user did not
// intend. The check runs before parsing, because CLI11 does not record how a flag was written.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLI_MISREAD_WORDS_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLI_MISREAD_WORDS_H_

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"

namespace CLI {
class App;
}  // namespace CLI

namespace synod::ctl {

// Returns whether `word` starts with a dash that word processors substitute for "-" or "--".
bool StartsWithTypographicDash(absl::string_view word);

// Returns InvalidArgument if a flag lacks its value, as in "--prefix=", or if an argument starts
// with a typographic dash. `words` excludes the program name. Words after "--" are not checked.
absl::Status CheckForMisreadWords(const CLI::App& app, absl::Span<const char* const> words);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLI_MISREAD_WORDS_H_
