// An immutable byte string whose copies and parts share one buffer.
//
// A part keeps the whole buffer alive, so code that limits memory must count allocated_bytes().
//
// Thread safety: like std::shared_ptr. Different copies may be used on different threads.
#ifndef SYNOD_COMMON_BASE_SHARED_BYTES_H_
#define SYNOD_COMMON_BASE_SHARED_BYTES_H_

#include <cstddef>
#include <memory>
#include <string>
#include <utility>

#include "absl/strings/string_view.h"

namespace synod {

class SharedBytes {
 public:
  SharedBytes() = default;
  explicit SharedBytes(std::string bytes)
      : SharedBytes(std::make_shared<const std::string>(std::move(bytes))) {}
  explicit SharedBytes(std::shared_ptr<const std::string> buffer)
      : buffer_(std::move(buffer)), view_(*buffer_) {}

  absl::string_view view() const { return view_; }
  size_t size() const { return view_.size(); }
  bool empty() const { return view_.empty(); }
  size_t allocated_bytes() const { return buffer_ == nullptr ? 0 : buffer_->capacity(); }

  bool SharesBufferWith(const SharedBytes& other) const { return buffer_ == other.buffer_; }

  // Precondition for these methods: n <= size().
  SharedBytes Prefix(size_t n) const {
    SharedBytes prefix = *this;
    prefix.Truncate(n);
    return prefix;
  }
  void Truncate(size_t n) { view_.remove_suffix(size() - n); }
  void RemovePrefix(size_t n) { view_.remove_prefix(n); }

 private:
  std::shared_ptr<const std::string> buffer_;
  absl::string_view view_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_SHARED_BYTES_H_
