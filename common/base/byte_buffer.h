// A growable buffer for encoders on the request path.
//
// std::string::append() is not inlined, so it takes about 40 instructions to append an integer.
// This class takes about 6. It can be passed to AppendFixed() and AppendBytes() (bytes.h).
//
// Not thread-safe.
#ifndef SYNOD_COMMON_BASE_BYTE_BUFFER_H_
#define SYNOD_COMMON_BASE_BYTE_BUFFER_H_

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <string>
#include <utility>

namespace synod {

class ByteBuffer {
 public:
  ByteBuffer() = default;
  // Up to `capacity` bytes can be appended without another allocation.
  explicit ByteBuffer(size_t capacity) : storage_(capacity, '\0') {}

  // A buffer that has been moved from is empty.
  ByteBuffer(const ByteBuffer&) = default;
  ByteBuffer(ByteBuffer&& other) noexcept
      : storage_(std::move(other.storage_)), size_(std::exchange(other.size_, 0)) {}
  ByteBuffer& operator=(const ByteBuffer&) = default;
  ByteBuffer& operator=(ByteBuffer&& other) noexcept {
    storage_ = std::move(other.storage_);
    size_ = std::exchange(other.size_, 0);
    return *this;
  }

  // These methods behave like those of std::string. `bytes` may point into this buffer.
  const char* data() const { return storage_.data(); }
  size_t size() const { return size_; }
  void clear() { size_ = 0; }
  void append(const char* bytes, size_t count) {
    if (count > storage_.size() - size_) [[unlikely]] {
      return GrowAndAppend(bytes, count);
    }
    if (count > 0) std::memcpy(storage_.data() + size_, bytes, count);
    size_ += count;
  }

  // Returns the contents without copying them, and leaves the buffer empty.
  std::string Release() {
    storage_.resize(std::exchange(size_, 0));
    return std::move(storage_);
  }

 private:
  // Room for a few more fields, so that a large field at the end does not double the capacity.
  static constexpr size_t kMinSpareBytes = 64;

  [[gnu::noinline]] void GrowAndAppend(const char* bytes, size_t count) {
    const size_t capacity = std::max(2 * size_, size_ + count + kMinSpareBytes);
    std::string larger;
    larger.reserve(capacity);
    larger.append(storage_, 0, size_).append(bytes, count).resize(capacity);
    storage_ = std::move(larger);
    size_ += count;
  }

  std::string storage_;  // Its size is the capacity of the buffer.
  size_t size_ = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_BYTE_BUFFER_H_
