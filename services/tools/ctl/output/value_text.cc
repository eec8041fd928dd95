#include "services/tools/ctl/output/value_text.h"

#include <google/protobuf/unknown_field_set.h>

#include <algorithm>
#include <deque>
#include <iterator>
#include <optional>
#include <ranges>
#include <span>
#include <utility>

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
using LineSpan = std::span<const std::string>;

constexpr int kMaxValueDepth = 32;
constexpr size_t kSummaryBytes = 48;
constexpr size_t kMaxEditsPerRound = 1000;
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

// Indents a JSON object or array while it is parsed. Building a Json value first would take
// quadratic time, because its objects find their keys by a linear search.
class JsonIndenter final : public Json::json_sax_t {
 public:
  TextLines TakeLines() { return std::move(lines_); }

  bool start_object(size_t /*size*/) override { return Open("{"); }
  bool start_array(size_t /*size*/) override { return Open("["); }
  bool end_object() override { return Close('}'); }
  bool end_array() override { return Close(']'); }
  bool key(std::string& name) override {
    key_ = Dump(name) + ": ";
    return true;
  }
  bool null() override { return AddScalar(nullptr); }
  bool boolean(bool value) override { return AddScalar(value); }
  bool number_integer(int64_t value) override { return AddScalar(value); }
  bool number_unsigned(uint64_t value) override { return AddScalar(value); }
  bool number_float(double value, const std::string& /*text*/) override { return AddScalar(value); }
  bool string(std::string& value) override { return AddScalar(value); }
  bool binary(Json::binary_t& /*value*/) override { return false; }
  bool parse_error(size_t /*position*/, const std::string& /*token*/,
                   const Json::exception& /*error*/) override {
    return false;
  }

 private:
  static std::string Dump(const Json& scalar) {
    return scalar.dump(-1, ' ', /*ensure_ascii=*/true);
  }
  std::string Indentation() const { return std::string(2 * static_cast<size_t>(depth_), ' '); }

  void AddElement(const std::string& text) {
    if (!std::exchange(is_container_empty_, false)) lines_.back() += ',';
    lines_.push_back(absl::StrCat(Indentation(), std::exchange(key_, {}), text));
  }
  bool AddScalar(const Json& value) {
    AddElement(Dump(value));
    return depth_ > 0;  // A scalar by itself is shown as text.
  }
  bool Open(const std::string& bracket) {
    AddElement(bracket);
    is_container_empty_ = true;
    return ++depth_ <= kMaxValueDepth;  // Limits the bytes spent on indentation.
  }
  bool Close(char bracket) {
    --depth_;
    if (!std::exchange(is_container_empty_, false)) lines_.push_back(Indentation());
    lines_.back() += bracket;
    return true;
  }

  TextLines lines_;
  std::string key_;  // Precedes the next element.
  int depth_ = 0;
  bool is_container_empty_ = true;  // Refers to the innermost open one.
};

// Moves leading lines of both texts to `lines`, by Myers' algorithm. After kMaxEditsPerRound edits,
// it takes the path that got furthest, so that the time is linear in the size of the texts.
void AlignLeadingLines(LineSpan& before, LineSpan& after, TextLines& lines) {
  struct Path {
    size_t before = 0;  // The numbers of lines that the path has passed.
    size_t after = 0;
    const Path* previous = nullptr;  // The same path with one edit less.
    bool has_removed = false;        // Whether the last edit is a removal.
  };
  std::deque<Path> paths;
  const Path* best = nullptr;
  const auto follow_equal_lines = [&](Path path) {
    const size_t count =
        std::ranges::mismatch(before.subspan(path.before), after.subspan(path.after)).in1 -
        before.begin() - path.before;
    path.before += count;
    path.after += count;
    paths.push_back(path);
    if (best == nullptr || path.before + path.after > best->before + best->after)
      best = &paths.back();
    return &paths.back();
  };
  // For each number of removals, the longest path with the current number of edits, or null.
  std::vector<const Path*> longest = {follow_equal_lines({})};
  while (longest.size() <= kMaxEditsPerRound &&
         (best->before < before.size() || best->after < after.size())) {
    longest.push_back(nullptr);
    for (size_t removals = longest.size(); removals-- > 0;) {
      const Path* removing = removals > 0 ? longest[removals - 1] : nullptr;
      const Path* adding = std::exchange(longest[removals], nullptr);
      const bool can_add = adding != nullptr && adding->after < after.size();
      if (removing != nullptr && removing->before < before.size() &&
          (!can_add || removing->before >= adding->before)) {
        longest[removals] =
            follow_equal_lines({removing->before + 1, removing->after, removing, true});
      } else if (can_add) {
        longest[removals] = follow_equal_lines({adding->before, adding->after + 1, adding, false});
      }
    }
  }
  TextLines reversed;
  for (const Path* path = best; path != nullptr; path = path->previous) {
    const Path* const previous = path->previous;
    const size_t first_equal = previous == nullptr ? 0 : previous->before + path->has_removed;
    for (size_t i = path->before; i-- > first_equal;) reversed.push_back("  " + before[i]);
    if (previous == nullptr) continue;
    reversed.push_back(path->has_removed ? "- " + before[previous->before]
                                         : "+ " + after[previous->after]);
  }
  std::ranges::move(reversed | std::views::reverse, std::back_inserter(lines));
  before = before.subspan(best->before);
  after = after.subspan(best->after);
}

// Returns all lines of both texts, each with "- ", "+ " or two spaces.
TextLines AlignLines(LineSpan before, LineSpan after) {
  // Setting the common end aside keeps one long insertion or removal exact.
  const LineSpan tail = before.last(
      std::mismatch(before.rbegin(), before.rend(), after.rbegin(), after.rend()).first -
      before.rbegin());
  before = before.first(before.size() - tail.size());
  after = after.first(after.size() - tail.size());
  TextLines lines;
  while (!before.empty() || !after.empty()) AlignLeadingLines(before, after, lines);
  for (const std::string& line : tail) lines.push_back("  " + line);
  return lines;
}

}  // namespace

TextLines ValueLines(const std::string& value) {
  if (value.empty()) return {};
  if (std::optional<TextLines> lines = ProtobufLines(value)) return *std::move(lines);
  if (JsonIndenter indenter; Json::sax_parse(value, &indenter)) return indenter.TakeLines();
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
