#include "services/node/load_meter.h"

#include <algorithm>

namespace synod::node {

cluster::LoadReport LoadMeter::Report(MonotonicTime now, const Totals& totals) {
  absl::MutexLock lock(&mutex_);
  const absl::Duration elapsed = now - last_sample_time_;
  if (has_sample_ && elapsed < absl::Seconds(1)) return report_;
  if (has_sample_) {
    const double seconds = absl::ToDoubleSeconds(elapsed);
    report_.cpu_utilization = std::clamp(
        absl::FDivDuration(totals.cpu_time - last_sample_.cpu_time, elapsed) / core_count_, 0.0,
        1.0);
    report_.requests_per_second = (totals.requests - last_sample_.requests) / seconds;
    report_.errors_per_second = (totals.errors - last_sample_.errors) / seconds;
  }
  has_sample_ = true;
  last_sample_time_ = now;
  last_sample_ = totals;
  return report_;
}

}  // namespace synod::node
