// Derives node weights from the load reported by each node. The weighted policy uses these weights
// if no static weights are configured.
//
// As in gRPC's weighted round robin (gRFC A58), weight = requests per second / (utilization + error
// ratio * penalty). Weights are recomputed once per second. A node's weight is ignored for 10 s
// after its first report (the blackout period), so that the node can warm up. The weight expires
// 180 s after the node's last report. If fewer than two weights are known, none are published and
// the policy falls back to round robin.
//
// The formula alone would favor a node that stalls, because such a node processes its backlog in
// large batches and so uses little CPU time per request. A node whose reads are slow therefore gets
// the minimum weight. The few calls that it still receives show when it has recovered.
//
// Weights are scaled to a mean of 1000 and clamped to the range [10, 10000]. The published weights
// are updated only if at least one of them changes by more than 5%. Smaller changes are noise and
// do not justify rebuilding the balancer's View of its backends.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CORE_LOAD_WEIGHTS_H_
#define SYNOD_BALANCER_CONTROL_CORE_LOAD_WEIGHTS_H_

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "absl/time/time.h"
#include "absl/types/span.h"
#include "balancer/control/core/observed.h"
#include "balancer/view/view.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class LoadWeights {
 public:
  static constexpr absl::Duration kBlackoutPeriod = absl::Seconds(10);
  static constexpr absl::Duration kExpirationPeriod = absl::Seconds(180);
  static constexpr absl::Duration kUpdatePeriod = absl::Seconds(1);
  static constexpr double kErrorPenalty = 1;
  static constexpr double kChangeThreshold = 0.05;
  static constexpr double kSlowFactor = 3;  // See Score::relative_latency.

  // Recomputes the weights, at most once per kUpdatePeriod. Drops addresses that are no longer in
  // `observed`. `backends` provides the read latencies and the reports of generic backends.
  void Update(const ObservedBackends& observed, absl::Span<const Backend> backends,
              MonotonicTime now);

  // Returns the known weights, keyed by address.
  const std::map<std::string, uint32_t>& weights() const { return weights_; }

 private:
  struct Report {
    MonotonicTime first_report_time;  // Start of the current uninterrupted series of reports.
    MonotonicTime last_report_time;
    double weight = 0;
  };

  void AddReport(const std::string& address, const LoadReport& load, MonotonicTime time);
  void MaybePublishWeights(MonotonicTime now);
  std::map<std::string, uint32_t> ComputeScaledWeights(MonotonicTime now) const;

  std::map<std::string, Report> reports_;
  std::set<std::string> slow_addresses_;
  std::map<std::string, uint32_t> weights_;
  MonotonicTime last_update_time_ = MonotonicTime::InfinitePast();
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_LOAD_WEIGHTS_H_
