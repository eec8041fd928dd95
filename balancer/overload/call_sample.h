// What the overload protection learns from a call that has ended.
#ifndef SYNOD_BALANCER_OVERLOAD_CALL_SAMPLE_H_
#define SYNOD_BALANCER_OVERLOAD_CALL_SAMPLE_H_

#include <algorithm>
#include <bit>
#include <cstdint>
#include <functional>
#include <string_view>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod::balancer {

// Identifies the calls of one method whose timeouts lie in the same half of an octave. A client
// with a short timeout says nothing about one with a long timeout, so each kind is judged alone.
enum class CallKind : uint64_t {};

inline uint64_t HashOfMethod(absl::string_view path) {
  return std::hash<std::string_view>()({path.data(), path.size()});
}

inline CallKind KindOf(absl::string_view path, absl::Duration timeout) {
  const auto milliseconds =
      static_cast<uint64_t>(std::min<int64_t>(absl::ToInt64Milliseconds(timeout), UINT32_MAX));
  const int half_octave = std::bit_width(milliseconds * milliseconds);
  return CallKind{HashOfMethod(path) + static_cast<uint64_t>(half_octave)};
}

// A superset of some kinds of call, in one word that threads can share without a lock.
enum class KindFilter : uint64_t { kNone = 0, kAll = UINT64_MAX };

inline KindFilter With(KindFilter filter, CallKind kind) {
  return KindFilter{static_cast<uint64_t>(filter) | 1ULL << static_cast<uint64_t>(kind) % 64};
}

inline bool MayContain(KindFilter filter, CallKind kind) {
  return With(filter, kind) == filter;
}

// A call with a deadline that has either succeeded or missed that deadline at the backend.
struct CallSample {
  // Returns the part of its timeout that the call has used. A client need not enforce its timeout.
  double share() const { return is_miss ? 1 : std::min(1., absl::FDivDuration(latency, timeout)); }
  // Returns true if the call succeeded with so much time to spare that no harmful queue held it up.
  bool is_fast() const { return !is_miss && latency <= timeout / 2; }

  CallKind kind = {};
  absl::Duration timeout;  // The client's whole timeout.
  absl::Duration latency;  // From sending the call to its response or its deadline.
  bool is_miss = false;
  // The calls in flight when this one was sent, including itself. For a call that was sent under a
  // limit, only the calls that count toward that limit.
  double concurrency = 1;
  bool was_limited = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_OVERLOAD_CALL_SAMPLE_H_
