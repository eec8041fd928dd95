// The metadata with which a balancer vouches that an attempt continues an earlier call, so that the
// call outlives its token as it would have on its first node. See
// docs/internals/balancer-protocol.md.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_COMMON_ETCD_CONTINUATION_H_
#define SYNOD_COMMON_ETCD_CONTINUATION_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "absl/time/time.h"

namespace synod::etcd {

// Holds a Continuation. A node ignores it unless the sender is a trusted balancer.
inline constexpr char kContinuationKey[] = "synod-continuation";
// Holds a voucher, which proves that the sender knows a user's password. On an Authenticate call,
// any value requests a voucher, and the response headers return it under the same key.
inline constexpr char kVoucherKey[] = "synod-voucher";
// The value of kForwardedKey if the balancer itself has set kContinuationKey. A node requires this
// value, so that a trusted proxy that passes on a client's kContinuationKey does not vouch for it.
inline constexpr char kForwardedContinuation[] = "continuation";

struct Continuation {
  absl::Duration age;         // Time since the call reached the balancer.
  bool was_admitted = false;  // A node has begun a successful response to an earlier attempt.
};

inline std::string FormatContinuation(const Continuation& continuation) {
  return absl::StrCat(absl::ToInt64Milliseconds(continuation.age),
                      continuation.was_admitted ? ";admitted" : "");
}

// Returns nullopt if `text` is malformed.
inline std::optional<Continuation> ParseContinuation(absl::string_view text) {
  const bool was_admitted = absl::ConsumeSuffix(&text, ";admitted");
  int64_t age_ms = 0;
  if (!absl::SimpleAtoi(text, &age_ms) || age_ms < 0) return std::nullopt;
  return Continuation{absl::Milliseconds(age_ms), was_admitted};
}

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_CONTINUATION_H_
