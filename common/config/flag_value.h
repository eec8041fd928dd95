// Parses the text of a flag, environment variable, or config file entry into a typed value. All
// three sources share the same error messages. This header is an implementation detail of flags.h.
#ifndef SYNOD_COMMON_CONFIG_FLAG_VALUE_H_
#define SYNOD_COMMON_CONFIG_FLAG_VALUE_H_

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod {

// Marks an integer as a number of bytes, which may be written with a unit (see byte_size.h).
struct AsSize {
  int64_t* bytes;
};

// Like AsSize, but the flag also accepts "auto", which is stored as nullopt.
struct AsSizeOrAuto {
  std::optional<int64_t>* bytes;
};

// Pointer to the variable that receives a flag's value.
using FlagTarget =
    std::variant<std::string*, bool*, int*, int64_t*, absl::Duration*, AsSize, AsSizeOrAuto>;

// Parses `text` into `target`. On error, leaves `target` unchanged and returns InvalidArgument with
// a message that describes the expected format. The message does not name the flag. If `allowed` is
// not empty, `text` must be one of its elements.
absl::Status SetFlagValue(absl::string_view text, const std::vector<std::string>& allowed,
                          FlagTarget target);

// Returns the current value, formatted for --help.
std::string FlagValueText(FlagTarget target);

// Returns the name of the type for --help, such as "DURATION", or an empty string for a switch.
std::string FlagTypeName(FlagTarget target);

}  // namespace synod

#endif  // SYNOD_COMMON_CONFIG_FLAG_VALUE_H_
