#include "balancer/policies/route_table.h"

#include <algorithm>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"

namespace synod::balancer {

bool RouteTable::Add(absl::string_view service, absl::string_view method, RouteRule rule) {
  for (RouteRule::Target& target : rule.targets) target.stats = std::make_shared<RouteStats>();
  if (service.empty()) {
    if (default_rule_) return false;
    default_rule_ = rule;
  } else if (!named_rules_.emplace(absl::StrCat("/", service, "/", method), rule).second) {
    return false;
  }
  for (const RouteRule::Target& target : rule.targets) pools_.insert(target.pool);
  return true;
}

const RouteRule* RouteTable::FindNamed(absl::string_view path) const {
  if (named_rules_.empty()) return nullptr;
  auto found = named_rules_.find(path);
  if (found == named_rules_.end()) found = named_rules_.find(path.substr(0, path.rfind('/') + 1));
  return found == named_rules_.end() ? nullptr : &found->second;
}

std::set<std::string> RouteTable::PoolsOf(absl::string_view service) const {
  std::set<std::string> pools;
  const auto add = [&pools](const RouteRule& rule) {
    for (const RouteRule::Target& target : rule.targets) pools.insert(target.pool);
  };
  const std::string prefix = absl::StrCat("/", service, "/");
  for (const auto& [path, rule] : named_rules_) {
    if (absl::StartsWith(path, prefix)) add(rule);
  }
  if (default_rule_ && !named_rules_.contains(prefix)) add(*default_rule_);
  return pools;
}

std::vector<std::pair<const RouteRule*, const RouteRule*>> RouteTable::MatchRules(
    const RouteTable& next) const {
  std::vector<std::pair<const RouteRule*, const RouteRule*>> pairs;
  if (default_rule_ && next.default_rule_) pairs.emplace_back(default_rule(), next.default_rule());
  for (const auto& [path, rule] : next.named_rules_) {
    if (const RouteRule* own = FindNamed(path)) pairs.emplace_back(own, &rule);
  }
  return pairs;
}

std::vector<RouteResult> RouteTable::Results(MonotonicTime now) const {
  std::vector<RouteResult> results;
  const auto add = [&](const std::string& name, const RouteRule& rule) {
    for (const RouteRule::Target& target : rule.targets)
      results.push_back(target.stats->Read(name, target.pool, now));
  };
  for (const auto& [path, rule] : named_rules_)
    add(path.substr(1) + (path.ends_with('/') ? "*" : ""), rule);
  std::ranges::stable_sort(results, {}, &RouteResult::route);
  if (default_rule_) add("*", *default_rule_);
  results.push_back(unmatched_stats_->Read("(no route)", "", now));
  if (results.back().calls == 0) results.pop_back();
  return results;
}

}  // namespace synod::balancer
