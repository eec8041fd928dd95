// Cuts the bytes of a gRPC stream into its messages, and unpacks those that are compressed.
//
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md, Length-Prefixed-Message.
// Thread-safety: none.
#ifndef SYNOD_COMMON_GRPC_MESSAGE_READER_H_
#define SYNOD_COMMON_GRPC_MESSAGE_READER_H_

#include <cstddef>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace google::protobuf {
class MessageLite;
}

namespace synod {

class GrpcMessageReader {
 public:
  explicit GrpcMessageReader(size_t max_message_bytes) : max_message_bytes_(max_message_bytes) {}

  // Of the stream's messages that are marked as compressed: the value of grpc-encoding. False when
  // it is neither identity nor gzip nor deflate.
  bool SetEncoding(absl::string_view encoding);

  // Gives `take` each message that these bytes complete; it may keep no view of it. Not OK, and the
  // stream cannot be read any further, when one is too large (ResourceExhausted, with gRPC's words)
  // or is not what its mark says (Internal).
  absl::Status Read(absl::string_view bytes, absl::FunctionRef<void(absl::string_view)> on_message);

  // The limit on a message, both on the wire and after decompression.
  size_t max_message_bytes() const { return max_message_bytes_; }
  // Applies from the next message on. May be called from `take`.
  void set_max_message_bytes(size_t bytes) { max_message_bytes_ = bytes; }

  // What a message that is not complete yet takes.
  size_t buffered_bytes() const { return partial_.empty() ? 0 : partial_.capacity(); }

 private:
  absl::Status Deliver(absl::string_view framed,
                       absl::FunctionRef<void(absl::string_view)> on_message);

  size_t max_message_bytes_;
  bool compressed_ = false;  // by zlib or gzip
  std::string partial_;
  // Totals of the compressed messages so far.
  size_t compressed_bytes_ = 0;
  size_t decompressed_bytes_ = 0;
};

// The message as it travels, with its mark and its length before it.
std::string GrpcFrame(const google::protobuf::MessageLite& message);

// The same, where some of the message's fields are encoded already, behind kGrpcPrefixBytes of
// room.
std::string GrpcFrame(const google::protobuf::MessageLite& message, std::string encoded_fields);
inline constexpr size_t kGrpcPrefixBytes = 5;

// Adds to `out` what stands before a message of so many bytes, which the caller adds.
void AddGrpcPrefix(size_t message_bytes, std::string& out);

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_MESSAGE_READER_H_
