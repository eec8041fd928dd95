#include "services/tools/ctl/output/value_text.h"

#include <google/protobuf/unknown_field_set.h>

#include <algorithm>
#include <optional>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/escaping.h"
#include "common/base/utf8.h"
#include "services/tools/ctl/output/json.h"

namespace synod::ctl {
namespace {

using google::protobuf::UnknownField;
using google::protobuf::UnknownFieldSet;
using TextLines = std::vector<std::string>;

constexpr int kMaxValueDepth = 32;
constexpr size_t kSummaryBytes = 48;
constexpr size_t kMaxDiffCells = 4'000'000;
constexpr std::string_view kKubernetesMagic("k8s\0", 4);

// A message often starts with a newline, which is the tag of its first field.
bool LooksLikeText(const std::string& bytes) {
  return IsUtf8(bytes) && !bytes.starts_with('\n') && std::ranges::none_of(bytes, [](char c) {
           return absl::ascii_iscntrl(c) && !absl::ascii_isspace(c);
         });
}

// Returns the bytes of a nested field, or an empty string.
std::string FindNestedField(std::string bytes, std::initializer_list<int> path) {
  for (const int number : path) {
    UnknownFieldSet fields;
    if (!fields.ParseFromString(std::exchange(bytes, ""))) break;
    for (int i = 0; i < fields.field_count(); ++i) {
      const UnknownField& field = fields.field(i);
      if (field.number() == number && field.type() == UnknownField::TYPE_LENGTH_DELIMITED)
        bytes = field.length_delimited();
    }
  }
  return bytes;
}

// Returns nothing if `bytes` is not a message.
std::optional<TextLines> MessageLines(const std::string& bytes, int depth = 0) {
  UnknownFieldSet fields;
  if (depth > kMaxValueDepth || LooksLikeText(bytes) || !fields.ParseFromString(bytes))
    return std::nullopt;
  TextLines lines;
  for (int i = 0; i < fields.field_count(); ++i) {
    const UnknownField& field = fields.field(i);
    std::string& line =
        lines.emplace_back(absl::StrCat(std::string(2 * depth, ' '), field.number(), ":"));
    if (field.type() == UnknownField::TYPE_GROUP) return std::nullopt;
    if (field.type() == UnknownField::TYPE_VARINT) {
      absl::StrAppend(&line, " ", static_cast<int64_t>(field.varint()));
    } else if (field.type() != UnknownField::TYPE_LENGTH_DELIMITED) {
      absl::StrAppend(&line, " 0x",
                      absl::Hex(field.type() == UnknownField::TYPE_FIXED32 ? field.fixed32()
                                                                           : field.fixed64()));
    } else if (const auto nested = MessageLines(std::string(field.length_delimited()), depth + 1)) {
      lines.insert(lines.end(), nested->begin(), nested->end());
    } else {
      absl::StrAppend(&line, " \"", EscapeForDisplay(field.length_delimited()), "\"");
    }
  }
  return lines;
}

// The envelope is a runtime.Unknown with the type and the object, which begins with an ObjectMeta.
std::optional<TextLines> ProtobufLines(const std::string& value) {
  if (!value.starts_with(kKubernetesMagic)) return MessageLines(value);
  const std::string envelope = value.substr(kKubernetesMagic.size());
  const std::string object = FindNestedField(envelope, {2});
  std::optional<TextLines> lines = MessageLines(object, /*depth=*/1);
  if (!lines) return lines;
  const std::string space = FindNestedField(object, {1, 3});
  lines->insert(lines->begin(), EscapeForDisplay(absl::StrCat(
                                    FindNestedField(envelope, {1, 2}), " ", space,
                                    space.empty() ? "" : "/", FindNestedField(object, {1, 1}), " (",
                                    FindNestedField(envelope, {1, 1}), ")")));
  return lines;
}

// Returns all lines of both texts, each with "- ", "+ " or two spaces.
TextLines AlignLines(const TextLines& before, const TextLines& after) {
  const size_t start = std::ranges::mismatch(before, after).in1 - before.begin();
  const size_t tail =
      std::mismatch(before.rbegin(), before.rend() - start, after.rbegin(), after.rend() - start)
          .first -
      before.rbegin();
  const size_t rows = before.size() - start - tail;
  const size_t columns = after.size() - start - tail;
  // The length of the longest common subsequence from each pair of lines on.
  std::vector<uint16_t> lengths(rows * columns <= kMaxDiffCells ? rows * columns : 0);
  const auto length = [&](size_t i, size_t j) -> uint16_t {
    return i < rows && j < columns && !lengths.empty() ? lengths[i * columns + j] : 0;
  };
  for (size_t cell = lengths.size(); cell-- > 0;) {
    const size_t i = cell / columns;
    const size_t j = cell % columns;
    lengths[cell] = before[start + i] == after[start + j]
                        ? length(i + 1, j + 1) + 1
                        : std::max(length(i + 1, j), length(i, j + 1));
  }
  TextLines lines;
  for (size_t i = 0, j = 0; i < before.size() || j < after.size();) {
    if (i < before.size() && j < after.size() && before[i] == after[j]) {
      lines.push_back("  " + before[i++]);
      ++j;
    } else if (j == after.size() || (i < start + rows && length(i - start + 1, j - start) >=
                                                             length(i - start, j - start + 1))) {
      lines.push_back("- " + before[i++]);
    } else {
      lines.push_back("+ " + after[j++]);
    }
  }
  return lines;
}

}  // namespace

TextLines ValueLines(const std::string& value) {
  if (value.empty()) return {};
  if (std::optional<TextLines> lines = ProtobufLines(value)) return *std::move(lines);
  bool is_too_deep = false;  // Printing is recursive.
  const Json json = Json::parse(
      value, [&](int depth, auto&&...) { return !(is_too_deep |= depth > kMaxValueDepth); },
      /*allow_exceptions=*/false);
  if (json.is_structured() && !is_too_deep)
    return absl::StrSplit(json.dump(2, ' ', /*ensure_ascii=*/true), '\n');
  TextLines lines = absl::StrSplit(value, '\n');
  for (std::string& line : lines) line = EscapeForDisplay(line);
  return lines;
}

std::string SummarizeValue(const std::string& value, const std::string& previous) {
  if (const std::optional<TextLines> lines = ProtobufLines(value))
    return value.starts_with(kKubernetesMagic) ? lines->front() : "(protobuf message)";
  const size_t difference = std::ranges::mismatch(value, previous).in1 - value.begin();
  const bool is_hidden =
      value.size() > kSummaryBytes && difference > kSummaryBytes / 2 && value != previous;
  const size_t start =
      is_hidden ? std::min(difference - kSummaryBytes / 2, value.size() - kSummaryBytes) : 0;
  const char* const quote = value.starts_with('{') ? "" : "\"";
  return absl::StrCat(start > 0 ? "..." : "", quote,
                      EscapeForDisplay(value.substr(start, kSummaryBytes)), quote,
                      start + kSummaryBytes < value.size() ? "..." : "");
}

std::string FormatValueDiff(const std::string& before, const std::string& after) {
  constexpr size_t kContextLines = 2;
  const TextLines lines = AlignLines(ValueLines(before), ValueLines(after));
  std::string text;
  for (size_t i = 0, next = 0; i < lines.size(); ++i) {
    if (lines[i].front() == ' ') continue;
    if (i > next + kContextLines) {
      text += "      ...\n";
      next = i - kContextLines;
    }
    for (; next < std::min(i + kContextLines + 1, lines.size()); ++next)
      absl::StrAppend(&text, "    ", lines[next], "\n");
  }
  return text.empty() && before != after ? "      (the encodings differ)\n" : text;
}

}  // namespace synod::ctl
