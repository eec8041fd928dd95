// A FIFO buffer of bytes waiting to be sent.
//
// The bytes are stored contiguously. The capacity exceeds the peak size by at most
// `max_spare_bytes` or a quarter of the peak size, whichever is larger. The peak size is the
// largest size since the queue was last empty.
//
// Thread safety: none; each queue belongs to one event loop.
#ifndef SYNOD_COMMON_NET_BYTE_QUEUE_H_
#define SYNOD_COMMON_NET_BYTE_QUEUE_H_

#include <cstddef>
#include <string>
#include <utility>

#include "absl/strings/string_view.h"

namespace synod {

class ByteQueue {
 public:
  explicit ByteQueue(size_t max_spare_bytes = 16 << 10) : max_spare_bytes_(max_spare_bytes) {}

  size_t size() const { return buffer_.size() - consumed_bytes_; }
  bool empty() const { return size() == 0; }

  size_t allocated_bytes() const { return buffer_.capacity(); }
  // Frees the unused memory if it is more than half of the queue's size.
  void Compact();

  // Returns all queued bytes. The view is valid until the queue is modified.
  absl::string_view bytes() const {
    return absl::string_view(buffer_.data() + consumed_bytes_, size());
  }

  // Makes room for `n` more bytes, which count toward the peak size.
  void Reserve(size_t n) {
    if (buffer_.size() + n > buffer_.capacity()) Grow(size() + n);
  }

  void Append(absl::string_view bytes) {
    Reserve(bytes.size());
    buffer_.append(bytes.data(), bytes.size());
  }
  // If the queue is empty, takes over the string's buffer instead of copying it. The whole capacity
  // of that buffer then counts toward the peak size.
  void Append(std::string&& bytes) {
    if (!empty()) return Append(absl::string_view(bytes));
    buffer_ = std::move(bytes);
    consumed_bytes_ = 0;
  }

  // Drops the first `n` bytes. Precondition: n <= size().
  void Consume(size_t n);

 private:
  void Grow(size_t needed_bytes);

  size_t max_spare_bytes_;
  std::string buffer_;
  size_t consumed_bytes_ = 0;  // Bytes consumed from the front of buffer_.
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_BYTE_QUEUE_H_
