// The messages of gRPC's methods as JSON, both ways.
//
// Protobuf's library reads and writes them: bytes as base64, 64-bit numbers as strings, fields that
// have no value left out, names as in the .proto file, or in lower camel case when they come in.
// Fields and enum values that it does not know are skipped.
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
#include "common/base/memory_budget.h"

namespace synod {

// Thread-safe.
class JsonCodec {
 public:
  // Of the types that are compiled into the program.
  JsonCodec();

  // The message on the wire. InvalidArgument says what is wrong with the text.
  absl::StatusOr<std::string> Parse(const google::protobuf::Descriptor& type,
                                    absl::string_view json) const;

  // Adds the text of a message to `out`, and keeps `memory` at the size of that. ResourceExhausted
  // when there is none left for it.
  absl::Status Print(const google::protobuf::Descriptor& type, absl::string_view message,
                     MemoryShare& memory, std::string& out) const;

 private:
  const std::unique_ptr<google::protobuf::util::TypeResolver> types_;
};

// Cuts what comes in into the JSON objects that follow one another in it. What lies within them is
// for others to check.
//
// Thread-safety: none.
class JsonObjectSplitter {
 public:
  // `max_values` limits the members and array elements of one object, at all depths together.
  explicit JsonObjectSplitter(size_t max_values = 128 << 10) : max_values_(max_values) {}

  void Add(absl::string_view bytes) { text_.append(bytes.data(), bytes.size()); }

  // Returns the next object once it is complete. InvalidArgument if something else follows, or if
  // the object has too many values or is nested too deeply.
  absl::StatusOr<std::optional<std::string>> Next();

  // What waits for the rest of an object.
  size_t buffered_bytes() const { return text_.size() - begin_; }

 private:
  // Frees the text before begin_ if that is at least half of it, which keeps the total cost linear.
  void DropConsumed();

  const size_t max_values_;
  std::string text_;
  size_t begin_ = 0;    // The offset of the current object.
  size_t scanned_ = 0;  // The offset of the first byte that has not been scanned.
  int depth_ = 0;       // Open brackets at seen_.
  size_t values_ = 0;   // In the current object, up to seen_.
  bool quoted_ = false;
  bool escaped_ = false;
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_GATEWAY_JSON_CODEC_H_
