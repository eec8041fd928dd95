// Parser for etcdctl's transaction syntax. The input has three sections, each terminated by an
// empty line or the end of input:
//
//   mod("key") > "0"        conditions (targets: mod, create, version, value, lease;
//                           operators: =, !=, <, >; lease IDs are hexadecimal)
//
//   put "key" "value"       requests to run if all conditions hold
//   get key --prefix
//
//   del key                 requests to run otherwise
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_TXN_SCRIPT_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_TXN_SCRIPT_H_

#include <istream>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace etcdserverpb {
class TxnRequest;
}

namespace synod::ctl {

// Parses a transaction. On a syntax error, returns InvalidArgument with the offending line in the
// message.
absl::StatusOr<etcdserverpb::TxnRequest> ReadTxn(std::istream& input);

// Splits `line` at whitespace. A double-quoted word may contain whitespace and C escape sequences.
absl::StatusOr<std::vector<std::string>> SplitWords(absl::string_view line);

// Returns the start of the key range that `prefix` covers. For an empty prefix, this is the
// smallest possible key.
std::string PrefixStart(std::string prefix);

// Returns the exclusive end of the key range that `prefix` covers, or "\0" if the range has no
// upper bound.
std::string PrefixEnd(absl::string_view prefix);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_TXN_SCRIPT_H_
