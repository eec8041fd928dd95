#include "tests/fuzz/request_generator.h"

#include <cstdint>
#include <limits>
#include <string>
#include <vector>

namespace synod::fuzz {
namespace {

using google::protobuf::FieldDescriptor;

// Deep enough to generate transactions that exceed a node's nesting limit.
constexpr int kMaxMessageDepth = 72;

template <class T>
T PickValue(const std::vector<T>& values, uint8_t choice) {
  return values[choice % values.size()];
}

std::string PickText(const FieldDescriptor& field, uint8_t choice) {
  const absl::string_view name = field.name();
  const std::string zero_byte(1, '\0');
  if (name == "range_end")
    return PickValue<std::string>({"", "", "", "b", "a/2", zero_byte}, choice);
  if (field.type() == FieldDescriptor::TYPE_BYTES) {
    // "a/1" is also the key that Lock("a") creates for lease 1.
    return PickValue<std::string>({"a", "a", "a/1", "a/1", "a/2", "b", "secret", zero_byte, "\xff",
                                   std::string(5000, 'a'), ""},
                                  choice);
  }
  if (name == "password") return PickValue<std::string>({"password", "other", ""}, choice);
  if (name == "peerURLs") return PickValue<std::string>({"http://n:1", "https://n:1", "n"}, choice);
  return PickValue<std::string>({"root", "alice", "bob", "carol", ""}, choice);
}

// Returns zero for half of the possible values of `choice`, because zero means "not set" in most
// fields.
int64_t PickNumber(uint8_t choice) {
  if (choice % 2 == 0) return 0;
  return PickValue<int64_t>({1, 1, 1, 2, 2, 3, 5, 60, -1, std::numeric_limits<int64_t>::max(),
                             std::numeric_limits<int64_t>::min()},
                            choice / 2);
}

void FillFields(google::protobuf::Message& message, ByteReader& input, int depth);

// Sets a singular field, or appends to a repeated one.
void SetOrAppendValue(google::protobuf::Message& message, const FieldDescriptor* field,
                      ByteReader& input, int depth) {
  const auto choice = input.ReadFixed<uint8_t>();
  if (!input.ok()) return;
  const auto& reflection = *message.GetReflection();
  const bool is_repeated_field = field->is_repeated();
  switch (field->cpp_type()) {
    case FieldDescriptor::CPPTYPE_STRING:
      return is_repeated_field ? reflection.AddString(&message, field, PickText(*field, choice))
                               : reflection.SetString(&message, field, PickText(*field, choice));
    case FieldDescriptor::CPPTYPE_ENUM: {
      const auto* value = field->enum_type()->value(choice % field->enum_type()->value_count());
      return is_repeated_field ? reflection.AddEnum(&message, field, value)
                               : reflection.SetEnum(&message, field, value);
    }
    case FieldDescriptor::CPPTYPE_MESSAGE:
      if (depth == kMaxMessageDepth || choice == 0) return;
      return FillFields(is_repeated_field ? *reflection.AddMessage(&message, field)
                                          : *reflection.MutableMessage(&message, field),
                        input, depth + 1);
    case FieldDescriptor::CPPTYPE_BOOL:
      return reflection.SetBool(&message, field, choice % 4 == 1);
    case FieldDescriptor::CPPTYPE_INT64:
      return reflection.SetInt64(&message, field, PickNumber(choice));
    case FieldDescriptor::CPPTYPE_UINT64:
      return reflection.SetUInt64(&message, field, static_cast<uint64_t>(PickNumber(choice)));
    default:
      return;  // Requests have no fields of any other type.
  }
}

void FillFields(google::protobuf::Message& message, ByteReader& input, int depth) {
  const google::protobuf::Descriptor& type = *message.GetDescriptor();
  for (int i = 0; i < type.field_count(); ++i) {
    const FieldDescriptor* field = type.field(i);
    if (const auto* oneof = field->containing_oneof()) {
      if (field != oneof->field(0)) continue;
      field = oneof->field(input.ReadFixed<uint8_t>() % oneof->field_count());
    }
    const int count = field->is_repeated() ? input.ReadFixed<uint8_t>() % 3 : 1;
    for (int n = 0; n < count; ++n) SetOrAppendValue(message, field, input, depth);
  }
}

}  // namespace

std::unique_ptr<google::protobuf::Message> NewMessage(const google::protobuf::Descriptor& type) {
  return std::unique_ptr<google::protobuf::Message>(
      google::protobuf::MessageFactory::generated_factory()->GetPrototype(&type)->New());
}

std::unique_ptr<google::protobuf::Message> GenerateRequest(const google::protobuf::Descriptor& type,
                                                           ByteReader& input) {
  auto message = NewMessage(type);
  FillFields(*message, input, 0);
  return message;
}

}  // namespace synod::fuzz
