// Prepares text for a terminal. The functions are pure.
#ifndef SYNOD_SERVICES_CTL_OUTPUT_TEXT_H_
#define SYNOD_SERVICES_CTL_OUTPUT_TEXT_H_

#include <cstddef>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"

namespace synod::ctl {

// Splits `text` at whitespace into lines of at most `width` bytes. A longer word is not split.
std::vector<std::string> WrapWords(absl::string_view text, size_t width);

// Replaces ASCII control characters with spaces, so that text from a server stays on one line and
// cannot contain escape sequences.
std::string ToSingleLine(absl::string_view text);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_OUTPUT_TEXT_H_
