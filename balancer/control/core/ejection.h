// Outlier detection. Temporarily ejects a backend that appears healthy but fails several calls in a
// row, or returns many more server errors than the other backends.
//
// This class implements the parts of gRPC's outlier detection (gRFC A50) that are suitable for
// three to five replicas. The ejection time grows with each ejection and shrinks while the backend
// is healthy.
//
// A50's success rate algorithm is replaced by the test in scoring.h. A single outlier among n
// backends is always sqrt(n-1) standard deviations from the mean, so the algorithm would never
// eject the outlier among three or four backends, and would always eject it among five. A50's limit
// of ejecting at most 10% of the backends is omitted. Instead, at least MinActiveBackends() stay in
// service, because the balancer must never make a cluster less available than it is by itself.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CORE_EJECTION_H_
#define SYNOD_BALANCER_CONTROL_CORE_EJECTION_H_

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "balancer/view/backend_stats.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

struct EjectionOptions {
  uint32_t consecutive_failures = 5;  // Failures that cause an ejection. 0 disables ejection.
  // The nth ejection in quick succession lasts n * base_time, up to max_time.
  absl::Duration base_time = absl::Seconds(5);
  absl::Duration max_time = absl::Minutes(5);
};

class OutlierDetector {
 public:
  // Record::multiplier decreases by one after each kDecayInterval without an ejection.
  static constexpr absl::Duration kDecayInterval = absl::Seconds(10);

  // A lower error rate does not justify losing the backend's capacity.
  static constexpr double kMinExcessErrorRate = 0.08;

  // A saturated pool needs the capacity of a backend whose error rate is below this one.
  static constexpr double kMinExcessErrorRateIfNeeded = 0.5;
  // If an ejection has saturated the pool, the backend counts as needed for this long.
  static constexpr absl::Duration kNeededTime = absl::Minutes(1);

  // A backend that is either ready or currently ejected.
  struct Candidate {
    std::string address;
    std::shared_ptr<BackendStats> stats;
    bool is_voter = true;
    double excess_error_rate = 0;  // See Score::current_excess_error_rate.
  };

  explicit OutlierDetector(EjectionOptions options = {}) : options_(options) {}

  void set_options(const EjectionOptions& options) { options_ = options; }

  // Returns ejected backends to service once their ejection time has elapsed. Then ejects failing
  // backends, starting with the one with the most failures, as long as at least
  // `min_active_backends` voters remain in service. Forgets any backend that is not in
  // `candidates`. For `is_saturated`, see view/saturation.h.
  void UpdateEjections(const std::vector<Candidate>& candidates, size_t min_active_backends,
                       MonotonicTime now, bool is_saturated = false);

  bool IsEjected(const std::string& address) const;

 private:
  struct Record {
    bool ejected = false;
    MonotonicTime ejection_end_time;  // End of the ejection, if ejected.
    MonotonicTime next_decay_time;    // Time of the next multiplier decrement, if not ejected.
    int multiplier = 0;
    bool serves_most_calls = false;  // If ejected.
    MonotonicTime needed_until;
  };

  void ExpireEjectionOrDecayMultiplier(Record& record, BackendStats& stats, MonotonicTime now);

  EjectionOptions options_;
  std::map<std::string, Record> records_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_EJECTION_H_
