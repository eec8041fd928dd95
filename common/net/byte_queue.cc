#include "common/net/byte_queue.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace synod {

void ByteQueue::Consume(size_t n) {
  SYNOD_CHECK(n <= size()) << "n=" << n << " size=" << size();
  consumed_ += n;
  if (!empty()) return;
  // Assigning an empty string would keep the memory.
  if (block_.capacity() > max_spare_) std::string().swap(block_);
  block_.clear();
  consumed_ = 0;
}

// std::string's geometric growth could use twice the memory that flow control allows.
void ByteQueue::Grow(size_t needed) {
  std::string larger;
  larger.reserve(needed + std::min(needed, max_spare_));
  larger.append(block_, consumed_);
  block_ = std::move(larger);
  consumed_ = 0;
}

}  // namespace synod
