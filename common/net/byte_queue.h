// A FIFO buffer of bytes waiting to be sent.
//
// The bytes are stored contiguously. The capacity exceeds the peak size since the queue was last
// empty by at most `max_spare` bytes.
//
// Thread-safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_NET_BYTE_QUEUE_H_
#define SYNOD_COMMON_NET_BYTE_QUEUE_H_

#include <cstddef>
#include <string>
#include <utility>

#include "absl/strings/string_view.h"

namespace synod {

class ByteQueue {
 public:
  explicit ByteQueue(size_t max_spare = 16 << 10) : max_spare_(max_spare) {}

  size_t size() const { return block_.size() - consumed_; }
  bool empty() const { return size() == 0; }

  // Returns all queued bytes. The view is valid until the queue is modified.
  absl::string_view bytes() const { return absl::string_view(block_.data() + consumed_, size()); }

  void Append(absl::string_view bytes) {
    if (block_.size() + bytes.size() > block_.capacity()) Grow(size() + bytes.size());
    block_.append(bytes.data(), bytes.size());
  }
  // Takes over the string's buffer without copying if the queue is empty.
  void Append(std::string&& bytes) {
    if (!empty()) return Append(absl::string_view(bytes));
    block_ = std::move(bytes);
    consumed_ = 0;
  }

  // Drops the first `n` bytes. Precondition: n <= size().
  void Consume(size_t n);

 private:
  void Grow(size_t needed);

  size_t max_spare_;
  std::string block_;
  size_t consumed_ = 0;  // Bytes consumed from the front of block_.
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_BYTE_QUEUE_H_
