// A FIFO buffer of bytes waiting to be sent.
//
// Small strings are copied into one contiguous buffer. Large ones are kept by reference, as
// *slices*, so that a value passes from its producer to any number of sockets without a copy.
//
// The capacity of the buffer exceeds its peak size by at most `max_spare_bytes` or a quarter of the
// peak size, whichever is larger. The peak size is the largest size since the buffer was last
// empty.
//
// Thread safety: none.
#ifndef SYNOD_COMMON_NET_BYTE_QUEUE_H_
#define SYNOD_COMMON_NET_BYTE_QUEUE_H_

#include <cstddef>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "common/base/shared_bytes.h"

namespace synod {

class ByteQueue {
 public:
  // Copying fewer bytes is cheaper than counting a reference and passing a piece to the kernel.
  static constexpr size_t kMinSliceBytes = 2 << 10;

  ByteQueue() = default;
  explicit ByteQueue(size_t max_spare_bytes) : max_spare_bytes_(max_spare_bytes) {}

  // A queue that has been moved from is empty.
  ByteQueue(const ByteQueue&) = default;
  ByteQueue(ByteQueue&& other) noexcept { *this = std::move(other); }
  ByteQueue& operator=(const ByteQueue&) = default;
  ByteQueue& operator=(ByteQueue&& other) noexcept;

  size_t size() const { return buffered_bytes() + slices_.bytes; }
  bool empty() const { return size() == 0; }

  // Includes the whole buffer of each slice. Consecutive slices of one buffer count it once.
  size_t allocated_bytes() const { return buffer_.capacity() + slices_.allocated_bytes; }
  // Frees the unused memory if it is more than half of the queue's size.
  void Compact();
  // Copies the slices into the buffer, so that the queue keeps no other memory alive.
  void Unshare();

  // Returns all queued bytes, which it first joins if they are in several pieces. The view is valid
  // until the queue is modified.
  absl::string_view Flatten() { return slices_.bytes == 0 ? buffered() : FlattenSlices(); }
  bool has_slices() const { return slices_.bytes > 0; }
  // Visits the contiguous pieces in order, until `visit` returns false. No piece is empty.
  void VisitPieces(absl::FunctionRef<bool(absl::string_view piece)> visit) const;

  // Makes room to copy `n` more bytes, which count toward the peak size.
  void Reserve(size_t n) {
    if (buffer_.size() + n > buffer_.capacity()) Grow(buffered_bytes() + n);
  }

  void Append(absl::string_view bytes) {
    Reserve(bytes.size());
    buffer_.append(bytes.data(), bytes.size());
  }
  // These overloads avoid the copy if the bytes are large. They also take over the memory of a
  // small argument if the queue is empty. Its whole capacity then counts toward the peak size.
  void Append(std::string&& bytes);
  void Append(SharedBytes bytes);
  void Append(ByteQueue&& other);

  // Precondition for these methods: n <= size().
  //
  // Drops the first `n` bytes.
  void Consume(size_t n);
  // Moves the first `n` bytes to the end of `out`. MoveTo() shares the memory of large pieces.
  void CopyTo(size_t n, ByteQueue& out);
  void MoveTo(size_t n, ByteQueue& out);
  // Appends the `n` bytes at `offset` to `out`, which may share the memory of large pieces. The
  // time grows with the number of pieces after `offset`. Precondition: offset + n <= size().
  void AppendRangeTo(size_t offset, size_t n, ByteQueue& out, bool may_share) const;

 private:
  struct Slice {
    size_t preceding_bytes;  // The bytes of `buffer_` between the previous slice and this one.
    SharedBytes bytes;
  };
  struct Slices {
    std::vector<Slice> list;
    size_t first = 0;  // The elements of `list` before this index have been consumed.
    // Totals of the remaining elements.
    size_t bytes = 0;
    size_t allocated_bytes = 0;
    size_t preceding_bytes = 0;
  };

  size_t buffered_bytes() const { return buffer_.size() - consumed_bytes_; }
  absl::string_view buffered() const {
    return {buffer_.data() + consumed_bytes_, buffered_bytes()};
  }

  absl::string_view FlattenSlices();
  // Returns the first piece. Precondition: !empty().
  absl::string_view Front() const;
  void AppendSlice(SharedBytes bytes);
  void ConsumeBuffered(size_t n);
  void ConsumeFromFirstSlice(size_t n);
  void Grow(size_t needed_bytes);

  size_t max_spare_bytes_ = 16 << 10;
  std::string buffer_;
  size_t consumed_bytes_ = 0;  // Bytes consumed from the front of buffer_.
  Slices slices_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_BYTE_QUEUE_H_
