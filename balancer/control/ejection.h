// Outlier detection. Temporarily ejects a backend that appears healthy but fails consecutive calls.
//
// Based on the parts of gRFC A50 that work for three to five replicas. Backends are ejected for
// consecutive failures, and the ejection time grows with each ejection and shrinks while the
// backend is healthy.
//
// The success rate algorithm is omitted. A single outlier among n backends is always sqrt(n-1)
// standard deviations from the mean, so the algorithm would never eject with three or four backends
// and always eject with five. The 10% ejection limit is replaced by MinimumInUse().
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_EJECTION_H_
#define SYNOD_BALANCER_CONTROL_EJECTION_H_

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "balancer/view/backend_stats.h"

namespace synod::balancer {

class Ejection {
 public:
  static constexpr uint32_t kConsecutiveFailures = 5;
  static constexpr absl::Duration kBaseTime = absl::Seconds(5);  // Scaled by the multiplier.
  static constexpr absl::Duration kMaxTime = absl::Minutes(5);
  // The multiplier decreases by one for each such interval without an ejection.
  static constexpr absl::Duration kDecayInterval = absl::Seconds(10);

  // A backend that is ready apart from a possible ejection.
  struct Candidate {
    std::string address;
    std::shared_ptr<BackendStats> stats;
  };

  // Unejects backends whose ejection time has elapsed. Then ejects failing backends, worst first,
  // as long as at least `minimum_in_use` remain. Drops the records of addresses not in
  // `candidates`.
  void Sweep(const std::vector<Candidate>& candidates, size_t minimum_in_use, absl::Duration now);

  bool IsEjected(const std::string& address) const;

 private:
  struct Record {
    bool ejected = false;
    absl::Duration until;     // End of the ejection, if ejected.
    absl::Duration decay_at;  // Time of the next multiplier decrement, if not ejected.
    int multiplier = 0;
  };

  void MaybeUneject(Record& record, BackendStats& stats, absl::Duration now);

  std::map<std::string, Record> records_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_EJECTION_H_
