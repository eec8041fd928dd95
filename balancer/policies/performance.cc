// The `performance` policy rotates over the candidates that are not slow (see slow_threshold.h).
// Always picking the lowest latency would amplify noise and load equal backends unevenly.
//
// A backend's latency is its moving average for the method class, or the mean age of its calls that
// await a response, whichever is larger. The mean age reveals a hung backend even though none of
// its calls has completed. Slow backends receive a few calls as probes, so they return to the
// rotation after they recover.
//
// Streams have no meaningful latency. A stream goes to the candidate with the fewest open streams
// among those whose reads are not slow.
#include <algorithm>
#include <array>
#include <vector>

#include "balancer/policies/candidates.h"
#include "balancer/policies/policy.h"
#include "balancer/policies/slow_threshold.h"

namespace synod::balancer {
namespace {

// While some backends are slow, one of this many calls is a probe. Probes stay below 1% of the
// calls, so that they do not determine the 99th percentile of the latency.
constexpr int kCallsPerProbe = 200;

class PerformancePolicy final : public Policy {
 public:
  size_t Pick(absl::Span<const Backend* const> candidates, const PickContext& context) override {
    const Backend* backend = nullptr;
    if (context.method_class == MethodClass::kStream) {
      Partition(candidates, MethodClass::kRead, context.now);
      backend = fast_[ChooseCheapest(fast_, *context.random, OpenStreams)];
    } else {
      Partition(candidates, context.method_class, context.now);
      backend = !slow_.empty() && IsProbeDue(context.method_class)
                    ? slow_[context.random->Below(slow_.size())]
                    : fast_[rotation_->Pick(fast_, context)];
    }
    return static_cast<size_t>(std::ranges::find(candidates, backend) - candidates.begin());
  }

 private:
  static uint64_t OpenStreams(const Backend& backend) {
    return backend.stats->ForClass(MethodClass::kStream).in_flight.Sum();
  }

  // Divides `candidates` into slow_ and fast_. Afterward, fast_ is never empty.
  void Partition(absl::Span<const Backend* const> candidates, MethodClass method_class,
                 MonotonicTime now) {
    latencies_.clear();
    for (const Backend* backend : candidates) {
      const MethodClassStats& stats = backend->stats->ForClass(method_class);
      const absl::Duration average = stats.latency.Estimate(now).value_or(absl::ZeroDuration());
      latencies_.push_back(std::max(average, stats.MeanWait(now)));
    }
    reordered_latencies_ = latencies_;
    const absl::Duration threshold = SlowThreshold(absl::MakeSpan(reordered_latencies_));
    fast_.clear();
    slow_.clear();
    for (size_t i = 0; i < candidates.size(); ++i) {
      (latencies_[i] > threshold ? slow_ : fast_).push_back(candidates[i]);
    }
  }

  bool IsProbeDue(MethodClass method_class) {
    int& calls = calls_since_probe_[static_cast<size_t>(method_class)];
    calls = (calls + 1) % kCallsPerProbe;
    return calls == 0;
  }

  const std::unique_ptr<Policy> rotation_ = *MakePolicy("round_robin");
  std::array<int, kMethodClassCount> calls_since_probe_ = {};
  // Reused between picks to avoid allocations.
  std::vector<absl::Duration> latencies_;
  std::vector<absl::Duration> reordered_latencies_;
  std::vector<const Backend*> fast_;
  std::vector<const Backend*> slow_;
};

}  // namespace

std::unique_ptr<Policy> MakePerformancePolicy() {
  return std::make_unique<PerformancePolicy>();
}

}  // namespace synod::balancer
