// Converts a stream of gRPC messages to JSON as it arrives, so that a large message is never held
// in memory. JsonCodec prints the complete fields, and this class writes the punctuation of the
// messages that are still incomplete.
//
// Thread safety: none.
#ifndef SYNOD_COMMON_GRPC_GATEWAY_JSON_PRINTER_H_
#define SYNOD_COMMON_GRPC_GATEWAY_JSON_PRINTER_H_

#include <cstddef>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/grpc/gateway/json_codec.h"

namespace synod {

class JsonPrinter {
 public:
  // Prints the responses of `method`. They must be uncompressed and contain no maps or well-known
  // types, and the elements of a repeated field must be adjacent. The text is charged to `memory`.
  // All arguments must outlive the printer.
  JsonPrinter(const JsonCodec* codec, const google::protobuf::MethodDescriptor* method,
              MemoryShare* memory)
      : codec_(*codec), method_(*method), memory_(*memory) {}

  void Add(absl::string_view frames) { input_.append(frames.data(), frames.size()); }

  // Appends as much as possible to `out`. Fails like JsonCodec::Print().
  absl::Status Print(std::string& out);

  size_t buffered_bytes() const { return input_.size(); }
  // Returns true if the input has ended in the middle of a message.
  bool is_mid_message() const { return !open_messages_.empty() || !input_.empty(); }

 private:
  struct OpenMessage {
    // These write the punctuation that precedes a value of `field`, and that follows `last_field`.
    void BeginValue(const google::protobuf::FieldDescriptor* field, std::string& out);
    void EndField(std::string& out) const;

    const google::protobuf::Descriptor* type;
    size_t remaining_bytes;  // Excludes a nested message that is open.
    const google::protobuf::FieldDescriptor* last_field = nullptr;
  };

  // These methods return the number of bytes consumed, or zero if they need more input.
  absl::StatusOr<size_t> BeginMessage(absl::string_view input, std::string& out);
  absl::StatusOr<size_t> ContinueMessage(absl::string_view input, std::string& out);

  // Prints complete values of a field of the innermost open message.
  absl::Status PrintValues(const google::protobuf::FieldDescriptor* field, absl::string_view values,
                           std::string& out);
  void CloseCompleteMessages(std::string& out);

  const JsonCodec& codec_;
  const google::protobuf::MethodDescriptor& method_;
  MemoryShare& memory_;
  std::string input_;
  std::vector<OpenMessage> open_messages_;  // Outermost first.
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_GATEWAY_JSON_PRINTER_H_
