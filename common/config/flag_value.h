// Parses the text of a flag, environment variable, or config file entry into a typed value. All
// three sources share the same error messages. This header is an implementation detail of flags.h.
#ifndef SYNOD_COMMON_CONFIG_FLAG_VALUE_H_
#define SYNOD_COMMON_CONFIG_FLAG_VALUE_H_

#include <cstdint>
#include <string>
#include <variant>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod {

// Pointer to the variable that receives a flag's value.
using FlagTarget = std::variant<std::string*, bool*, int*, int64_t*, absl::Duration*>;

// Parses `text` into `target`. On error, leaves `target` unchanged and returns InvalidArgument with
// a message that describes the expected format. The message does not name the flag. If `allowed` is
// not empty, `text` must be one of its elements.
absl::Status SetFlagValue(absl::string_view text, const std::vector<std::string>& allowed,
                          FlagTarget target);

// Returns the current value, formatted for --help.
std::string FlagValueText(FlagTarget target);

}  // namespace synod

#endif  // SYNOD_COMMON_CONFIG_FLAG_VALUE_H_
