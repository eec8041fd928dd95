#include "common/net/byte_queue.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace synod {
namespace {

constexpr size_t kMaxSharedBufferBytes = 256 << 10;

}  // namespace

ByteQueue& ByteQueue::operator=(ByteQueue&& other) noexcept {
  max_spare_bytes_ = other.max_spare_bytes_;
  buffer_ = std::move(other.buffer_);
  other.buffer_.clear();
  consumed_bytes_ = std::exchange(other.consumed_bytes_, 0);
  if (has_slices() || other.has_slices()) slices_ = std::exchange(other.slices_, {});
  return *this;
}

void ByteQueue::Append(std::string&& bytes) {
  // Senders limit their memory by the size of the queue, so a slice must not be mostly unused.
  if (bytes.size() >= kMinSliceBytes && bytes.size() >= bytes.capacity() / 2)
    return AppendSlice(SharedBytes(std::move(bytes)));
  if (!empty()) return Append(absl::string_view(bytes));
  buffer_ = std::move(bytes);
  consumed_bytes_ = 0;
}

void ByteQueue::Append(SharedBytes bytes) {
  if (bytes.size() < kMinSliceBytes) return Append(bytes.view());
  AppendSlice(std::move(bytes));
}

void ByteQueue::Append(ByteQueue&& other) {
  if (!empty()) return other.MoveTo(other.size(), *this);
  other.max_spare_bytes_ = max_spare_bytes_;
  *this = std::move(other);
}

void ByteQueue::AppendSlice(SharedBytes bytes) {
  const size_t preceding_bytes = buffered_bytes() - slices_.preceding_bytes;
  if (!has_slices() || !bytes.SharesBufferWith(slices_.list.back().bytes))
    slices_.allocated_bytes += bytes.allocated_bytes();
  slices_.bytes += bytes.size();
  slices_.preceding_bytes += preceding_bytes;
  slices_.list.push_back({preceding_bytes, std::move(bytes)});
}

absl::string_view ByteQueue::Front() const {
  if (!has_slices()) return buffered();
  const Slice& slice = slices_.list[slices_.first];
  return slice.preceding_bytes > 0 ? buffered().substr(0, slice.preceding_bytes)
                                   : slice.bytes.view();
}

void ByteQueue::VisitPieces(absl::FunctionRef<bool(absl::string_view)> visit) const {
  absl::string_view rest = buffered();
  for (size_t i = slices_.first; i < slices_.list.size(); ++i) {
    const Slice& slice = slices_.list[i];
    if (slice.preceding_bytes > 0 && !visit(rest.substr(0, slice.preceding_bytes))) return;
    rest.remove_prefix(slice.preceding_bytes);
    if (!visit(slice.bytes.view())) return;
  }
  if (!rest.empty()) visit(rest);
}

absl::string_view ByteQueue::FlattenSlices() {
  if (Front().size() < size()) Unshare();
  return Front();
}

void ByteQueue::Unshare() {
  if (!has_slices()) return;
  std::string joined;
  joined.reserve(size());
  VisitPieces([&joined](absl::string_view piece) {
    joined.append(piece.data(), piece.size());
    return true;
  });
  buffer_.swap(joined);
  consumed_bytes_ = 0;
  slices_ = {};
}

void ByteQueue::Consume(size_t n) {
  SYNOD_CHECK(n <= size()) << "n=" << n << " size=" << size();
  while (n > 0 && has_slices()) {
    const size_t count = std::min(n, Front().size());
    n -= count;
    if (size_t& preceding_bytes = slices_.list[slices_.first].preceding_bytes) {
      preceding_bytes -= count;
      slices_.preceding_bytes -= count;
      ConsumeBuffered(count);
    } else {
      ConsumeFromFirstSlice(count);
    }
  }
  ConsumeBuffered(n);
}

void ByteQueue::ConsumeBuffered(size_t n) {
  consumed_bytes_ += n;
  if (buffered_bytes() > 0) return;
  // Use swap() to free the memory. Assigning an empty string would keep the allocation.
  if (buffer_.capacity() > max_spare_bytes_) std::string().swap(buffer_);
  buffer_.clear();
  consumed_bytes_ = 0;
}

void ByteQueue::ConsumeFromFirstSlice(size_t n) {
  SharedBytes& bytes = slices_.list[slices_.first].bytes;
  bytes.RemovePrefix(n);
  slices_.bytes -= n;
  if (!bytes.empty()) return;
  if (!has_slices() || !bytes.SharesBufferWith(slices_.list[slices_.first + 1].bytes))
    slices_.allocated_bytes -= bytes.allocated_bytes();
  bytes = {};

  // Erasing half of the list at a time keeps the cost per slice constant.
  if (2 * ++slices_.first < slices_.list.size()) return;
  const auto consumed = static_cast<ptrdiff_t>(std::exchange(slices_.first, 0));
  slices_.list.erase(slices_.list.begin(), slices_.list.begin() + consumed);
  if (!has_slices()) slices_ = {};
}

void ByteQueue::CopyTo(size_t n, ByteQueue& out) {
  out.Reserve(n);
  while (n > 0) {
    const absl::string_view piece = Front().substr(0, n);
    out.Append(piece);
    n -= piece.size();
    Consume(piece.size());
  }
}

void ByteQueue::MoveTo(size_t n, ByteQueue& out) {
  while (n > 0) {
    // Turn the buffer itself into a slice. A long backlog stays where it is, because a second
    // buffer would fill up beside the slice, and double the memory.
    if (!has_slices() && n >= kMinSliceBytes && buffer_.capacity() <= kMaxSharedBufferBytes) {
      SharedBytes bytes(std::exchange(buffer_, {}));
      bytes.RemovePrefix(std::exchange(consumed_bytes_, 0));
      AppendSlice(std::move(bytes));
    }
    const size_t count = std::min(n, Front().size());
    if (has_slices() && slices_.list[slices_.first].preceding_bytes == 0) {
      out.Append(slices_.list[slices_.first].bytes.Prefix(count));
    } else {
      out.Append(Front().substr(0, count));
    }
    n -= count;
    Consume(count);
  }
}

void ByteQueue::AppendRangeTo(size_t offset, size_t n, ByteQueue& out, bool may_share) const {
  if (!has_slices()) return out.Append(buffered().substr(offset, n));

  // Search backward, because a sender keeps much more data before its position than after it.
  size_t index = slices_.list.size();
  size_t buffer_position = slices_.preceding_bytes;
  size_t position = slices_.preceding_bytes + slices_.bytes;
  while (position > offset) {
    const Slice& slice = slices_.list[--index];
    buffer_position -= slice.preceding_bytes;
    position -= slice.preceding_bytes + slice.bytes.size();
  }

  // Returns the offset and the size of the wanted part of the next piece.
  const size_t end = offset + n;
  const auto advance = [&](size_t piece_bytes) {
    const size_t start = std::exchange(position, position + piece_bytes);
    const size_t from = std::clamp(offset, start, position);
    return std::pair(from - start, std::clamp(end, start, position) - from);
  };
  absl::string_view rest = buffered().substr(buffer_position);
  for (; index < slices_.list.size() && position < end; ++index) {
    const Slice& slice = slices_.list[index];
    const auto [buffer_offset, buffer_bytes] = advance(slice.preceding_bytes);
    out.Append(rest.substr(buffer_offset, buffer_bytes));
    rest.remove_prefix(slice.preceding_bytes);

    const auto [slice_offset, slice_bytes] = advance(slice.bytes.size());
    SharedBytes part = slice.bytes.Prefix(slice_offset + slice_bytes);
    part.RemovePrefix(slice_offset);
    may_share ? out.Append(std::move(part)) : out.Append(part.view());
  }
  const auto [buffer_offset, buffer_bytes] = advance(rest.size());
  out.Append(rest.substr(buffer_offset, buffer_bytes));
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
  if (has_slices()) return Unshare();
  buffer_.substr(std::exchange(consumed_bytes_, 0)).swap(buffer_);
}

}  // namespace synod
