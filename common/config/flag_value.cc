#include "common/config/flag_value.h"

#include <algorithm>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"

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

}  // namespace

absl::Status SetFlagValue(absl::string_view text, const std::vector<std::string>& allowed,
                          FlagTarget target) {
  if (!allowed.empty() && std::find(allowed.begin(), allowed.end(), text) == allowed.end()) {
    return absl::InvalidArgumentError(
        absl::StrCat("is not one of: ", absl::StrJoin(allowed, ", ")));
  }
  return std::visit([text](auto* value) { return Parse(text, value); }, target);
}

std::string FlagValueText(FlagTarget target) {
  return std::visit([](const auto* value) { return FormatValue(value); }, target);
}

}  // namespace synod
