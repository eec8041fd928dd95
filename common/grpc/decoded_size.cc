#include "common/grpc/decoded_size.h"

#include <google/protobuf/descriptor.h>
#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/wire_format_lite.h>

#include <cstdint>

namespace synod {
namespace {

using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;
using google::protobuf::internal::WireFormatLite;
using google::protobuf::io::CodedInputStream;

// Upper bound on the in-memory size of any request message object.
constexpr size_t kMessageOverheadBytes = 128;
// One byte of a packed field decodes to as many as eight bytes in memory. The array that holds them
// grows by doubling, so it may be twice as large as necessary.
constexpr size_t kPackedOverheadPerByte = 16;

class OverheadScanner {
 public:
  OverheadScanner(absl::string_view wire, size_t limit)
      : input_(reinterpret_cast<const uint8_t*>(wire.data()), static_cast<int>(wire.size())),
        max_overhead_bytes_(limit) {}

  // Scans up to the end of the current message. If `type` is null, scans an unknown protobuf group
  // up to its END_GROUP tag instead. Returns false if the input is malformed or the limit is
  // exceeded.
  bool ScanFields(const Descriptor* type) {
    while (input_.BytesUntilLimit() > 0) {
      const uint32_t tag = input_.ReadTag();
      if (WireFormatLite::GetTagWireType(tag) == WireFormatLite::WIRETYPE_END_GROUP) {
        return type == nullptr;
      }
      overhead_bytes_ += kFieldOverheadBytes;
      if (!ScanValue(type, tag) || overhead_bytes_ > max_overhead_bytes_) return false;
    }
    return type != nullptr;
  }

  size_t overhead() const { return overhead_bytes_; }

 private:
  bool ScanValue(const Descriptor* type, uint32_t tag) {
    switch (WireFormatLite::GetTagWireType(tag)) {
      case WireFormatLite::WIRETYPE_START_GROUP:
        return ScanNested(nullptr);
      case WireFormatLite::WIRETYPE_LENGTH_DELIMITED:
        return ScanDelimited(type == nullptr
                                 ? nullptr
                                 : type->FindFieldByNumber(WireFormatLite::GetTagFieldNumber(tag)));
      default:
        return WireFormatLite::SkipField(&input_, tag);
    }
  }

  bool ScanDelimited(const FieldDescriptor* field) {
    int length = 0;
    if (!input_.ReadVarintSizeAsInt(&length) || length > input_.BytesUntilLimit()) return false;
    if (field == nullptr || field->message_type() == nullptr) {
      if (field != nullptr && field->is_packable()) {
        overhead_bytes_ += kPackedOverheadPerByte * static_cast<size_t>(length);
      }
      return input_.Skip(length);
    }
    const CodedInputStream::Limit outer_limit = input_.PushLimit(length);
    const bool ok = ScanNested(field->message_type());
    input_.PopLimit(outer_limit);
    return ok;
  }

  bool ScanNested(const Descriptor* type) {
    overhead_bytes_ += kMessageOverheadBytes;
    const bool ok = input_.IncrementRecursionDepth() && ScanFields(type);
    input_.DecrementRecursionDepth();
    return ok;
  }

  CodedInputStream input_;
  const size_t max_overhead_bytes_;
  size_t overhead_bytes_ = 0;
};

}  // namespace

std::optional<size_t> DecodingOverhead(const Descriptor& type, absl::string_view wire,
                                       size_t limit) {
  OverheadScanner scanner(wire, limit);
  if (!scanner.ScanFields(&type) && scanner.overhead() <= limit) return std::nullopt;
  return scanner.overhead();
}

}  // namespace synod
