// Splits the bytes of a gRPC stream into messages and decompresses them if needed.
//
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md, Length-Prefixed-Message.
// Thread safety: none.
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

inline constexpr size_t kDefaultMaxCompressionRatio = 64;

class GrpcMessageReader {
 public:
  // `max_compression_ratio` applies to the stream as a whole, so that little input cannot cause
  // much work. A single message may still expand to `max_message_bytes`.
  explicit GrpcMessageReader(size_t max_message_bytes,
                             size_t max_compression_ratio = kDefaultMaxCompressionRatio)
      : max_message_bytes_(max_message_bytes), max_compression_ratio_(max_compression_ratio) {}

  // Sets the compression algorithm. `encoding` is the value of the grpc-encoding header. Returns
  // false if the encoding is not supported. The supported encodings are identity, gzip, and
  // deflate.
  bool SetEncoding(absl::string_view encoding);

  // Consumes `bytes` and calls `on_message` for each complete message. The callback's argument is
  // valid only during the callback. Returns ResourceExhausted, with gRPC's standard error text, if
  // a message is too large. Returns InvalidArgument if the compressed flag is invalid or
  // decompression fails. The reader must not be used after an error.
  absl::Status Read(absl::string_view bytes, absl::FunctionRef<void(absl::string_view)> on_message);

  // Returns the message as it was received, with its prefix. Valid only during `on_message`.
  absl::string_view current_frame() const { return current_frame_; }
  // Returns the total output of decompression, including that of a message that was rejected.
  size_t decompressed_bytes() const { return decompressed_bytes_; }
  // Must be called before a frame is read again, so that it does not count twice toward the ratio.
  void ForgetCompressionRatio() { compressed_bytes_ = decompressed_bytes_ = 0; }

  // Returns the message size limit, which applies both before and after decompression.
  size_t max_message_bytes() const { return max_message_bytes_; }
  // Takes effect with the next message. May be called from `on_message`.
  void set_max_message_bytes(size_t bytes) { max_message_bytes_ = bytes; }

  // Allocates the memory for a message as soon as its length is known, which saves copies. By
  // default, a sender can claim only about twice as much memory as it has sent.
  void TrustSender() { trusts_sender_ = true; }

  // Returns the memory used by a partially received message.
  size_t buffered_bytes() const {
    return partial_message_.empty() ? 0 : partial_message_.capacity();
  }

  // Returns the received part of an incomplete message, with its prefix.
  absl::string_view partial_frame() const { return partial_message_; }

  // Returns the length of the partially received message, or 0 if it is not known.
  size_t announced_bytes() const;

 private:
  void AppendToFrame(absl::string_view bytes, size_t frame_bytes);
  absl::Status Deliver(absl::string_view frame,
                       absl::FunctionRef<void(absl::string_view)> on_message);

  size_t max_message_bytes_;
  size_t max_compression_ratio_;
  absl::string_view current_frame_;
  bool compression_enabled_ = false;  // The encoding is gzip or deflate.
  bool trusts_sender_ = false;
  std::string partial_message_;
  // Total size of all compressed messages so far, before and after decompression. Used to limit the
  // stream's compression ratio.
  size_t compressed_bytes_ = 0;
  size_t decompressed_bytes_ = 0;
};

// Creates and recognizes the error with which a server rejects a message of `bytes` bytes.
absl::Status MessageTooLargeError(size_t bytes, size_t max_bytes);
bool IsMessageTooLarge(const absl::Status& status);

// Serializes `message` with the gRPC prefix (compressed flag and length).
std::string GrpcFrame(const google::protobuf::MessageLite& message);

// Like the function above, but also includes fields that are already serialized. `encoded_fields`
// must consist of kGrpcPrefixBytes placeholder bytes, followed by the serialized fields.
std::string GrpcFrame(const google::protobuf::MessageLite& message, std::string encoded_fields);
inline constexpr size_t kGrpcPrefixBytes = 5;
inline constexpr size_t kMaxGrpcMessageBytes = (size_t{1} << 31) - 1;  // The limit of protobuf.

// Appends the prefix for a message of `message_bytes` bytes to `out`. The caller appends the
// message.
void AddGrpcPrefix(size_t message_bytes, std::string& out);

// Returns a message that is already serialized, preceded by its prefix.
std::string FrameMessage(absl::string_view message);

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_MESSAGE_READER_H_
