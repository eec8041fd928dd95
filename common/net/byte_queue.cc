#include "common/net/byte_queue.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace synod {

void ByteQueue::Consume(size_t n) {
  SYNOD_CHECK(n <= size()) << "n=" << n << " size=" << size();
  consumed_bytes_ += n;
  if (!empty()) return;
  // Use swap() to free the memory. Assigning an empty string would keep the allocation.
  if (buffer_.capacity() > max_spare_bytes_) std::string().swap(buffer_);
  buffer_.clear();
  consumed_bytes_ = 0;
}

// Grows the buffer manually, because std::string's geometric growth could double the memory use
// that flow control is meant to limit. A large queue must still grow in proportion to its size, or
// filling it would take quadratic time.
void ByteQueue::Grow(size_t needed_bytes) {
  const size_t capacity =
      needed_bytes + std::max(std::min(needed_bytes, max_spare_bytes_), needed_bytes / 4);
  if (buffer_.empty() && capacity >= 2 * buffer_.capacity()) return buffer_.reserve(capacity);
  std::string new_buffer;
  new_buffer.reserve(capacity);
  new_buffer.append(buffer_, consumed_bytes_);
  buffer_.swap(new_buffer);
  consumed_bytes_ = 0;
}

void ByteQueue::Compact() {
  constexpr size_t kMinFreedBytes = 1 << 10;
  if (allocated_bytes() < size() + size() / 2 + kMinFreedBytes) return;
  buffer_.substr(std::exchange(consumed_bytes_, 0)).swap(buffer_);
}

}  // namespace synod
