// The `performance` policy picks the candidate with the lowest expected completion time, which is
// its cost per call (control/core/scoring.h) times its calls in flight, including the new one.
//
// The cost follows changes within a few seconds. The calls in flight react at once, so a backend
// sheds load as soon as it hangs or its queue grows. Equal backends have the same cost, and the
// policy rotates over them. A stream is placed by the number of open streams instead.
#include <algorithm>
#include <array>
#include <limits>
#include <optional>

#include "balancer/policies/policy.h"

namespace synod::balancer {
namespace {

// One in this many calls probes an avoided backend, so that its recovery is noticed. Probes stay
// well below 1% of the calls, so that they do not determine the 99th percentile of the latency.
constexpr size_t kCallsPerProbe = 300;
// With little traffic, a probe is due after this time and this many calls.
constexpr absl::Duration kMaxProbeInterval = absl::Minutes(2);
constexpr size_t kMinCallsPerProbe = 20;

class PerformancePolicy final : public Policy {
 public:
  PolicyNeeds needs() const override { return {.costs = true, .method_avoidance = true}; }

  size_t Pick(absl::Span<const Backend* const> candidates, const PickContext& context) override {
    const MethodClass method_class = context.method_class;
    Rotation& rotation = rotations_[static_cast<size_t>(method_class)];
    if (!rotation.probe_time) {
      rotation.last_pick = rotation.last_probe = context.random->Below(candidates.size());
      rotation.probe_time = context.now + kMaxProbeInterval;
    }
    if (method_class != MethodClass::kStream &&
        ++rotation.calls >=
            (context.now < *rotation.probe_time ? kCallsPerProbe : kMinCallsPerProbe)) {
      rotation.calls = 0;
      rotation.probe_time = context.now + kMaxProbeInterval;
      if (const auto probe = FindProbe(candidates, method_class, rotation.last_probe))
        return rotation.last_probe = *probe;
    }
    const MethodClass cost_class =
        method_class == MethodClass::kStream ? MethodClass::kRead : method_class;
    double best_time = std::numeric_limits<double>::infinity();
    for (size_t i = 0, index = rotation.last_pick; i < candidates.size(); ++i) {
      if (++index >= candidates.size()) index = 0;
      BackendStats& stats = *candidates[index]->stats;
      const double cost = stats.ForClass(cost_class).cost;
      if (cost >= best_time) continue;  // Avoids reading the counters of other threads.
      const double time = cost * (stats.Load(method_class) + 1);
      if (time >= best_time) continue;
      best_time = time;
      rotation.last_pick = index;
    }
    return rotation.last_pick;
  }

 private:
  struct Rotation {
    size_t calls = 0;                         // Number of calls since the last probe.
    std::optional<MonotonicTime> probe_time;  // Unset before the first pick.
    size_t last_pick = 0;
    size_t last_probe = 0;
  };

  // Returns the next candidate after `previous` that is idle and costs more than the cheapest.
  static std::optional<size_t> FindProbe(absl::Span<const Backend* const> candidates,
                                         MethodClass method_class, size_t previous) {
    double min_cost = std::numeric_limits<double>::infinity();
    for (const Backend* backend : candidates)
      min_cost = std::min<double>(min_cost, backend->stats->ForClass(method_class).cost);
    for (size_t i = 1; i <= candidates.size(); ++i) {
      const size_t index = (previous + i) % candidates.size();
      BackendStats& stats = *candidates[index]->stats;
      if (stats.ForClass(method_class).cost > min_cost && stats.Load(method_class) == 0)
        return index;
    }
    return std::nullopt;
  }

  std::array<Rotation, kMethodClassCount> rotations_;
};

}  // namespace

std::unique_ptr<Policy> MakePerformancePolicy() {
  return std::make_unique<PerformancePolicy>();
}

}  // namespace synod::balancer
