// Readers for the values that people write in flags, environment variables and configuration files.
// All programs use them, so that a value means the same everywhere. See also common/net/url.h for
// addresses and member names, and common/config for files.
//
// Every reader ignores white space around the value, and returns InvalidArgument for other text
// than it describes. Unless stated otherwise, the message, such as "is not an integer", is meant to
// follow the quoted value.
//
// Thread safety: all functions are pure.
#ifndef SYNOD_COMMON_BASE_PARSE_H_
#define SYNOD_COMMON_BASE_PARSE_H_

#include <cstdint>
#include <limits>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod {

// Returns `text` in double quotes, escaped and shortened for a one-line message.
std::string QuoteValue(absl::string_view text);

// Parses an integer from `min` to `max`. It is decimal, even with leading zeros, unless it starts
// with 0x. The forms 10_000, 10000.0 and 1e+04, which YAML and JSON tools write, are accepted if
// they are exact. 10.000 is rejected, because the period may separate thousands.
absl::StatusOr<int64_t> ParseInteger(absl::string_view text,
                                     int64_t min = std::numeric_limits<int64_t>::min(),
                                     int64_t max = std::numeric_limits<int64_t>::max());

// Parses the hexadecimal ID of a lease or a member.
absl::StatusOr<uint64_t> ParseHexId(absl::string_view text);

// Parses a number of bytes, as an integer or with a unit (see byte_size.h). An integer may be
// negative, because etcd uses negative values to disable a limit.
absl::StatusOr<int64_t> ParseSize(absl::string_view text);

// Parses a finite, non-negative duration, such as 500ms, "1h 30m" or 1d12h. Days must be whole and
// come first. Only 0 needs no unit.
absl::StatusOr<absl::Duration> ParseDuration(absl::string_view text);

// Parses the spellings of Go and YAML 1.1 in any case: true, t, yes, y, on, 1, and their opposites.
absl::StatusOr<bool> ParseBool(absl::string_view text);

// Returns the nonempty items of a comma-separated list, without the white space around them.
std::vector<std::string> SplitList(absl::string_view text);

// Splits NAME=VALUE at the first equal sign, and removes the white space around both parts. The
// value is empty if there is no equal sign.
std::pair<std::string, std::string> SplitAssignment(absl::string_view text);

// The highest weight of a backend. The limit keeps the round-robin cycle short.
inline constexpr uint32_t kMaxWeight = 1000;

// Parses a list such as "n1=5,n2=3", which may be empty. The message quotes the offending item.
absl::StatusOr<std::map<std::string, uint32_t>> ParseWeights(absl::string_view text);

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_PARSE_H_
