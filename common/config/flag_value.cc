#include "common/config/flag_value.h"

#include <algorithm>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/byte_size.h"
#include "common/base/status_macros.h"

namespace synod {
namespace {

absl::Status Parse(absl::string_view text, std::string* value) {
  value->assign(text.data(), text.size());
  return absl::OkStatus();
}

absl::Status Parse(absl::string_view text, bool* value) {
  // These are the spellings that Go accepts.
  if (text == "true" || text == "True" || text == "TRUE" || text == "t" || text == "T" ||
      text == "1") {
    *value = true;
  } else if (text == "false" || text == "False" || text == "FALSE" || text == "f" || text == "F" ||
             text == "0") {
    *value = false;
  } else {
    return absl::InvalidArgumentError("is not true or false");
  }
  return absl::OkStatus();
}

template <class Integer>
absl::Status Parse(absl::string_view text, Integer* value) {
  Integer parsed = 0;
  if (!absl::SimpleAtoi(text, &parsed)) {
    return absl::InvalidArgumentError(
        absl::StrCat("is not a valid ", sizeof(Integer) * 8, "-bit integer"));
  }
  *value = parsed;
  return absl::OkStatus();
}

absl::Status Parse(absl::string_view text, absl::Duration* value) {
  absl::Duration parsed;
  if (int64_t milliseconds = 0; absl::SimpleAtoi(text, &milliseconds)) {
    parsed = absl::Milliseconds(milliseconds);
  } else if (!absl::ParseDuration(text, &parsed)) {
    return absl::InvalidArgumentError(
        "is not a duration; use 1.5s, 100ms, or a number of milliseconds");
  }
  if (parsed < absl::ZeroDuration()) {
    return absl::InvalidArgumentError("is a negative duration");
  }
  *value = parsed;
  return absl::OkStatus();
}

absl::Status Parse(absl::string_view text, AsSize size) {
  // A bare number may be negative, because etcd's --quota-backend-bytes gives that a meaning.
  if (Parse(text, size.bytes).ok()) return absl::OkStatus();
  const absl::StatusOr<uint64_t> bytes = ParseByteSize(text);
  if (bytes.ok()) *size.bytes = static_cast<int64_t>(*bytes);
  return bytes.status();
}

absl::Status Parse(absl::string_view text, AsSizeOrAuto size) {
  std::optional<int64_t> bytes;
  if (text != "auto") RETURN_IF_ERROR(Parse(text, AsSize{&bytes.emplace()}));
  *size.bytes = bytes;
  return absl::OkStatus();
}

template <class T>
std::string FormatValue(const T* value) {
  return absl::StrCat(*value);
}
std::string FormatValue(const bool* value) {
  return *value ? "true" : "false";
}
std::string FormatValue(const absl::Duration* value) {
  return absl::FormatDuration(*value);
}
// Uses a unit only if the result is exact.
std::string FormatValue(AsSize size) {
  if (*size.bytes < 1024) return FormatValue(size.bytes);
  const auto bytes = static_cast<uint64_t>(*size.bytes);
  std::string text = FormatByteSize(bytes);
  std::erase(text, ' ');
  return ParseByteSize(text).value_or(0) == bytes ? text : FormatValue(size.bytes);
}
std::string FormatValue(AsSizeOrAuto size) {
  return size.bytes->has_value() ? FormatValue(AsSize{&**size.bytes}) : "auto";
}

}  // namespace

absl::Status SetFlagValue(absl::string_view text, const std::vector<std::string>& allowed,
                          FlagTarget target) {
  if (!allowed.empty() && std::find(allowed.begin(), allowed.end(), text) == allowed.end()) {
    return absl::InvalidArgumentError(
        absl::StrCat("is not one of: ", absl::StrJoin(allowed, ", ")));
  }
  return std::visit([text](auto value) { return Parse(text, value); }, target);
}

std::string FlagValueText(FlagTarget target) {
  return std::visit([](auto value) { return FormatValue(value); }, target);
}

std::string FlagTypeName(FlagTarget target) {
  constexpr const char* kNames[] = {"STRING", "", "INT", "INT", "DURATION", "SIZE", "SIZE|auto"};
  static_assert(std::size(kNames) == std::variant_size_v<FlagTarget>);
  return kNames[target.index()];
}

}  // namespace synod
