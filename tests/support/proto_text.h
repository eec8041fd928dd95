// Formats protobuf messages for comparisons in tests.
#ifndef SYNOD_TESTS_SUPPORT_PROTO_TEXT_H_
#define SYNOD_TESTS_SUPPORT_PROTO_TEXT_H_

#include <google/protobuf/message.h>
#include <google/protobuf/text_format.h>

#include <string>

#include "absl/strings/ascii.h"
#include "common/base/check.h"

namespace synod {

// Returns the text format on one line. The output of ShortDebugString() is deliberately unstable.
inline std::string ProtoText(const google::protobuf::Message& message) {
  google::protobuf::TextFormat::Printer printer;
  printer.SetSingleLineMode(true);
  std::string text;
  SYNOD_CHECK(printer.PrintToString(message, &text));
  absl::StripTrailingAsciiWhitespace(&text);
  return text;
}

}  // namespace synod

#endif  // SYNOD_TESTS_SUPPORT_PROTO_TEXT_H_
