#include "balancer/policies/policy.h"

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "balancer/policies/policies.h"

namespace synod::balancer {
namespace {

struct PolicyFactory {
  absl::string_view name;
  std::unique_ptr<Policy> (*make)();
};

constexpr PolicyFactory kPolicies[] = {
    {"round_robin", MakeRoundRobinPolicy},     {"random", MakeRandomPolicy},
    {"weighted", MakeWeightedPolicy},          {"performance", MakePerformancePolicy},
    {"least_request", MakeLeastRequestPolicy},
};

}  // namespace

absl::StatusOr<std::unique_ptr<Policy>> MakePolicy(absl::string_view name) {
  for (const PolicyFactory& entry : kPolicies) {
    if (entry.name == name) return entry.make();
  }
  return absl::InvalidArgumentError(absl::StrCat(
      "unknown policy '", name, "'; valid policies: ", absl::StrJoin(PolicyNames(), ", ")));
}

std::vector<std::string> PolicyNames() {
  std::vector<std::string> names;
  for (const PolicyFactory& entry : kPolicies) names.emplace_back(entry.name);
  return names;
}

}  // namespace synod::balancer
