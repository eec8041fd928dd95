#include "common/base/escaping.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_replace.h"

namespace synod {

std::string PercentEncode(absl::string_view text) {
  std::string out;
  out.reserve(text.size());
  for (char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (byte >= 0x20 && byte <= 0x7e && c != '%') {
      out.push_back(c);
    } else {
      absl::StrAppendFormat(&out, "%%%02X", byte);
    }
  }
  return out;
}

std::string PercentDecode(absl::string_view text) {
  std::string out;
  out.reserve(text.size());
  while (!text.empty()) {
    const absl::string_view digits = text.substr(std::min<size_t>(text.size(), 1), 2);
    if (int byte; text.front() == '%' && digits.size() == 2 && absl::ascii_isxdigit(digits[0]) &&
                  absl::ascii_isxdigit(digits[1]) && absl::SimpleHexAtoi(digits, &byte)) {
      out += static_cast<char>(byte);
      text.remove_prefix(3);
    } else {
      out.push_back(text.front());
      text.remove_prefix(1);
    }
  }
  return out;
}

std::string EscapeForDisplay(absl::string_view bytes) {
  std::string text;
  for (const char& c : bytes) {
    text += c == '"' || c == '\'' ? std::string(1, c) : absl::CHexEscape({&c, 1});
  }
  return text;
}

std::string QuoteForShell(absl::string_view bytes) {
  const auto is_plain = [](char c) {
    return absl::ascii_isalnum(c) || absl::StrContains("/._-:@+,=", c);
  };
  if (!bytes.empty() && std::ranges::all_of(bytes, is_plain)) return std::string(bytes);
  if (std::ranges::all_of(bytes, absl::ascii_isprint))
    return absl::StrCat("'", absl::StrReplaceAll(bytes, {{"'", "'\\''"}}), "'");
  return absl::StrCat("$'", absl::StrReplaceAll(EscapeForDisplay(bytes), {{"'", "\\'"}}), "'");
}

}  // namespace synod
