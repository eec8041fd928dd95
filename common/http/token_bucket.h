// A token bucket for rate-limiting the actions of a peer.
//
// Thread safety: not thread-safe. Each bucket belongs to one event loop.
#ifndef SYNOD_COMMON_HTTP_TOKEN_BUCKET_H_
#define SYNOD_COMMON_HTTP_TOKEN_BUCKET_H_

#include <algorithm>

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod {

// Starts with `burst` tokens and refills at `per_second` tokens per second, up to `burst`.
class TokenBucket {
 public:
  TokenBucket(double burst, double per_second, MonotonicTime now)
      : burst_(burst), tokens_per_second_(per_second), tokens_(burst), last_refill_time_(now) {}

  // Takes one token. Returns false if the bucket is empty.
  bool Take(MonotonicTime now) {
    tokens_ = std::min(
        burst_, tokens_ + tokens_per_second_ * absl::ToDoubleSeconds(now - last_refill_time_));
    last_refill_time_ = now;
    if (tokens_ < 1) return false;
    tokens_ -= 1;
    return true;
  }

  // Adds `tokens` to the bucket, up to the burst size.
  void Refund(double tokens) { tokens_ = std::min(burst_, tokens_ + tokens); }

 private:
  double burst_;
  double tokens_per_second_;
  double tokens_;
  MonotonicTime last_refill_time_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_TOKEN_BUCKET_H_
