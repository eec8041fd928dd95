#include "balancer/policies/split.h"

#include <xxhash.h>

#include <algorithm>
#include <cmath>
#include <limits>

namespace synod::balancer {
namespace {

// Weighted rendezvous hashing (Schindelhauer and Schomaker, 2005). Each pool's distance from the
// key is exponentially distributed with its weight as the rate, so a pool is the nearest one in
// proportion to its weight.
const RouteRule::Target& NearestTarget(const SplitTargets& targets, absl::string_view key) {
  const uint64_t key_hash = XXH64(key.data(), key.size(), /*seed=*/0);
  const auto distance = [key_hash](const RouteRule::Target* target) {
    constexpr int kBits = std::numeric_limits<double>::digits;
    const uint64_t hash = XXH64(target->pool.data(), target->pool.size(), key_hash);
    const double uniform = std::ldexp(static_cast<double>((hash >> (64 - kBits)) + 1), -kBits);
    return -std::log(uniform) / target->weight;
  };
  return *std::ranges::min(targets, {}, distance);
}

const RouteRule::Target& RandomTarget(const SplitTargets& targets, Random& random) {
  const RouteRule::Target* chosen = targets.front();
  uint64_t total_weight = 0;
  for (const RouteRule::Target* target : targets) {
    total_weight += target->weight;
    if (random.Below(total_weight) < target->weight) chosen = target;
  }
  return *chosen;
}

}  // namespace

const RouteRule::Target& ChooseTarget(const RouteRule& rule, const HeaderList& headers,
                                      RouterOfPool router_of, Random& random) {
  if (rule.targets.size() == 1) return rule.targets.front();
  return RandomTarget(FindEligibleTargets(rule, headers, router_of), random);
}

SplitTargets FindEligibleTargets(const RouteRule& rule, const HeaderList& headers,
                                 RouterOfPool router_of) {
  SplitTargets eligible;
  Router::Readiness best = Router::Readiness::kNone;
  absl::string_view key_name;
  for (const RouteRule::Target& target : rule.targets) {
    const Router& router = router_of(target.pool);
    // Balancers differ in which pools are ready, but must agree on the owner of a key.
    const Router::Readiness readiness =
        router.view().ownership ? Router::Readiness::kReady : router.readiness();
    if (readiness > best) eligible.clear();
    best = std::max(best, readiness);
    if (readiness == best) eligible.push_back(&target);

    // The pools can disagree on the key only after a policy has changed at run time. The order of
    // the targets must not decide then, because it changes with the weights.
    const std::string& name = router.view().hash_metadata_key;
    if (!name.empty() && (key_name.empty() || name < key_name) && !headers.Get(name).empty())
      key_name = name;
  }

  if (best == Router::Readiness::kNone) return {&rule.targets.front()};
  if (key_name.empty()) return eligible;
  return {&NearestTarget(eligible, headers.Get(key_name))};
}

}  // namespace synod::balancer
