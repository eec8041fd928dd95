#include "balancer/view/peak_ewma.h"

#include <algorithm>
#include <bit>
#include <cmath>

namespace synod::balancer {
namespace {

struct Sample {
  float microseconds = 0;
  uint32_t timestamp_ms = 0;
};

// Packs a sample into one word, so that it can be updated atomically. Never returns 0, which is
// reserved for "no samples".
uint64_t Pack(Sample sample) {
  const float value = std::max(sample.microseconds, 1e-3f);
  return static_cast<uint64_t>(std::bit_cast<uint32_t>(value)) << 32 | sample.timestamp_ms;
}

Sample Unpack(uint64_t word) {
  return {std::bit_cast<float>(static_cast<uint32_t>(word >> 32)), static_cast<uint32_t>(word)};
}

uint32_t ToTimestampMs(absl::Duration now) {
  return static_cast<uint32_t>(absl::ToInt64Milliseconds(now));
}

// Returns the fraction of the old estimate that remains at `now_ms`, where `tau` is the time
// constant of the exponential decay. Timestamps wrap around after 50 days, so only their difference
// is used. If `now_ms` is slightly earlier than the last sample, there is no decay.
float DecayFactor(Sample last_sample, uint32_t now_ms, absl::Duration tau) {
  const auto age_ms = static_cast<int32_t>(now_ms - last_sample.timestamp_ms);
  if (age_ms <= 0) return 1;
  return static_cast<float>(std::exp(-age_ms / absl::ToDoubleMilliseconds(tau)));
}

float ToFloatMicroseconds(absl::Duration latency) {
  return static_cast<float>(absl::ToDoubleMicroseconds(std::max(latency, absl::ZeroDuration())));
}

}  // namespace

void PeakEwma::Observe(absl::Duration latency, absl::Duration now) {
  const float value = ToFloatMicroseconds(latency);
  const uint32_t now_ms = ToTimestampMs(now);
  uint64_t word = state_.load(std::memory_order_relaxed);
  uint64_t new_word = 0;
  do {
    const Sample last_sample = Unpack(word);
    if (word == 0 || value > last_sample.microseconds) {
      new_word = Pack({value, now_ms});
    } else {
      const float decay_factor = DecayFactor(last_sample, now_ms, tau_);
      if (decay_factor == 1) return;  // A second sample in the same millisecond has no weight.
      new_word =
          Pack({last_sample.microseconds * decay_factor + value * (1 - decay_factor), now_ms});
    }
  } while (!state_.compare_exchange_weak(word, new_word, std::memory_order_relaxed));
}

void PeakEwma::ObserveFailure(absl::Duration latency, absl::Duration now) {
  Observe(std::max(latency, kMinFailureLatency) + kFailurePenalty, now);
}

void PeakEwma::ObserveAtLeast(absl::Duration elapsed, absl::Duration now) {
  const auto estimate = Estimate(now);
  if (!estimate || elapsed > *estimate) Observe(elapsed, now);
}

std::optional<absl::Duration> PeakEwma::Estimate(absl::Duration now) const {
  const uint64_t word = state_.load(std::memory_order_relaxed);
  if (word == 0) return std::nullopt;
  const Sample last_sample = Unpack(word);
  return absl::Microseconds(static_cast<double>(
      last_sample.microseconds * DecayFactor(last_sample, ToTimestampMs(now), tau_)));
}

}  // namespace synod::balancer
