#include "common/config/config_file.h"

#include <yaml.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/check.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"

namespace synod {
namespace {

using Json = nlohmann::json;

// Limit on the nesting of maps and lists. No valid file is this deep.
constexpr int kMaxDepth = 8;

std::string QuoteKey(absl::string_view key) {
  return "key " + QuoteValue(key);
}

// Checks the syntax, the depth and the keys of JSON text before a value is built from it. Stops at
// the first problem.
class JsonChecker final : public Json::json_sax_t {
 public:
  const absl::Status& status() const { return status_; }

  bool start_object(size_t /*size*/) override { return Open(); }
  bool start_array(size_t /*size*/) override { return Open(); }
  bool end_object() override { return Close(); }
  bool end_array() override { return Close(); }
  bool key(std::string& name) override {
    return keys_.back().insert(name).second || Fail("duplicate " + QuoteKey(name));
  }
  bool parse_error(size_t /*position*/, const std::string& /*token*/,
                   const Json::exception& error) override {
    // Strip the library's prefix from "[json.exception.parse_error.101] parse error at line 1 ...",
    // and the text that it quotes, which may be long or secret.
    absl::string_view message = error.what();
    message.remove_prefix(message.find(' ') + 1);
    return Fail(
        message.substr(0, std::min(message.find("; last read"), message.find(" parsing '"))));
  }

  bool null() override { return true; }
  bool boolean(bool /*value*/) override { return true; }
  bool number_integer(int64_t /*value*/) override { return true; }
  bool number_unsigned(uint64_t /*value*/) override { return true; }
  bool number_float(double /*value*/, const std::string& /*text*/) override { return true; }
  bool string(std::string& /*value*/) override { return true; }
  bool binary(Json::binary_t& /*value*/) override { return true; }

 private:
  bool Open() {
    keys_.emplace_back();
    return keys_.size() <= kMaxDepth ||
           Fail(absl::StrCat("is nested too deeply; the limit is ", kMaxDepth, " levels"));
  }
  bool Close() {
    keys_.pop_back();
    return true;
  }
  bool Fail(absl::string_view problem) {
    status_ = absl::InvalidArgumentError(problem);
    return false;
  }

  std::vector<std::set<std::string>> keys_;  // The keys seen so far in each enclosing value.
  absl::Status status_;
};

// The parser's errors do not name the characters that are invisible or come from pasting. Returns a
// suffix for an error in `error_line`, which counts from 0, or an empty string.
std::string YamlSyntaxHint(absl::string_view text, size_t error_line) {
  size_t number = 0;
  for (const absl::string_view line : absl::StrSplit(text, '\n')) {
    // A key without a proper colon is noticed only in a later line.
    if (absl::StrContains(line.substr(0, line.find('#')), "\xc2\xa0"))
      return absl::StrCat("; line ", number + 1, " contains a non-breaking space");
    if (number++ < error_line) continue;
    if (absl::StrContains(line.substr(0, line.find_first_not_of(" \t")), '\t'))
      return "; indent with spaces instead of tabs";
    return absl::StartsWith(line, "```") ? "; remove the Markdown code fence" : "";
  }
  return "";
}

// Returns the line and the column of the byte at `offset`. Both count from 0.
yaml_mark_t MarkAtOffset(absl::string_view text, size_t offset) {
  const absl::string_view before = text.substr(0, offset);
  return {.index = offset,
          .line = static_cast<size_t>(std::ranges::count(before, '\n')),
          .column = before.size() - (before.rfind('\n') + 1)};
}

// Converts a YAML document to a JSON value in which every scalar is a string or null. It reads
// parser events instead of loading the document, so that it can stop as soon as the input is too
// deep or too large.
class YamlReader {
 public:
  explicit YamlReader(absl::string_view text) : text_(text) {
    SYNOD_CHECK(yaml_parser_initialize(&parser_) == 1);
    yaml_parser_set_input_string(&parser_, reinterpret_cast<const yaml_char_t*>(text.data()),
                                 text.size());
  }
  ~YamlReader() {
    yaml_event_delete(&event_);
    yaml_parser_delete(&parser_);
  }
  YamlReader(const YamlReader&) = delete;
  YamlReader& operator=(const YamlReader&) = delete;

  absl::StatusOr<Json> Read() {
    Json document;
    while (Next() && event_.type != YAML_STREAM_END_EVENT) {
      if (event_.type != YAML_DOCUMENT_START_EVENT || !Next()) continue;
      Json value = ReadValue(0);
      if (value.is_null()) continue;
      if (!document.is_null()) Fail("the file has more than one document");
      document = std::move(value);
    }
    if (!status_.ok()) return status_;
    if (document.is_null()) return absl::InvalidArgumentError("is empty");
    return absl::StatusOr<Json>(absl::in_place, std::move(document));
  }

 private:
  // Charged for every value in addition to its text, so that empty values count too.
  static constexpr size_t kBytesPerValue = 16;

  struct Anchor {
    Json value;
    size_t bytes = 0;
  };

  static const char* AsText(const yaml_char_t* text) { return reinterpret_cast<const char*>(text); }

  // Advances to the next event. Returns false if this or any earlier step has failed.
  bool Next() {
    if (!status_.ok()) return false;
    yaml_event_delete(&event_);
    if (yaml_parser_parse(&parser_, &event_) == 1) return true;
    if (parser_.error == YAML_READER_ERROR) {  // Such an error has an offset instead of a mark.
      FailAt(MarkAtOffset(text_, parser_.problem_offset),
             absl::StrCat(parser_.problem, "; save the file as plain text in UTF-8"));
      return false;
    }
    FailAt(parser_.problem_mark,
           absl::StrCat(parser_.problem == nullptr ? "out of memory" : parser_.problem,
                        YamlSyntaxHint(text_, parser_.problem_mark.line)));
    return false;
  }

  void FailAt(const yaml_mark_t& mark, absl::string_view problem) {
    status_.Update(absl::InvalidArgumentError(absl::StrCat(
        "YAML error at line ", mark.line + 1, ", column ", mark.column + 1, ": ", problem)));
  }
  void Fail(absl::string_view problem) { FailAt(event_.start_mark, problem); }

  bool Charge(size_t bytes) {
    expanded_bytes_ += bytes;
    if (expanded_bytes_ > kMaxConfigFileBytes) Fail("the values expand to more than 1 MiB");
    return status_.ok();
  }

  // Reads the value that starts at the current event. After a failure, the result is meaningless.
  Json ReadValue(int depth) {
    if (depth > kMaxDepth) Fail("the value is nested too deeply");
    const size_t bytes_before = expanded_bytes_;
    if (!Charge(kBytesPerValue)) return nullptr;
    if (event_.type == YAML_ALIAS_EVENT) return ReadAlias();
    const bool is_scalar = event_.type == YAML_SCALAR_EVENT;
    const bool is_map = event_.type == YAML_MAPPING_START_EVENT;
    const yaml_char_t* const anchor = is_scalar ? event_.data.scalar.anchor
                                      : is_map  ? event_.data.mapping_start.anchor
                                                : event_.data.sequence_start.anchor;
    const std::string anchor_name = anchor == nullptr ? "" : AsText(anchor);
    Json value = is_scalar ? ReadScalar() : is_map ? ReadMap(depth) : ReadList(depth);
    if (!anchor_name.empty()) anchors_[anchor_name] = {value, expanded_bytes_ - bytes_before};
    return value;
  }

  Json ReadAlias() {
    const auto anchor = anchors_.find(AsText(event_.data.alias.anchor));
    if (anchor == anchors_.end()) Fail("the alias is not defined; put a * in quotes");
    return status_.ok() && Charge(anchor->second.bytes) ? anchor->second.value : Json();
  }

  Json ReadScalar() {
    const std::string text(AsText(event_.data.scalar.value), event_.data.scalar.length);
    Charge(text.size());
    const bool is_null = event_.data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
                         (text == "~" || absl::EqualsIgnoreCase(text, "null"));
    return text.empty() || is_null ? Json() : Json(text);
  }

  Json ReadList(int depth) {
    Json list = Json::array();
    while (Next() && event_.type != YAML_SEQUENCE_END_EVENT) list.push_back(ReadValue(depth + 1));
    return list;
  }

  Json ReadMap(int depth) {
    const bool is_in_braces = event_.data.mapping_start.style == YAML_FLOW_MAPPING_STYLE;
    Json map = Json::object();
    while (Next() && event_.type != YAML_MAPPING_END_EVENT) {
      const Json key = ReadValue(depth + 1);
      if (!key.is_string()) {
        Fail("the key is not a name");
      } else if (const std::string name = key.get<std::string>(); map.contains(name)) {
        Fail("duplicate " + QuoteKey(name));
      } else if (Next()) {
        // In braces, YAML reads "a:b" and "a=b" as a key without a value, which would set nothing.
        if (is_in_braces && event_.type == YAML_SCALAR_EVENT && event_.data.scalar.length == 0 &&
            event_.data.scalar.style == YAML_PLAIN_SCALAR_STYLE) {
          Fail(QuoteKey(name) + " has no value; write KEY: VALUE, with a space after the colon");
        }
        map[name] = ReadValue(depth + 1);
      }
    }
    return map;
  }

  const absl::string_view text_;
  yaml_parser_t parser_{};
  yaml_event_t event_{};
  absl::Status status_;
  size_t expanded_bytes_ = 0;
  std::map<std::string, Anchor> anchors_;
};

// Converts a scalar to its command-line form.
std::optional<std::string> ScalarText(const Json& value) {
  if (value.is_string()) return value.get<std::string>();
  if (value.is_boolean() || value.is_number()) return value.dump();
  return std::nullopt;
}

absl::Status AddEntry(const std::string& key, const Json& value, ConfigFile& file) {
  if (file.is_yaml && value.is_null()) return absl::OkStatus();
  std::vector<std::string> elements;
  for (const Json& element : value.is_array() ? value : Json::array({value})) {
    std::optional<std::string> text = ScalarText(element);
    if (!text) {
      return absl::InvalidArgumentError(
          absl::StrCat(QuoteKey(key), " must be a string, number, or boolean, or a list of them"));
    }
    elements.push_back(*std::move(text));
  }
  file.entries.push_back({key, absl::StrJoin(elements, ","), value.is_array()});
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<Json> ParseJsonDocument(absl::string_view text) {
  if (text.size() > kMaxConfigFileBytes) return absl::InvalidArgumentError("is larger than 1 MiB");
  JsonChecker checker;
  if (!Json::sax_parse(text, &checker, Json::input_format_t::json, /*strict=*/true,
                       /*ignore_comments=*/true)) {
    return checker.status();
  }
  return absl::StatusOr<Json>(absl::in_place, Json::parse(text, nullptr, /*allow_exceptions=*/false,
                                                          /*ignore_comments=*/true));
}

absl::StatusOr<ConfigFile> ParseConfigFile(absl::string_view text,
                                           const std::set<std::string>& structured_keys) {
  if (text.size() > kMaxConfigFileBytes) return absl::InvalidArgumentError("is larger than 1 MiB");
  constexpr absl::string_view kByteOrderMark = "\xef\xbb\xbf";
  const absl::string_view start =
      absl::StripLeadingAsciiWhitespace(absl::StripPrefix(text, kByteOrderMark));
  if (start.empty()) return absl::InvalidArgumentError("is empty");
  ConfigFile file;
  file.is_yaml = start.front() != '{' && start.front() != '/';
  ASSIGN_OR_RETURN(const Json document,
                   file.is_yaml ? YamlReader(text).Read() : ParseJsonDocument(text));
  if (!document.is_object()) {
    return absl::InvalidArgumentError(
        "is not a JSON object or a YAML map of flag names and values");
  }
  absl::Status status;
  for (const auto& [key, value] : document.items()) {
    if (structured_keys.contains(key) && value.is_structured()) {
      file.entries.push_back({key, value.dump(-1, ' ', false, Json::error_handler_t::replace)});
      continue;
    }
    if (!value.is_object()) {
      status.Update(AddEntry(key, value, file));
      continue;
    }
    // A section's name is repeated in each of its entries, so its length must be bounded.
    constexpr size_t kMaxSectionNameBytes = 64;
    if (key.size() > kMaxSectionNameBytes) {
      return absl::InvalidArgumentError("has a section name that is longer than 64 bytes");
    }
    for (const auto& [inner_key, inner_value] : value.items()) {
      status.Update(AddEntry(absl::StrCat(key, ".", inner_key), inner_value, file));
    }
  }
  if (!status.ok()) return status;
  return file;
}

}  // namespace synod
