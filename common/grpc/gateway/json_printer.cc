#include "common/grpc/gateway/json_printer.h"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/wire_format_lite.h>

#include <cstdint>

#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "common/grpc/message_reader.h"

namespace synod {

absl::Status JsonPrinter::Print(std::string& out) {
  absl::string_view input = input_;
  while (!input.empty()) {
    ASSIGN_OR_RETURN(const size_t bytes, open_messages_.empty() ? BeginMessage(input, out)
                                                                : ContinueMessage(input, out));
    if (bytes == 0) break;
    input.remove_prefix(bytes);
    CloseCompleteMessages(out);
  }
  std::string(input).swap(input_);
  return absl::OkStatus();
}

absl::StatusOr<size_t> JsonPrinter::BeginMessage(absl::string_view input, std::string& out) {
  if (input.size() < kGrpcPrefixBytes) return 0;
  const size_t length = ReadBigEndian<uint32_t>(input.substr(1));
  const absl::string_view message = input.substr(kGrpcPrefixBytes, length);
  if (method_.server_streaming()) out += "{\"result\":";
  if (message.size() == length) {
    RETURN_IF_ERROR(codec_.Print(*method_.output_type(), message, memory_, out));
    return kGrpcPrefixBytes + length;
  }
  out += '{';
  open_messages_.push_back({method_.output_type(), length});
  return kGrpcPrefixBytes;
}

absl::StatusOr<size_t> JsonPrinter::ContinueMessage(absl::string_view input, std::string& out) {
  using google::protobuf::internal::WireFormatLite;
  OpenMessage& message = open_messages_.back();
  input = input.substr(0, message.remaining_bytes);
  const auto read_input = [input] {
    return google::protobuf::io::CodedInputStream(reinterpret_cast<const uint8_t*>(input.data()),
                                                  static_cast<int>(input.size()));
  };
  auto head = read_input();
  const uint32_t tag = head.ReadTag();
  const auto* field = message.type->FindFieldByNumber(WireFormatLite::GetTagFieldNumber(tag));
  size_t bytes = 0;
  for (auto values = read_input();
       values.ReadTag() == tag && WireFormatLite::SkipField(&values, tag);)
    bytes = static_cast<size_t>(values.CurrentPosition());
  if (bytes > 0) {
    message.remaining_bytes -= bytes;
    RETURN_IF_ERROR(PrintValues(field, input.substr(0, bytes), out));
    return bytes;
  }
  uint32_t length = 0;
  if (field == nullptr || field->message_type() == nullptr || !head.ReadVarint32(&length)) return 0;
  bytes = static_cast<size_t>(head.CurrentPosition());
  message.remaining_bytes -= bytes + length;
  message.BeginValue(field, out);
  out += '{';
  open_messages_.push_back({field->message_type(), length});
  return bytes;
}

absl::Status JsonPrinter::PrintValues(const google::protobuf::FieldDescriptor* field,
                                      absl::string_view values, std::string& out) {
  OpenMessage& message = open_messages_.back();
  std::string object;  // {"name":value}, {"name":[values]}, or {} for a default value.
  RETURN_IF_ERROR(codec_.Print(*message.type, values, memory_, object));
  const size_t colon = object.find(':');
  if (colon == std::string::npos) return absl::OkStatus();
  const size_t delimiter_bytes = field->is_repeated() ? 2 : 1;
  message.BeginValue(field, out);
  out.append(object, colon + delimiter_bytes, object.size() - colon - 2 * delimiter_bytes);
  return absl::OkStatus();
}

void JsonPrinter::CloseCompleteMessages(std::string& out) {
  while (!open_messages_.empty() && open_messages_.back().remaining_bytes == 0) {
    open_messages_.back().EndField(out);
    out += '}';
    open_messages_.pop_back();
  }
  if (open_messages_.empty() && method_.server_streaming()) out += "}\n";
}

void JsonPrinter::OpenMessage::BeginValue(const google::protobuf::FieldDescriptor* field,
                                          std::string& out) {
  const bool continues_array = field == last_field && field->is_repeated();
  if (!continues_array) EndField(out);
  if (last_field != nullptr) out += ',';
  if (continues_array) return;
  out.append("\"").append(field->name()).append(field->is_repeated() ? "\":[" : "\":");
  last_field = field;
}

void JsonPrinter::OpenMessage::EndField(std::string& out) const {
  if (last_field != nullptr && last_field->is_repeated()) out += ']';
}

}  // namespace synod
