// Connects flags to the readers that all programs share. An invalid value is a parse error that
// names the flag.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLI_FLAG_TYPES_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLI_FLAG_TYPES_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/time/time.h"

namespace CLI {
class App;
class Option;
}  // namespace CLI

namespace synod::ctl {

// Adds a flag that takes a duration, such as 500ms. It must be positive unless `allow_zero` is set.
// `value` holds the default and must outlive `command`.
CLI::Option* AddDurationFlag(CLI::App& command, const std::string& name, absl::Duration& value,
                             const std::string& description, bool allow_zero = false);

// Like AddDurationFlag(), but for a size, such as 8GiB. A plain integer may be negative, because
// etcd uses negative values to disable a limit.
CLI::Option* AddSizeFlag(CLI::App& command, const std::string& name, int64_t& bytes,
                         const std::string& description);

// Adds a flag that takes a time (see ParseTimeText() in common/base/time_text.h) in the local time
// zone. `value` is set only if the flag is given, and must outlive `command`.
CLI::Option* AddTimeFlag(CLI::App& command, const std::string& name,
                         std::optional<absl::Time>& value, const std::string& description);

// Makes the integers and switches of `command` and its subcommands use the readers in
// common/base/parse.h, and the types FILE, DIR and PATH reject URLs. Must be called after all flags
// and arguments have been added.
void UseCommonReaders(CLI::App& command);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLI_FLAG_TYPES_H_
