// Decides when the applier takes a step of garbage collection (kv::StateMachine::Sweep()).
//
// Pausing between steps keeps the latency of writes low. The steps that became due during a long
// batch are made up for afterward, so that garbage collection also keeps up with a full load.
//
// Deterministic and not thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_SWEEP_PACER_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_SWEEP_PACER_H_

#include <algorithm>
#include <cstdint>

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod::group {

class SweepPacer {
 public:
  // Garbage collection gets more time near `quota_bytes`, unless that is 0.
  explicit SweepPacer(uint64_t quota_bytes) : quota_bytes_(quota_bytes) {}

  // Is infinite once no garbage is left, until the next Resume().
  MonotonicTime next_step_time() const { return next_step_time_; }

  // Must be called periodically, because any write may have left garbage.
  void Resume(MonotonicTime now, uint64_t state_bytes) {
    is_near_quota_ = quota_bytes_ > 0 && state_bytes > quota_bytes_ / 8 * 7;
    if (next_step_time_ == MonotonicTime::InfiniteFuture()) next_step_time_ = now;
  }

  bool IsStepDue(MonotonicTime now) {
    next_step_time_ = std::max(next_step_time_, now - kMaxBacklog);
    return next_step_time_ <= now;
  }

  void OnStep(absl::Duration elapsed, bool has_more) {
    const double divisor = is_near_quota_ ? kNearQuotaTimeDivisor : kTimeDivisor;
    next_step_time_ +=
        has_more ? divisor * std::max(elapsed, kMinStepTime) : absl::InfiniteDuration();
  }

 private:
  // Garbage collection gets 1/kTimeDivisor of the applier's time. Near the quota, it may have to
  // copy several bytes for each byte that clients write.
  static constexpr double kTimeDivisor = 8;
  static constexpr double kNearQuotaTimeDivisor = 1.25;
  static constexpr absl::Duration kMinStepTime = absl::Microseconds(50);
  static constexpr absl::Duration kMaxBacklog = absl::Milliseconds(100);

  const uint64_t quota_bytes_;
  MonotonicTime next_step_time_ = MonotonicTime::InfiniteFuture();
  bool is_near_quota_ = false;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_SWEEP_PACER_H_
