// Converts gRPC messages to and from JSON using the protobuf library.
//
// Bytes are encoded as base64 and 64-bit integers as strings. Unset fields are omitted. Fields are
// named as in the .proto file. The input may also use lowerCamelCase names. Unknown fields and enum
// values are ignored.
#ifndef SYNOD_COMMON_GRPC_GATEWAY_JSON_CODEC_H_
#define SYNOD_COMMON_GRPC_GATEWAY_JSON_CODEC_H_

#include <google/protobuf/descriptor.h>
#include <google/protobuf/util/type_resolver.h>

#include <cstddef>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/limits/memory_budget.h"

namespace synod {

// Thread-safe.
class JsonCodec {
 public:
  // Supports all message types that are linked into the program.
  JsonCodec();

  // Converts `json` to a serialized message. Returns InvalidArgument if the JSON is invalid.
  absl::StatusOr<std::string> Parse(const google::protobuf::Descriptor& type,
                                    absl::string_view json) const;

  // Converts the serialized `message` to JSON and appends it to `out`. Grows the `memory`
  // reservation (common/limits/memory_budget.h) to cover the size of `out`. Returns
  // ResourceExhausted if the memory cannot be reserved.
  absl::Status Print(const google::protobuf::Descriptor& type, absl::string_view message,
                     MemoryShare& memory, std::string& out) const;

 private:
  const std::unique_ptr<google::protobuf::util::TypeResolver> type_resolver_;
};

// Splits a byte stream into consecutive JSON objects. It does not validate their contents.
//
// Thread safety: none.
class JsonObjectSplitter {
 public:
  // `max_values` limits the total number of members and array elements in one object, including
  // nested ones.
  explicit JsonObjectSplitter(size_t max_values = 128 << 10) : max_values_(max_values) {}

  void Add(absl::string_view bytes) { text_.append(bytes.data(), bytes.size()); }

  // Returns the next object, or nullopt if it is still incomplete. Returns InvalidArgument if the
  // input is not an object, contains too many values, or is nested too deeply.
  absl::StatusOr<std::optional<std::string>> Next();
  // Returns true if Next() has failed because an object has too many levels or values.
  bool exceeds_limits() const;

  // Returns the number of buffered bytes that Next() has not returned yet.
  size_t buffered_bytes() const { return text_.size() - object_offset_; }

 private:
  // Frees the text before object_offset_ once it makes up at least half of the buffer. Waiting
  // until then keeps the total copying cost linear in the input size.
  void DropConsumed();

  const size_t max_values_;
  std::string text_;
  size_t object_offset_ = 0;  // The offset of the current object.
  size_t scan_offset_ = 0;    // The offset of the first byte that has not been scanned.
  int depth_ = 0;             // Number of open brackets at scan_offset_.
  size_t value_count_ = 0;    // Number of values scanned in the current object.
  bool in_string_ = false;
  bool escaped_ = false;
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_GATEWAY_JSON_CODEC_H_
