// Parser for etcdctl's transaction syntax. The input has three sections, each terminated by an
// empty line or the end of input:
//
//   mod("key") > "0"        conditions (targets: mod, create, version, value, lease;
//                           operators: =, !=, <, >; lease IDs are hexadecimal)
//
//   put "key" "value"       requests to run if all conditions hold
//   get key --prefix
//
//   del 'my key'            requests to run otherwise
//
// Double quotes allow C escape sequences, and single quotes keep their contents unchanged.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_TXN_SCRIPT_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_TXN_SCRIPT_H_

#include <cstddef>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace etcdserverpb {
class TxnRequest;
}

namespace synod::ctl {

inline constexpr size_t kMaxTxnScriptBytes = size_t{64} << 20;

// Reads `fd` to its end, or a terminal to the end of the third section. Fails if a read fails or
// the last line is incomplete, because a partial script is a different transaction. Also fails if
// the script exceeds the limit.
absl::StatusOr<std::string> ReadTxnScript(int fd);

// Returns InvalidArgument with the offending line if the script is malformed or ambiguous.
absl::StatusOr<etcdserverpb::TxnRequest> ParseTxnScript(absl::string_view script);

// Returns the start of the key range that `prefix` covers. For an empty prefix, this is the
// smallest possible key.
std::string PrefixStart(std::string prefix);

// Returns the exclusive end of the key range that `prefix` covers, or "\0" if the range has no
// upper bound.
std::string PrefixEnd(absl::string_view prefix);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_TXN_SCRIPT_H_
