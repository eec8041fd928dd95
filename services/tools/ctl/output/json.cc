#include "services/tools/ctl/output/json.h"

#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>
#include <openssl/evp.h>

#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"

namespace synod::ctl {
namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::Message;
using google::protobuf::Reflection;

void AppendMessage(const Message& message, std::string& out);

// Most of a large response is in such fields, so they bypass the JSON library. Base64 needs no
// escaping.
void AppendBase64(const std::string& bytes, std::string& out) {
  const size_t start = out.size() + 1;
  const size_t size = (bytes.size() + 2) / 3 * 4;
  out.resize(start + size + 1, '"');
  EVP_EncodeBlock(reinterpret_cast<unsigned char*>(&out[start]),
                  reinterpret_cast<const unsigned char*>(bytes.data()),
                  static_cast<int>(bytes.size()));
  out.back() = '"';  // Replaces the terminating NUL.
}

void AppendString(const FieldDescriptor& field, const std::string& value, std::string& out) {
  if (field.type() == FieldDescriptor::TYPE_BYTES) return AppendBase64(value, out);
  out += FormatJson(value);
}

void AppendSingular(const Message& message, const FieldDescriptor& field, std::string& out) {
  const Reflection& reflection = *message.GetReflection();
  std::string scratch;
  switch (field.cpp_type()) {
    case FieldDescriptor::CPPTYPE_INT32:
      return absl::StrAppend(&out, reflection.GetInt32(message, &field));
    case FieldDescriptor::CPPTYPE_INT64:
      return absl::StrAppend(&out, reflection.GetInt64(message, &field));
    case FieldDescriptor::CPPTYPE_UINT32:
      return absl::StrAppend(&out, reflection.GetUInt32(message, &field));
    case FieldDescriptor::CPPTYPE_UINT64:
      return absl::StrAppend(&out, reflection.GetUInt64(message, &field));
    case FieldDescriptor::CPPTYPE_DOUBLE:
      return absl::StrAppend(&out, FormatJson(reflection.GetDouble(message, &field)));
    case FieldDescriptor::CPPTYPE_FLOAT:
      return absl::StrAppend(&out, FormatJson(reflection.GetFloat(message, &field)));
    case FieldDescriptor::CPPTYPE_BOOL:
      return absl::StrAppend(&out, reflection.GetBool(message, &field) ? "true" : "false");
    case FieldDescriptor::CPPTYPE_ENUM:
      return absl::StrAppend(&out, reflection.GetEnumValue(message, &field));
    case FieldDescriptor::CPPTYPE_STRING:
      return AppendString(field, reflection.GetStringReference(message, &field, &scratch), out);
    case FieldDescriptor::CPPTYPE_MESSAGE:
      return AppendMessage(reflection.GetMessage(message, &field), out);
  }
}

// Handles only repeated strings, repeated messages and maps, because synodctl prints no other kinds
// of repeated fields.
void AppendRepeated(const Message& message, const FieldDescriptor& field, std::string& out) {
  const Reflection& reflection = *message.GetReflection();
  const bool has_messages = field.cpp_type() == FieldDescriptor::CPPTYPE_MESSAGE;
  const bool is_supported = has_messages || field.cpp_type() == FieldDescriptor::CPPTYPE_STRING;
  out += '[';
  for (int i = 0; is_supported && i < reflection.FieldSize(message, &field); ++i) {
    if (i > 0) out += ',';
    has_messages ? AppendMessage(reflection.GetRepeatedMessage(message, &field, i), out)
                 : AppendString(field, reflection.GetRepeatedString(message, &field, i), out);
  }
  out += ']';
}

// Converts a proto name to a Go name, for example target_union to TargetUnion.
std::string GoName(absl::string_view name) {
  std::string out;
  bool capitalize = true;
  for (const char c : name) {
    if (c != '_')
      out.push_back(capitalize ? absl::ascii_toupper(static_cast<unsigned char>(c)) : c);
    capitalize = c == '_';
  }
  return out;
}

void AppendMessage(const Message& message, std::string& out) {
  std::vector<const FieldDescriptor*> fields;
  message.GetReflection()->ListFields(message, &fields);
  out += '{';
  for (const FieldDescriptor* field : fields) {
    if (field != fields.front()) out += ',';
    // Go represents a oneof as an interface field that holds a wrapper struct, so etcdctl prints an
    // extra level of nesting.
    const auto* const oneof = field->real_containing_oneof();
    if (oneof != nullptr) absl::StrAppend(&out, "\"", GoName(oneof->name()), "\":{");
    absl::StrAppend(&out, "\"", field->name(), "\":");
    field->is_repeated() ? AppendRepeated(message, *field, out)
                         : AppendSingular(message, *field, out);
    if (oneof != nullptr) out += '}';
  }
  out += '}';
}

}  // namespace

std::string FormatJson(const Json& value) {
  return value.dump(-1, ' ', false, Json::error_handler_t::replace);
}

void PrintJson(const Json& value) {
  std::cout << FormatJson(value) << std::endl;
}

std::string ToJson(const Message& message) {
  std::string out;
  out.reserve(message.ByteSizeLong() * 3 / 2);
  AppendMessage(message, out);
  return out;
}

}  // namespace synod::ctl
