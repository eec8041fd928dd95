#include "balancer/policies/policy.h"

#include <array>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "balancer/policies/candidates.h"

// The name and the factory function of each policy. The function is defined in the policy's own
// source file.
#define SYNOD_FOR_EACH_POLICY(X)             \
  X("round_robin", MakeRoundRobinPolicy)     \
  X("random", MakeRandomPolicy)              \
  X("weighted", MakeWeightedPolicy)          \
  X("performance", MakePerformancePolicy)    \
  X("least_request", MakeLeastRequestPolicy) \
  X("ring_hash", MakeRingHashPolicy)

namespace synod::balancer {

#define SYNOD_DECLARE_FACTORY(name, make) std::unique_ptr<Policy> make();
SYNOD_FOR_EACH_POLICY(SYNOD_DECLARE_FACTORY)
#undef SYNOD_DECLARE_FACTORY

namespace {

struct PolicyFactory {
  absl::string_view name;
  std::unique_ptr<Policy> (*make)();
};

#define SYNOD_LIST_FACTORY(name, make) {name, make},
constexpr PolicyFactory kPolicies[] = {SYNOD_FOR_EACH_POLICY(SYNOD_LIST_FACTORY)};
#undef SYNOD_LIST_FACTORY

}  // namespace

const Backend* Policy::Draw(const CandidateIndex& candidates, const PickContext& context) {
  std::array<const Backend*, kFullScanLimit> sample;
  for (const Backend*& backend : sample)
    backend = candidates.backends()[context.random->Below(candidates.backends().size())];
  return sample[Pick(sample, context)];
}

absl::StatusOr<std::unique_ptr<Policy>> MakePolicy(absl::string_view name) {
  for (const PolicyFactory& entry : kPolicies) {
    if (entry.name == name) return entry.make();
  }
  return absl::InvalidArgumentError(absl::StrCat(
      "unknown policy '", name, "'; valid policies: ", absl::StrJoin(PolicyNames(), ", ")));
}

PolicyNeeds NeedsOfPolicy(absl::string_view name) {
  const auto policy = MakePolicy(name);
  return policy.ok() ? (*policy)->needs() : PolicyNeeds();
}

std::vector<std::string> PolicyNames() {
  std::vector<std::string> names;
  for (const PolicyFactory& entry : kPolicies) names.emplace_back(entry.name);
  return names;
}

}  // namespace synod::balancer
