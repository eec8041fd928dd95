#include "balancer/policies/route_table.h"

#include <algorithm>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"

namespace synod::balancer {
namespace {

const RouteRule* FindMatch(const std::vector<RouteRule>& rules, const HeaderList& headers) {
  const auto has_header = [&](const auto& field) {
    return headers.Get(field.first) == field.second;
  };
  for (const RouteRule& rule : rules) {
    if (rule.headers.empty() || std::ranges::all_of(rule.headers, has_header)) return &rule;
  }
  return nullptr;
}

size_t PrecedenceOf(const RouteRule& rule) {
  return rule.headers.size() - rule.inherited_header_count;
}

HeaderList HeadersOf(const RouteRule& rule) {
  HeaderList headers;
  for (const auto& [name, value] : rule.headers) headers.Add(name, value);
  return headers;
}

// A value may be a secret, such as an API key, so rules with the same keys are only numbered.
std::string NameRule(const std::string& calls, const RouteRule& rule,
                     const std::vector<RouteRule>& siblings) {
  if (rule.headers.empty()) return calls;
  const auto append_key = [](std::string* out, const auto& field) { *out += field.first; };
  const std::string name =
      absl::StrCat(calls, " [", absl::StrJoin(rule.headers, ",", append_key), "]");
  const auto count = std::ranges::count_if(
      siblings, [&](const RouteRule& other) { return other.name.starts_with(name); });
  return count == 0 ? name : absl::StrCat(name, " #", count + 1);
}

}  // namespace

bool IsClusterApiPath(absl::string_view path) {
  // Clients of the JSON gateway send "//v3/kv/range" if their endpoint ends with a slash.
  while (absl::StartsWith(path, "//")) path.remove_prefix(1);
  static constexpr absl::string_view kPrefixes[] = {
      "/etcdserverpb.", "/v3",           "/synod.cluster.",  "/synod.sharding.",
      "/synod.store.",  "/grpc.health.", "/grpc.reflection."};
  return std::ranges::any_of(
      kPrefixes, [path](absl::string_view prefix) { return absl::StartsWith(path, prefix); });
}

void RouteTable::Add(absl::string_view service, absl::string_view method, RouteRule rule) {
  rule.is_catch_all = service.empty();
  std::vector<RouteRule>& rules =
      rule.is_catch_all ? catch_all_rules_ : named_rules_[absl::StrCat("/", service, "/", method)];
  const auto position = std::ranges::find_if(
      rules, [&](const RouteRule& other) { return PrecedenceOf(other) < PrecedenceOf(rule); });
  if (std::ranges::count(rules.begin(), position, rule.headers, &RouteRule::headers) > 0) return;
  rule.name =
      NameRule(rule.is_catch_all ? "*" : absl::StrCat(service, "/", method.empty() ? "*" : method),
               rule, rules);
  for (RouteRule::Target& target : rule.targets) {
    target.stats = std::make_shared<RouteStats>();
    pools_.insert(target.pool);
  }
  rules.insert(position, std::move(rule));
}

const RouteRule* RouteTable::FindNamed(absl::string_view path, const HeaderList& headers) const {
  if (named_rules_.empty()) return nullptr;
  const auto find = [&](absl::string_view key) -> const RouteRule* {
    const auto found = named_rules_.find(key);
    return found == named_rules_.end() ? nullptr : FindMatch(found->second, headers);
  };
  const RouteRule* const rule = find(path);
  return rule != nullptr ? rule : find(path.substr(0, path.rfind('/') + 1));
}

const RouteRule* RouteTable::FindCatchAll(const HeaderList& headers) const {
  return FindMatch(catch_all_rules_, headers);
}

std::set<std::string> RouteTable::PoolsOf(absl::string_view service) const {
  std::set<std::string> pools;
  const auto add = [&pools](const std::vector<RouteRule>& rules) {
    for (const RouteRule& rule : rules) {
      for (const RouteRule::Target& target : rule.targets) pools.insert(target.pool);
    }
  };
  const std::string prefix = absl::StrCat("/", service, "/");
  for (const auto& [path, rules] : named_rules_) {
    if (absl::StartsWith(path, prefix)) add(rules);
  }
  if (FindNamed(prefix) == nullptr) add(catch_all_rules_);
  return pools;
}

std::vector<std::pair<const RouteRule*, const RouteRule*>> RouteTable::MatchRules(
    const RouteTable& next) const {
  std::vector<std::pair<const RouteRule*, const RouteRule*>> pairs;
  // A new rule for some headers, such as a canary's, is not paired with the general rule.
  const auto add = [&pairs](const RouteRule* own, const RouteRule& rule) {
    if (own != nullptr && own->headers == rule.headers) pairs.emplace_back(own, &rule);
  };
  for (const RouteRule& rule : next.catch_all_rules_) add(FindCatchAll(HeadersOf(rule)), rule);
  for (const auto& [path, rules] : next.named_rules_) {
    for (const RouteRule& rule : rules) add(FindNamed(path, HeadersOf(rule)), rule);
  }
  return pairs;
}

std::vector<RouteResult> RouteTable::Results(MonotonicTime now) const {
  std::vector<RouteResult> results;
  const auto add = [&](const std::vector<RouteRule>& rules) {
    for (const RouteRule& rule : rules) {
      for (const RouteRule::Target& target : rule.targets) {
        results.push_back(target.stats->Read(rule.name, target.pool, now));
        results.back().has_headers = !rule.headers.empty();
      }
    }
  };
  for (const auto& [path, rules] : named_rules_) add(rules);
  std::ranges::stable_sort(results, {}, &RouteResult::route);
  add(catch_all_rules_);
  results.push_back(unmatched_stats_->Read("(no route)", "", now));
  if (results.back().calls == 0) results.pop_back();
  return results;
}

}  // namespace synod::balancer
