// Bytes waiting to be sent: appended at the tail, taken from the front.
//
// They lie in one block, which is at most `most_spare` bytes larger than the most that has waited
// since the queue was last empty. Thread-safety: none; one event loop owns it.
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

  // All that waits; valid until the queue changes.
  absl::string_view bytes() const { return absl::string_view(block_.data() + consumed_, size()); }

  void Append(absl::string_view bytes) {
    if (block_.size() + bytes.size() > block_.capacity()) Grow(size() + bytes.size());
    block_.append(bytes.data(), bytes.size());
  }
  // Takes the block over when nothing waits.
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
  size_t consumed_ = 0;  // of the block, from its front
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_BYTE_QUEUE_H_
