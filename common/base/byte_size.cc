#include "common/base/byte_size.h"

#include <algorithm>
#include <cmath>
#include <limits>
#include <optional>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"

namespace synod {
namespace {

constexpr absl::string_view kUnitPrefixes = "KMGTPE";

// Returns the number of bytes in an uppercase unit such as "", "B", "MB" or "GIB".
std::optional<uint64_t> BytesPerUnit(absl::string_view unit) {
  absl::ConsumeSuffix(&unit, "B");
  if (unit.empty()) return 1;
  const uint64_t base = absl::ConsumeSuffix(&unit, "I") ? 1024 : 1000;
  uint64_t bytes = 1;
  for (const char prefix : kUnitPrefixes) {
    bytes *= base;
    if (unit.size() == 1 && unit.front() == prefix) return bytes;
  }
  return std::nullopt;
}

}  // namespace

absl::StatusOr<uint64_t> ParseByteSize(absl::string_view text) {
  text = absl::StripAsciiWhitespace(text);
  const absl::string_view number = text.substr(0, text.find_first_not_of("0123456789."));
  const std::optional<uint64_t> unit = BytesPerUnit(
      absl::AsciiStrToUpper(absl::StripLeadingAsciiWhitespace(text.substr(number.size()))));
  const auto [whole_digits, fraction_digits] = std::pair<absl::string_view, absl::string_view>(
      absl::StrSplit(number, absl::MaxSplits('.', 1)));
  const bool is_decimal = !whole_digits.empty() && !absl::StrContains(fraction_digits, '.');
  const bool has_partial_byte = unit == uint64_t{1} && !fraction_digits.empty();
  if (!unit || !is_decimal || has_partial_byte) {
    return absl::InvalidArgumentError("is not a size; use 8GiB, 500MB, or a number of bytes");
  }

  // Integer arithmetic keeps the result exact. With doubles, "4.1MB" would be one byte short.
  uint64_t fraction_bytes = 0;
  std::for_each(fraction_digits.rbegin(), fraction_digits.rend(), [&](char digit) {
    fraction_bytes = (fraction_bytes + static_cast<uint64_t>(digit - '0') * *unit) / 10;
  });
  constexpr uint64_t kMaxBytes = std::numeric_limits<int64_t>::max();
  uint64_t whole = 0;
  if (!absl::SimpleAtoi(whole_digits, &whole) || whole > (kMaxBytes - fraction_bytes) / *unit) {
    return absl::InvalidArgumentError("is too large; a size must be less than 8 EiB");
  }
  return whole * *unit + fraction_bytes;
}

std::string FormatByteSize(uint64_t bytes) {
  if (bytes < 1024) return absl::StrCat(bytes, " B");
  const auto rounded = [](double value) { return std::round(value * 10) / 10; };
  double value = static_cast<double>(bytes) / 1024;
  size_t prefix = 0;
  for (; rounded(value) >= 1024; ++prefix) value /= 1024;
  return absl::StrCat(rounded(value), " ", kUnitPrefixes.substr(prefix, 1), "iB");
}

}  // namespace synod
