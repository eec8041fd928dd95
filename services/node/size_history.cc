#include "services/node/size_history.h"

namespace synod::node {

void SizeHistory::Add(MonotonicTime now, uint64_t bytes) {
  if (!samples_.empty() && now - samples_.back().time < interval_) return;
  samples_.push_back({now, bytes});
  while (now - samples_.front().time > kRetention) samples_.pop_front();
  if (samples_.size() <= kMaxSamples) return;
  // Halve the resolution instead of dropping old samples, so that the history can span a whole day.
  const size_t kept_count = (samples_.size() + 1) / 2;
  for (size_t i = 0; i < kept_count; ++i) samples_[i] = samples_[2 * i];
  samples_.resize(kept_count);
  interval_ *= 2;
}

void SizeHistory::AppendTo(MonotonicTime now, cluster::v1::GrowthResponse& response) const {
  for (const Sample& sample : samples_) {
    cluster::v1::GrowthResponse::Sample& out = *response.add_samples();
    out.set_age_ms(absl::ToInt64Milliseconds(now - sample.time));
    out.set_bytes(sample.bytes);
  }
}

}  // namespace synod::node
