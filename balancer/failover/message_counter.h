// Counts the messages in one direction of a gRPC stream without buffering them.
//
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md, Length-Prefixed-Message.
// Not thread-safe.
#ifndef SYNOD_BALANCER_FAILOVER_MESSAGE_COUNTER_H_
#define SYNOD_BALANCER_FAILOVER_MESSAGE_COUNTER_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "absl/strings/string_view.h"

namespace synod::balancer {

class MessageCounter {
 public:
  // Returns false as soon as a message announces more than `max_bytes`, which must not change.
  bool Add(absl::string_view bytes, uint32_t max_bytes = UINT32_MAX) {
    while (!bytes.empty() && (count_ < kMaxCount || max_bytes != UINT32_MAX)) {
      if (remaining_length_bytes_ > 0) {
        remaining_body_bytes_ = remaining_body_bytes_ << 8 | static_cast<uint8_t>(bytes.front());
        if (--remaining_length_bytes_ == 0 && remaining_body_bytes_ > max_bytes) return false;
        bytes.remove_prefix(1);
      } else if (remaining_body_bytes_ > 0) {
        const size_t size = std::min<size_t>(remaining_body_bytes_, bytes.size());
        remaining_body_bytes_ -= static_cast<uint32_t>(size);
        bytes.remove_prefix(size);
      } else {  // The compression flag starts a message.
        if (count_ < kMaxCount) ++count_;
        remaining_length_bytes_ = sizeof(uint32_t);
        bytes.remove_prefix(1);
      }
    }
    return true;
  }

  // Returns the number of messages that have started, or kMaxCount if there are more.
  int count() const { return count_; }

  static constexpr int kMaxCount = 2;  // Enough to distinguish a stream from a unary call.

 private:
  uint32_t remaining_body_bytes_ = 0;
  uint8_t remaining_length_bytes_ = 0;
  uint8_t count_ = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_FAILOVER_MESSAGE_COUNTER_H_
