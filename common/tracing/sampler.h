// Decides which calls are traced.
//
// A caller can ask for a trace with every call, so the rate is limited. Calls that continue a trace
// and calls that start one have separate limits, so that neither kind can displace the other. One
// trace usually has several calls, which is why fewer may start.
//
// Thread-safe.
#ifndef SYNOD_COMMON_TRACING_SAMPLER_H_
#define SYNOD_COMMON_TRACING_SAMPLER_H_

#include <atomic>
#include <cstdint>
#include <optional>

#include "common/base/clock.h"
#include "common/http/header_list.h"
#include "common/tracing/span.h"
#include "common/tracing/tracing_options.h"

namespace synod::tracing {

class Sampler {
 public:
  // `clock` must outlive the sampler.
  Sampler(const SamplingOptions& options, const Clock* clock);

  // Returns the context of the server's span for a call with `headers`, or nullopt if the call is
  // not traced. A malformed traceparent counts as none, and a call with none is traced only if
  // `may_start_trace` is true.
  std::optional<SpanContext> Sample(const HeaderList& headers, bool may_start_trace = true);

 private:
  // Admits a burst of one second's calls. Rejects a call without writing to shared memory.
  class RateLimit {
   public:
    explicit RateLimit(double calls_per_second);
    bool Admit(MonotonicTime now);

   private:
    const int64_t interval_ns_;
    std::atomic<int64_t> paid_until_ns_ = 0;
  };

  bool IsWithinRatio(const TraceId& trace) const;

  const bool follows_caller_;
  const uint64_t threshold_;  // See IsWithinRatio().
  const Clock* const clock_;
  RateLimit continued_traces_;
  RateLimit new_traces_;
};

}  // namespace synod::tracing

#endif  // SYNOD_COMMON_TRACING_SAMPLER_H_
