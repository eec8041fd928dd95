// Converts protobuf messages to etcdctl's JSON format. Keys are proto field names, and byte strings
// are base64-encoded. Enums and 64-bit integers are written as numbers. Default values are omitted.
#ifndef SYNOD_SERVICES_CTL_OUTPUT_JSON_H_
#define SYNOD_SERVICES_CTL_OUTPUT_JSON_H_

#include <nlohmann/json_fwd.hpp>
#include <string>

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

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_OUTPUT_JSON_H_
