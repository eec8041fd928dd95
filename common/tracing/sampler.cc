#include "common/tracing/sampler.h"

#include <algorithm>
#include <cmath>

#include "absl/strings/numbers.h"
#include "common/base/check.h"
#include "common/http/trace_context.h"

namespace synod::tracing {
namespace {

constexpr double kCallsPerTrace = 10;  // About as many as an order in examples/shop makes.
constexpr int64_t kNanosecondsPerSecond = 1'000'000'000;
// W3C Trace Context asks for randomness only in the last seven bytes of a trace's ID.
constexpr int kRandomTraceBits = 56;

uint64_t DecodeId(absl::string_view hex) {
  uint64_t id = 0;
  SYNOD_CHECK(absl::SimpleHexAtoi(hex, &id));
  return id;
}

TraceId DecodeTraceId(absl::string_view hex) {
  return {DecodeId(hex.substr(0, hex.size() / 2)), DecodeId(hex.substr(hex.size() / 2))};
}

}  // namespace

Sampler::RateLimit::RateLimit(double calls_per_second)
    : interval_ns_(static_cast<int64_t>(kNanosecondsPerSecond / calls_per_second)) {}

bool Sampler::RateLimit::Admit(MonotonicTime now) {
  const int64_t now_ns = absl::ToInt64Nanoseconds(now.SinceOrigin());
  int64_t paid_until = paid_until_ns_.load(std::memory_order_relaxed);
  while (paid_until - now_ns < kNanosecondsPerSecond) {
    if (paid_until_ns_.compare_exchange_weak(
            paid_until, std::max(paid_until, now_ns) + interval_ns_, std::memory_order_relaxed))
      return true;
  }
  return false;
}

Sampler::Sampler(const SamplingOptions& options, const Clock* clock)
    : follows_caller_(options.follows_caller),
      threshold_(static_cast<uint64_t>(std::ldexp(options.ratio, kRandomTraceBits))),
      clock_(clock),
      continued_traces_(options.max_calls_per_second),
      new_traces_(options.max_calls_per_second / kCallsPerTrace) {}

// The decision depends only on the ID, so all processes with the same ratio agree.
bool Sampler::IsWithinRatio(const TraceId& trace) const {
  return trace.low % (uint64_t{1} << kRandomTraceBits) < threshold_;
}

std::optional<SpanContext> Sampler::Sample(const HeaderList& headers, bool may_start_trace) {
  const std::optional<TraceContext> caller = FindTraceContext(headers);
  if (!caller) {
    const uint64_t low = NewId();
    if (!may_start_trace || !IsWithinRatio({.low = low}) || !new_traces_.Admit(clock_->Monotonic()))
      return std::nullopt;
    return SpanContext{.trace = {NewId(), low}, .id = SpanId(NewId())};
  }

  const bool is_wanted =
      follows_caller_ ? caller->sampled : IsWithinRatio(DecodeTraceId(caller->trace_id));
  if (!is_wanted || !continued_traces_.Admit(clock_->Monotonic())) return std::nullopt;
  return SpanContext{.trace = DecodeTraceId(caller->trace_id),
                     .id = SpanId(NewId()),
                     .parent = SpanId(DecodeId(caller->span_id)),
                     .has_random_id = caller->has_random_id};
}

}  // namespace synod::tracing
