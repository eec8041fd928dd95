#include "services/tools/ctl/output/json.h"

#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>

#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"

namespace synod::ctl {
namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::Message;
using google::protobuf::Reflection;

Json MessageToJson(const Message& message);

Json StringToJson(const FieldDescriptor& field, const std::string& value) {
  if (field.type() != FieldDescriptor::TYPE_BYTES) return value;
  return absl::Base64Escape(value);
}

Json SingularToJson(const Message& message, const FieldDescriptor& field) {
  const Reflection& reflection = *message.GetReflection();
  switch (field.cpp_type()) {
    case FieldDescriptor::CPPTYPE_INT32:
      return reflection.GetInt32(message, &field);
    case FieldDescriptor::CPPTYPE_INT64:
      return reflection.GetInt64(message, &field);
    case FieldDescriptor::CPPTYPE_UINT32:
      return reflection.GetUInt32(message, &field);
    case FieldDescriptor::CPPTYPE_UINT64:
      return reflection.GetUInt64(message, &field);
    case FieldDescriptor::CPPTYPE_DOUBLE:
      return reflection.GetDouble(message, &field);
    case FieldDescriptor::CPPTYPE_FLOAT:
      return reflection.GetFloat(message, &field);
    case FieldDescriptor::CPPTYPE_BOOL:
      return reflection.GetBool(message, &field);
    case FieldDescriptor::CPPTYPE_ENUM:
      return reflection.GetEnumValue(message, &field);
    case FieldDescriptor::CPPTYPE_STRING:
      return StringToJson(field, reflection.GetString(message, &field));
    case FieldDescriptor::CPPTYPE_MESSAGE:
      return MessageToJson(reflection.GetMessage(message, &field));
  }
  return nullptr;
}

// Handles only repeated strings, repeated messages and maps, because synodctl prints no other kinds
// of repeated fields.
Json RepeatedToJson(const Message& message, const FieldDescriptor& field) {
  const Reflection& reflection = *message.GetReflection();
  Json list = Json::array();
  for (int i = 0; i < reflection.FieldSize(message, &field); ++i) {
    if (field.cpp_type() == FieldDescriptor::CPPTYPE_MESSAGE) {
      list.push_back(MessageToJson(reflection.GetRepeatedMessage(message, &field, i)));
    } else if (field.cpp_type() == FieldDescriptor::CPPTYPE_STRING) {
      list.push_back(StringToJson(field, reflection.GetRepeatedString(message, &field, i)));
    }
  }
  return list;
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

Json MessageToJson(const Message& message) {
  Json object = Json::object();
  std::vector<const FieldDescriptor*> fields;
  message.GetReflection()->ListFields(message, &fields);
  for (const FieldDescriptor* field : fields) {
    if (const auto* oneof = field->real_containing_oneof()) {
      // Go represents a oneof as an interface field that holds a wrapper struct, so etcdctl prints
      // an extra level of nesting.
      object[GoName(oneof->name())][field->name()] = SingularToJson(message, *field);
      continue;
    }
    object[field->name()] =
        field->is_repeated() ? RepeatedToJson(message, *field) : SingularToJson(message, *field);
  }
  return object;
}

}  // namespace

std::string FormatJson(const Json& value) {
  return value.dump(-1, ' ', false, Json::error_handler_t::replace);
}

void PrintJson(const Json& value) {
  std::cout << FormatJson(value) << std::endl;
}

std::string ToJson(const Message& message) {
  return FormatJson(MessageToJson(message));
}

}  // namespace synod::ctl
