// Parses the durations in flags and configuration files.
//
// Thread safety: the function is pure.
#ifndef SYNOD_COMMON_BASE_DURATION_TEXT_H_
#define SYNOD_COMMON_BASE_DURATION_TEXT_H_

#include "absl/strings/str_replace.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod {

// Like absl::ParseDuration(), but also accepts the micro sign and the Greek letter mu, as Go does.
// Returns false if `text` is malformed.
inline bool ParseDurationText(absl::string_view text, absl::Duration* duration) {
  return absl::ParseDuration(absl::StrReplaceAll(text, {{"\u00b5", "u"}, {"\u03bc", "u"}}),
                             duration);
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_DURATION_TEXT_H_
