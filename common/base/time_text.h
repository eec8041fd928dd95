// Converts points in time to and from the text that people type and read.
//
// Thread safety: pure functions.
#ifndef SYNOD_COMMON_BASE_TIME_TEXT_H_
#define SYNOD_COMMON_BASE_TIME_TEXT_H_

#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod {

// Parses a time in one of these forms, in which the seconds are optional:
//   2026-03-01T14:05:00.25+01:00   RFC 3339
//   2026-03-01 14:05:00            in `zone`
//   14:05:00                       in `zone`, on the day of `now`
//   10m, 1h30m ago, 2d             before `now`
// Returns InvalidArgument for other text, and for a local time that a change of the zone's offset
// skips or repeats.
absl::StatusOr<absl::Time> ParseTimeText(absl::string_view text, absl::Time now,
                                         absl::TimeZone zone);

// Formats `time` according to RFC 3339. Includes the milliseconds, so that a printed time selects
// the same revision when it is passed to another command.
std::string FormatTimeText(absl::Time time, absl::TimeZone zone = absl::LocalTimeZone());

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_TIME_TEXT_H_
