// Converts protobuf messages to etcdctl's JSON format. Keys are proto field names, and byte strings
// are base64-encoded. Enums and 64-bit integers are written as numbers. Default values are omitted.
#ifndef SYNOD_SERVICES_TOOLS_CTL_OUTPUT_JSON_H_
#define SYNOD_SERVICES_TOOLS_CTL_OUTPUT_JSON_H_

#include <iostream>
#include <nlohmann/json.hpp>
#include <string>

#include "absl/strings/string_view.h"

namespace google::protobuf {
class Message;
}

namespace synod::ctl {

using Json = nlohmann::ordered_json;

// Returns `value` as one line. Invalid UTF-8 in strings is replaced.
std::string FormatJson(const Json& value);

// Prints `value` as one line to stdout, and flushes it.
void PrintJson(const Json& value);

// Returns `message` as one line of JSON. Protobuf's own JSON printer cannot be used, because it
// writes 64-bit integers as strings.
std::string ToJson(const google::protobuf::Message& message);

// Prints the result of a command that has several steps. Text is printed after each step. JSON is
// collected and printed as one object at the end, so it also covers the steps before a failure.
//
// Not thread-safe.
class ResultPrinter {
 public:
  explicit ResultPrinter(bool json, std::ostream& out = std::cout) : json_(json), out_(out) {}
  ~ResultPrinter() {
    if (json_ && !fields_.is_null()) out_ << FormatJson(fields_) << std::endl;
  }
  ResultPrinter(const ResultPrinter&) = delete;
  ResultPrinter& operator=(const ResultPrinter&) = delete;

  // Adds `fields` to the object, or prints `text`.
  void Add(const Json& fields, absl::string_view text) {
    fields_.update(fields);
    Print(text);
  }

  // Appends `item` to the array in the field `list`, or prints `text`.
  void Append(const char* list, const Json& item, absl::string_view text) {
    fields_[list].push_back(item);
    Print(text);
  }

 private:
  void Print(absl::string_view text) {
    if (!json_) out_ << text << std::flush;
  }

  const bool json_;
  std::ostream& out_;
  Json fields_;  // Null until the first step.
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_OUTPUT_JSON_H_
