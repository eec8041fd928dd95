// Prints the result of a command that has several steps. Text is printed after each step. JSON is
// collected and printed as one object at the end, so it also covers the steps before a failure.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_CTL_OUTPUT_RESULT_PRINTER_H_
#define SYNOD_SERVICES_CTL_OUTPUT_RESULT_PRINTER_H_

#include <iostream>
#include <nlohmann/json.hpp>

#include "absl/strings/string_view.h"
#include "services/ctl/output/json.h"

namespace synod::ctl {

class ResultPrinter {
 public:
  explicit ResultPrinter(bool json, std::ostream& out = std::cout) : json_(json), out_(out) {}
  ~ResultPrinter() {
    if (json_ && !fields_.empty()) out_ << FormatJson(fields_) << std::endl;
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
  Json fields_ = Json::object();
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_OUTPUT_RESULT_PRINTER_H_
