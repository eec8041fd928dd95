#include "common/base/time_text.h"

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/strip.h"
#include "common/base/parse.h"

namespace synod {
namespace {

// Without an offset, the text is taken to be in UTC.
bool ParseDateAndTime(absl::string_view text, absl::string_view offset_format, absl::Time* time) {
  for (const char* format : {"%E4Y-%m-%d%ET%H:%M:%E*S", "%E4Y-%m-%d%ET%H:%M"}) {
    if (absl::ParseTime(absl::StrCat(format, offset_format), text, time, nullptr)) return true;
  }
  return false;
}

}  // namespace

absl::StatusOr<absl::Time> ParseTimeText(absl::string_view text, absl::Time now,
                                         absl::TimeZone zone) {
  text = absl::StripAsciiWhitespace(text);
  const absl::Status malformed =
      absl::InvalidArgumentError(absl::StrCat(QuoteValue(text),
                                              " is not a time, such as \"10m ago\", 14:05, "
                                              "\"2026-03-01 14:05\" or 2026-03-01T14:05:00Z"));
  if (text.empty() || !absl::ascii_isdigit(text.front())) return malformed;
  if (const auto age = ParseDuration(absl::StripSuffix(text, " ago")); age.ok()) return now - *age;

  const std::string dated = absl::StrReplaceAll(text, {{" ", "T"}, {",", "."}});
  absl::Time time;
  if (ParseDateAndTime(dated, "%Ez", &time)) return time;
  const std::string today = absl::StrCat(absl::FormatTime("%E4Y-%m-%dT", now, zone), dated);
  if (!ParseDateAndTime(dated, "", &time) && !ParseDateAndTime(today, "", &time)) return malformed;

  const absl::TimeZone::CivilInfo civil = absl::UTCTimeZone().At(time);
  const absl::TimeZone::TimeInfo local = zone.At(civil.cs);
  if (local.kind != absl::TimeZone::TimeInfo::UNIQUE) {
    return absl::InvalidArgumentError(absl::StrCat(
        "\"", text, "\" is ambiguous because of daylight saving time; add an offset, as in ",
        FormatTimeText(local.pre, zone)));
  }
  return local.pre + civil.subsecond;
}

std::string FormatTimeText(absl::Time time, absl::TimeZone zone) {
  const bool is_utc = zone.At(time).offset == 0;
  return absl::FormatTime(is_utc ? "%Y-%m-%dT%H:%M:%E3SZ" : "%Y-%m-%dT%H:%M:%E3S%Ez", time, zone);
}

}  // namespace synod
