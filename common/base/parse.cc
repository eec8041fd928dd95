#include "common/base/parse.h"

#include <algorithm>
#include <optional>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/byte_size.h"
#include "common/base/escaping.h"
#include "common/base/status_macros.h"
#include "common/base/utf8.h"

namespace synod {
namespace {

using TextHalves = std::pair<absl::string_view, absl::string_view>;

bool IsDecimalDigits(absl::string_view text) {
  return !text.empty() && std::ranges::all_of(text, absl::ascii_isdigit);
}

// Returns the digits of an unsigned decimal number that is exactly an integer. The digits are moved
// as text, because a double would round a large number.
std::optional<std::string> IntegerDigits(absl::string_view text) {
  constexpr int kMaxExponent = 100;
  const size_t exponent_start = text.find_first_of("eE");
  const absl::string_view mantissa = text.substr(0, exponent_start);
  const auto [whole, fraction] = TextHalves(absl::StrSplit(mantissa, absl::MaxSplits('.', 1)));
  if (whole.size() < mantissa.size() && !IsDecimalDigits(fraction)) return std::nullopt;

  std::string digits;
  for (const absl::string_view group : absl::StrSplit(whole, '_')) {
    if (!IsDecimalDigits(group)) return std::nullopt;
    absl::StrAppend(&digits, group);
  }
  if (exponent_start == absl::string_view::npos) {
    if (!fraction.empty() && fraction != "0") return std::nullopt;
    return digits;
  }

  const absl::string_view exponent_text = absl::StripPrefix(text.substr(exponent_start + 1), "+");
  size_t exponent = 0;
  if (!IsDecimalDigits(exponent_text) || !absl::SimpleAtoi(exponent_text, &exponent) ||
      exponent > kMaxExponent ||
      fraction.find_first_not_of('0', exponent) != absl::string_view::npos) {
    return std::nullopt;
  }
  std::string shifted(fraction);
  shifted.resize(exponent, '0');
  return digits + shifted;
}

// Removes the spaces next to a unit. A space between two digits stays, so that "1 5s" is an error.
std::string WithoutSpacesAroundUnits(absl::string_view text) {
  std::string joined;
  for (const absl::string_view word : absl::StrSplit(text, ' ', absl::SkipEmpty())) {
    const bool is_at_unit =
        joined.empty() || absl::ascii_isalpha(joined.back()) != absl::ascii_isalpha(word.front());
    absl::StrAppend(&joined, is_at_unit ? "" : " ", word);
  }
  return joined;
}

}  // namespace

std::string QuoteValue(absl::string_view text) {
  constexpr size_t kMaxShownBytes = 200;
  return absl::StrCat("\"", EscapeForDisplay(text.substr(0, kMaxShownBytes)),
                      text.size() > kMaxShownBytes ? "...\"" : "\"");
}

absl::StatusOr<int64_t> ParseInteger(absl::string_view text, int64_t min, int64_t max) {
  text = absl::StripAsciiWhitespace(text);
  const absl::string_view sign = absl::ConsumePrefix(&text, "-") ? "-" : "";
  if (sign.empty()) absl::ConsumePrefix(&text, "+");

  int64_t number = 0;
  bool fits = false;
  if (text.size() > 2 && absl::StartsWithIgnoreCase(text, "0x") &&
      std::ranges::all_of(text.substr(2), absl::ascii_isxdigit)) {
    fits = absl::SimpleHexAtoi(absl::StrCat(sign, text), &number);
  } else if (const std::optional<std::string> digits = IntegerDigits(text)) {
    fits = absl::SimpleAtoi(absl::StrCat(sign, *digits), &number);
  } else {
    return absl::InvalidArgumentError("is not an integer");
  }
  if (fits && number >= min && number <= max) return number;
  return absl::InvalidArgumentError(absl::StrCat("is not in the range ", min, " to ", max));
}

absl::StatusOr<uint64_t> ParseHexId(absl::string_view text) {
  if (uint64_t id = 0; absl::SimpleHexAtoi(text, &id)) return id;
  // etcd's tools print a lease ID as a signed number.
  if (int64_t id = 0; absl::SimpleHexAtoi(text, &id)) return static_cast<uint64_t>(id);
  return absl::InvalidArgumentError("is not a hexadecimal ID");
}

absl::StatusOr<int64_t> ParseSize(absl::string_view text) {
  if (const absl::StatusOr<int64_t> bytes = ParseInteger(text); bytes.ok()) return *bytes;
  ASSIGN_OR_RETURN(const uint64_t bytes, ParseByteSize(text));
  return static_cast<int64_t>(bytes);
}

absl::StatusOr<absl::Duration> ParseDuration(absl::string_view text) {
  if (const absl::StatusOr<int64_t> number = ParseInteger(text, /*min=*/0); number.ok()) {
    if (*number == 0) return absl::ZeroDuration();
    return absl::InvalidArgumentError("has no unit; add ms, s, m, h or d");
  }
  // Go also accepts the micro sign and the Greek letter mu.
  const std::string compact = WithoutSpacesAroundUnits(
      absl::StrReplaceAll(absl::StripAsciiWhitespace(text), {{"\u00b5", "u"}, {"\u03bc", "u"}}));
  if (compact.starts_with('-')) return absl::InvalidArgumentError("is a negative duration");

  absl::string_view rest = compact;
  uint32_t days = 0;
  bool is_valid = !rest.empty();
  if (const size_t end = rest.find('d'); end != absl::string_view::npos) {
    is_valid = absl::SimpleAtoi(rest.substr(0, end), &days);
    rest.remove_prefix(end + 1);
  }
  absl::Duration duration;
  is_valid = is_valid && (rest.empty() || absl::ParseDuration(rest, &duration)) &&
             duration >= absl::ZeroDuration();
  duration += days * absl::Hours(24);
  if (is_valid && duration < absl::InfiniteDuration()) return duration;
  return absl::InvalidArgumentError("is not a duration, such as 500ms, 1.5s, 2m or 7d");
}

absl::StatusOr<bool> ParseBool(absl::string_view text) {
  const std::string word = absl::AsciiStrToLower(absl::StripAsciiWhitespace(text));
  if (word == "on" || word == "off") return word == "on";
  if (bool value = false; absl::SimpleAtob(word, &value)) return value;
  return absl::InvalidArgumentError("is not true or false");
}

std::vector<std::string> SplitList(absl::string_view text) {
  std::vector<std::string> items;
  for (const absl::string_view item : absl::StrSplit(text, ',', absl::SkipWhitespace())) {
    items.emplace_back(absl::StripAsciiWhitespace(item));
  }
  return items;
}

std::pair<std::string, std::string> SplitAssignment(absl::string_view text) {
  const auto [name, value] = TextHalves(absl::StrSplit(text, absl::MaxSplits('=', 1)));
  return {std::string(absl::StripAsciiWhitespace(name)),
          std::string(absl::StripAsciiWhitespace(value))};
}

absl::StatusOr<std::map<std::string, uint32_t>> ParseWeights(absl::string_view text) {
  std::map<std::string, uint32_t> weights;
  for (const std::string& item : SplitList(text)) {
    const auto [name, value] = SplitAssignment(item);
    const absl::StatusOr<int64_t> weight = ParseInteger(value, /*min=*/0, kMaxWeight);
    if (name.empty() || !IsUtf8(name) || !weight.ok()) {
      return absl::InvalidArgumentError(absl::StrCat(
          QuoteValue(item), " is not a valid weight; expected name=N,name=N with N between 0 and ",
          kMaxWeight));
    }
    if (!weights.emplace(name, static_cast<uint32_t>(*weight)).second) {
      return absl::InvalidArgumentError("duplicate weight for " + QuoteValue(name));
    }
  }
  return weights;
}

}  // namespace synod
