#include "balancer/policies/route_table.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "balancer/policies/authority.h"
#include "common/base/status_macros.h"
#include "common/etcd/methods.h"

namespace synod::balancer {
namespace {

// Both rules must be elements of one vector.
bool TakesPrecedence(const RouteRule* a, const RouteRule* b) {
  const size_t a_count = CountHeaders(a->headers) - a->inherited_header_count;
  const size_t b_count = CountHeaders(b->headers) - b->inherited_header_count;
  return a_count != b_count ? a_count > b_count : a < b;
}

// A value may be a secret, such as an API key, so a name has only the keys.
std::string NameRule(const std::string& calls, const RouteHeaders& headers) {
  if (headers.empty()) return calls;
  std::vector<absl::string_view> keys;
  for (const std::string& key : std::views::keys(headers)) {
    if (key != kRoutePortKey) keys.push_back(key);
  }
  return absl::StrCat(calls, " [", absl::StrJoin(keys, ","), "]");
}

absl::string_view ServiceKeyOf(absl::string_view path) {
  return path.substr(0, path.rfind('/') + 1);
}

// `rules` is in order of precedence.
RouteLimits CombineLimits(absl::Span<const RouteRule* const> rules) {
  RouteLimits limits;
  for (const RouteRule* rule : std::views::reverse(rules)) {
    limits.max_request_bytes = rule->max_request_bytes.value_or(limits.max_request_bytes);
    limits.max_response_bytes = rule->max_response_bytes.value_or(limits.max_response_bytes);
  }

  for (const RouteRule* rule : rules) {
    // A route has one limiter, even if several of its rules match.
    if (rule->rate_limiter != nullptr &&
        !std::ranges::contains(limits.rate_limited_rules, rule->rate_limiter,
                               &RouteRule::rate_limiter)) {
      limits.rate_limited_rules.push_back(rule);
    }
    if (!rule->inherits_rate_limits) break;
  }
  return limits;
}

}  // namespace

const RouteRule* RouteLimits::ChargeRates(uint64_t client, MonotonicTime now) const {
  for (size_t i = 0; i < rate_limited_rules.size(); ++i) {
    if (rate_limited_rules[i]->rate_limiter->Admit(client, now)) continue;
    for (size_t j = 0; j < i; ++j) rate_limited_rules[j]->rate_limiter->Refund(client);
    return rate_limited_rules[i];
  }
  return nullptr;
}

bool IsClusterApiPath(absl::string_view path) {
  // Clients of the JSON gateway send "//v3/kv/range" if their endpoint ends with a slash.
  while (absl::StartsWith(path, "//")) path.remove_prefix(1);
  static constexpr absl::string_view kPrefixes[] = {
      "/etcdserverpb.", "/v3",           "/synod.cluster.",  "/synod.sharding.",
      "/synod.store.",  "/grpc.health.", "/grpc.reflection."};
  return std::ranges::any_of(
      kPrefixes, [path](absl::string_view prefix) { return absl::StartsWith(path, prefix); });
}

// Provides a call's values for the keys of RouteHeaders. Does no work until a rule needs one.
class RouteTable::CallHeaders {
 public:
  explicit CallHeaders(const HeaderList& headers) : headers_(headers) {}

  // Returns an empty string if the call has no such value.
  absl::string_view Get(const std::string& key) {
    if (key == kRouteHostKey) return authority().host;
    if (key == kRoutePortKey) return authority().port;
    const absl::string_view value = headers_.Get(key);
    if (!value.empty() || !etcd::IsGatewayPath(headers_.Get(":path"))) return value;
    return headers_.Get("grpc-metadata-" + key);  // The JSON gateway removes this prefix.
  }

 private:
  struct HostAndPort {
    std::string host;
    std::string port;
  };

  const HostAndPort& authority() {
    if (authority_) return *authority_;
    // A proxy that translates HTTP/1.1 may send only `host` (RFC 9113, section 8.3.1).
    const absl::string_view text = headers_.Get(":authority");
    std::optional<Authority> parsed = ParseAuthority(text.empty() ? headers_.Get("host") : text);
    if (!parsed) return authority_.emplace();
    const uint16_t default_port = headers_.Get(":scheme") == "https" ? 443 : 80;
    return authority_.emplace(std::move(parsed->host),
                              absl::StrCat(parsed->port.value_or(default_port)));
  }

  const HeaderList& headers_;
  std::optional<HostAndPort> authority_;
};

RouteRule* RouteTable::RuleList::Add(const std::string& calls, RouteRule rule) {
  if (!by_headers_.emplace(rule.headers, rules_.size()).second) return nullptr;
  rule.name = NameRule(calls, rule.headers);
  if (const size_t count = ++name_counts_[rule.name]; count > 1)
    absl::StrAppend(&rule.name, " #", count);

  // Using the rarest header keeps the lists short if many rules share one, such as a host.
  const auto list_size = [this](const RouteHeaders::value_type& header) -> size_t {
    const auto by_value = by_one_header_.find(header.first);
    if (by_value == by_one_header_.end()) return 0;
    const auto list = by_value->second.find(header.second);
    return list == by_value->second.end() ? 0 : list->second.size();
  };
  if (!rule.headers.empty()) {
    const auto& [key, value] = *std::ranges::min_element(rule.headers, {}, list_size);
    by_one_header_[key][value].push_back(rules_.size());
  }
  return &rules_.emplace_back(std::move(rule));
}

const RouteRule* RouteTable::RuleList::FindExactly(const RouteHeaders& headers) const {
  const auto found = by_headers_.find(headers);
  return found == by_headers_.end() ? nullptr : &rules_[found->second];
}

void RouteTable::RuleList::AppendMatches(CallHeaders& headers, Matches& matches) const {
  const size_t start = matches.size();
  const auto has_header = [&](const auto& header) {
    return headers.Get(header.first) == header.second;
  };
  for (const auto& [key, by_value] : by_one_header_) {
    const absl::string_view value = headers.Get(key);
    const auto list = value.empty() ? by_value.end() : by_value.find(value);
    if (list == by_value.end()) continue;
    for (const size_t index : list->second) {
      if (std::ranges::all_of(rules_[index].headers, has_header)) matches.push_back(&rules_[index]);
    }
  }
  // An empty map sorts before all others.
  if (!by_headers_.empty() && by_headers_.begin()->first.empty())
    matches.push_back(&rules_[by_headers_.begin()->second]);
  std::sort(matches.begin() + start, matches.end(), TakesPrecedence);
}

void RouteTable::Add(absl::string_view service, absl::string_view method, RouteRule rule) {
  rule.is_catch_all = service.empty();
  RouteRule* const added =
      service.empty()
          ? catch_all_rules_.Add("*", std::move(rule))
          : named_rules_[absl::StrCat("/", service, "/", method)].Add(
                absl::StrCat(service, "/", method.empty() ? "*" : method), std::move(rule));
  if (added == nullptr) return;

  has_limits_ |=
      added->rate_limiter != nullptr || added->max_request_bytes || added->max_response_bytes;
  for (RouteRule::Target& target : added->targets) {
    target.stats = std::make_shared<RouteStats>();
    pools_.insert(target.pool);
    pools_by_service_[service].insert(target.pool);
  }
}

void RouteTable::ReserveClusterApi(RouteTable table) {
  pools_.insert_range(table.pools_);
  cluster_api_ = std::make_shared<RouteTable>(std::move(table));
}

void RouteTable::CopyClusterAccess(const RouteTable& other) {
  access_ = other.cluster_api_ != nullptr ? other.cluster_api_->access_ : other.access_;
}

bool RouteTable::needs_certificates() const {
  return access_.needs_certificates() ||
         (cluster_api_ != nullptr && cluster_api_->needs_certificates());
}

absl::Status RouteTable::CheckAccess(absl::string_view path,
                                     std::span<const std::string> names) const {
  if (cluster_api_ != nullptr) RETURN_IF_ERROR(cluster_api_->CheckAccess(path, names));
  // Reflection also reaches the backends of the other routes.
  if (IsReserved(path) && !absl::StartsWith(path, "/grpc.reflection.")) return absl::OkStatus();
  return access_.Check(path, names);
}

std::optional<std::string> RouteTable::FindClusterService() const {
  for (const std::string& service : std::views::keys(pools_by_service_)) {
    if (IsClusterApiPath(absl::StrCat("/", service, "/"))) return service;
  }
  return std::nullopt;
}

const RouteTable::RuleList* RouteTable::FindList(absl::string_view key) const {
  if (named_rules_.empty()) return nullptr;
  const auto found = named_rules_.find(key);
  return found == named_rules_.end() ? nullptr : &found->second;
}

const RouteRule* RouteTable::FindExactly(absl::string_view key, const RouteHeaders& headers) const {
  const RuleList* const list = FindList(key);
  return list == nullptr ? nullptr : list->FindExactly(headers);
}

RouteMatch RouteTable::Find(absl::string_view path, const HeaderList& headers) const {
  if (IsReserved(path)) return cluster_api_->Find(path, headers);
  CallHeaders call_headers(headers);
  Matches matches;
  // After the first match, the remaining rules matter only for their limits.
  const auto needs_more = [&] { return matches.empty() || has_limits_; };
  if (const RuleList* list = FindList(path)) list->AppendMatches(call_headers, matches);
  if (const RuleList* list = needs_more() ? FindList(ServiceKeyOf(path)) : nullptr)
    list->AppendMatches(call_headers, matches);
  if (needs_more()) catch_all_rules_.AppendMatches(call_headers, matches);

  if (matches.empty()) return {};
  return {matches.front(), has_limits_ ? CombineLimits(matches) : RouteLimits()};
}

const RouteRule* RouteTable::FindNamed(absl::string_view path, const HeaderList& headers) const {
  const RouteRule* const rule = Find(path, headers).rule;
  return rule != nullptr && !rule->is_catch_all ? rule : nullptr;
}

std::set<std::string> RouteTable::PoolsOf(absl::string_view service) const {
  if (IsReserved(absl::StrCat("/", service, "/"))) return cluster_api_->PoolsOf(service);
  std::set<std::string> pools;
  const auto add = [&](absl::string_view name) {
    if (const auto found = pools_by_service_.find(name); found != pools_by_service_.end())
      pools.insert(found->second.begin(), found->second.end());
  };
  add(service);
  if (FindExactly(absl::StrCat("/", service, "/"), {}) == nullptr) add("");
  return pools;
}

bool RouteTable::IsPoolOf(absl::string_view service, const std::string& pool) const {
  if (IsReserved(absl::StrCat("/", service, "/"))) return cluster_api_->IsPoolOf(service, pool);
  const auto has_pool = [&](absl::string_view name) {
    const auto found = pools_by_service_.find(name);
    return found != pools_by_service_.end() && found->second.contains(pool);
  };
  return has_pool(service) ||
         (FindExactly(absl::StrCat("/", service, "/"), {}) == nullptr && has_pool(""));
}

std::vector<std::pair<const RouteRule*, const RouteRule*>> RouteTable::MatchRules(
    const RouteTable& next) const {
  // A new rule for some headers, such as a canary's, is not paired with the general rule.
  std::vector<std::pair<const RouteRule*, const RouteRule*>> pairs;
  if (cluster_api_ != nullptr && next.cluster_api_ != nullptr)
    pairs = cluster_api_->MatchRules(*next.cluster_api_);
  for (const RouteRule& rule : next.catch_all_rules_.rules()) {
    if (const RouteRule* own = catch_all_rules_.FindExactly(rule.headers))
      pairs.emplace_back(own, &rule);
  }
  for (const auto& [path, list] : next.named_rules_) {
    for (const RouteRule& rule : list.rules()) {
      const RouteRule* own = FindExactly(path, rule.headers);
      if (own == nullptr) own = FindExactly(ServiceKeyOf(path), rule.headers);
      if (own != nullptr) pairs.emplace_back(own, &rule);
    }
  }
  return pairs;
}

void RouteTable::CarryRatesOverTo(const RouteTable& next) const {
  std::set<std::pair<RateLimiter*, RateLimiter*>> limiters;  // Many rules may share a limiter.
  for (const auto& [before, after] : MatchRules(next)) {
    if (before->rate_limiter != nullptr && after->rate_limiter != nullptr)
      limiters.emplace(before->rate_limiter.get(), after->rate_limiter.get());
  }
  for (const auto& [before, after] : limiters) after->Continue(*before);
}

std::vector<RouteResult> RouteTable::Results(MonotonicTime now) const {
  std::vector<RouteResult> results;
  const auto add = [&](const RouteRule& rule) {
    uint64_t total_weight = 0;
    for (const RouteRule::Target& target : rule.targets) total_weight += target.weight;
    for (const RouteRule::Target& target : rule.targets) {
      results.push_back(target.stats->Read(rule.name, target.pool, now));
      results.back().has_headers = !rule.headers.empty();
      results.back().weight = target.weight;
      results.back().total_weight = total_weight;
    }
  };
  std::vector<const RouteRule*> rules;
  for (const RuleList& list : std::views::values(named_rules_)) {
    for (const RouteRule& rule : list.rules()) rules.push_back(&rule);
  }
  std::ranges::sort(rules, {}, &RouteRule::name);
  const size_t named_count = rules.size();
  for (const RouteRule& rule : catch_all_rules_.rules()) rules.push_back(&rule);
  std::sort(rules.begin() + static_cast<ptrdiff_t>(named_count), rules.end(), TakesPrecedence);

  for (const RouteRule* rule : rules) add(*rule);
  if (cluster_api_ != nullptr) results.append_range(cluster_api_->Results(now));
  results.push_back(unmatched_stats_->Read("(no route)", "", now));
  if (results.back().calls == 0) results.pop_back();
  return results;
}

}  // namespace synod::balancer
