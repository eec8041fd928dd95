// Escapes arbitrary bytes for headers and for commands that a person can paste into a shell.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_COMMON_BASE_ESCAPING_H_
#define SYNOD_COMMON_BASE_ESCAPING_H_

#include <string>

#include "absl/strings/string_view.h"

namespace synod {

// Escapes '%' and the bytes outside printable ASCII as %XX, as gRPC requires for `grpc-message`.
std::string PercentEncode(absl::string_view text);
// Decodes all %XX escapes. Invalid escape sequences are left unchanged.
std::string PercentDecode(absl::string_view text);

// Returns printable ASCII for display. Unlike absl::CHexEscape(), every escape has exactly two
// digits, so the characters after it stay readable. Quotes are not escaped.
std::string EscapeForDisplay(absl::string_view bytes);

// Returns a word of printable ASCII that the shell expands to `bytes`. The word uses Bash's $'...'
// only if `bytes` is not printable, with the escapes of EscapeForDisplay().
std::string QuoteForShell(absl::string_view bytes);

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_ESCAPING_H_
