#include <algorithm>

#include "balancer/policies/choose.h"
#include "balancer/policies/policies.h"

namespace synod::balancer {
namespace {

// Assumed latency of a backend that has calls in flight but no latency samples yet.
constexpr absl::Duration kUnmeasuredBackendLatency = absl::Seconds(60);

// Lower latencies are rounded up to this value, because the differences between them are noise.
constexpr absl::Duration kMinSignificantLatency = absl::Microseconds(10);

double Cost(const Backend& backend, const PickContext& context) {
  const MethodClassStats& stats = backend.stats->ForClass(context.method_class);
  const double in_flight = stats.in_flight.Sum();
  if (context.method_class == MethodClass::kStream) return in_flight;
  const auto estimate = stats.latency.Estimate(context.now);
  if (!estimate) {
    return in_flight == 0 ? 0 : absl::ToDoubleMicroseconds(kUnmeasuredBackendLatency) * in_flight;
  }
  const absl::Duration latency =
      std::max({*estimate, stats.MeanWait(context.now), kMinSignificantLatency});
  return absl::ToDoubleMicroseconds(latency) * (in_flight + 1);
}

class PerformancePolicy final : public Policy {
 public:
  size_t Pick(absl::Span<const Backend* const> candidates, const PickContext& context) override {
    return ChooseCheapest(candidates, *context.random,
                          [&context](const Backend& backend) { return Cost(backend, context); });
  }
};

}  // namespace

std::unique_ptr<Policy> MakePerformancePolicy() {
  return std::make_unique<PerformancePolicy>();
}

}  // namespace synod::balancer
