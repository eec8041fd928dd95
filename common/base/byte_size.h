// Converts between byte counts and sizes with a unit, such as "8GiB".
#ifndef SYNOD_COMMON_BASE_BYTE_SIZE_H_
#define SYNOD_COMMON_BASE_BYTE_SIZE_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod {

// Parses a number with an optional unit: "4096", "8GiB", "1.5 GiB" or "500MB". KiB, MiB, GiB, TiB,
// PiB and EiB are powers of 1024, and KB, MB and so on are powers of 1000. Units are
// case-insensitive, and the final B is optional, as in Kubernetes ("8Gi"). The result is rounded
// down to whole bytes and fits in an int64_t.
//
// Returns InvalidArgument otherwise. The message, such as "is not a size; use ...", is meant to
// follow the offending text.
absl::StatusOr<uint64_t> ParseByteSize(absl::string_view text);

// Formats a size for display, rounded to at most one decimal place: "512 B", "1.5 GiB" or "8 GiB".
std::string FormatByteSize(uint64_t bytes);

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_BYTE_SIZE_H_
