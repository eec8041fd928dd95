// Presents stored values to a person. JSON is indented. A Protocol Buffers message is decoded
// without its schema, so its fields have numbers. The results contain only printable ASCII and
// newlines.
//
// The functions are thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_OUTPUT_VALUE_TEXT_H_
#define SYNOD_SERVICES_TOOLS_CTL_OUTPUT_VALUE_TEXT_H_

#include <string>
#include <vector>

namespace synod::ctl {

// Returns `value` as a tree or as text. The first line of a Kubernetes object is its kind and name.
std::vector<std::string> ValueLines(const std::string& value);

// Returns one short line, which shows where `value` begins to differ from `previous`.
std::string SummarizeValue(const std::string& value, const std::string& previous);

// Returns the changed lines and their neighbors, indented and marked with "-" and "+".
std::string FormatValueDiff(const std::string& before, const std::string& after);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_OUTPUT_VALUE_TEXT_H_
