// Decides whether a running server can reload its configuration. A reload is whole or rejected: it
// applies every key that has changed, or it changes nothing and names the keys that it cannot
// apply.
//
// Thread safety: the function is pure.
#ifndef SYNOD_COMMON_CONFIG_RELOAD_H_
#define SYNOD_COMMON_CONFIG_RELOAD_H_

#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "common/config/flags.h"

namespace synod {

// Returns FailedPrecondition if `next` differs from `running` in a key that is not reloadable, or
// in a key of the file that a flag or a variable overrides. The one-line error names all of these
// keys, but not their values, which may be secrets.
absl::Status CheckReload(const ConfigSnapshot& running, const ConfigSnapshot& next,
                         absl::FunctionRef<bool(const std::string& key)> is_reloadable);

}  // namespace synod

#endif  // SYNOD_COMMON_CONFIG_RELOAD_H_
