// UTF-8 validation.
#ifndef SYNOD_COMMON_BASE_UTF8_H_
#define SYNOD_COMMON_BASE_UTF8_H_

#include "absl/strings/string_view.h"

namespace synod {

// Returns true if `bytes` is well-formed UTF-8 (The Unicode Standard, table 3-7). Overlong forms,
// surrogates, and code points above U+10FFFF are invalid.
bool IsUtf8(absl::string_view bytes);

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_UTF8_H_
