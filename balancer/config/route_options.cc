#include "balancer/config/route_options.h"

#include <algorithm>
#include <cmath>
#include <deque>
#include <initializer_list>
#include <nlohmann/json.hpp>
#include <ranges>
#include <tuple>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_join.h"
#include "balancer/policies/authority.h"
#include "balancer/policies/policy.h"
#include "balancer/proxy/client_state.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/config_file.h"

namespace synod::balancer {
namespace {

constexpr int64_t kMaxRouteAttempts = 5;  // gRFC A6 treats a larger value as this one.
constexpr int64_t kMaxSplitWeight = 1'000'000;
constexpr int64_t kMaxRouteRate = 1'000'000'000;
// Limit on the combinations of a name, headers and a pool. Each has its own counters and metrics.
constexpr size_t kMaxRouteTargets = 10'000;
constexpr size_t kMaxPoolsInError = 20;
constexpr char kListedTwice[] = "is listed twice; the case of a key does not matter";

// A JSON value and its location, for error messages. A scalar may be a string, as it is in YAML.
class Field {
 public:
  Field(const nlohmann::json* value, std::string path) : value_(value), path_(std::move(path)) {}

  bool exists() const { return value_ != nullptr; }
  const nlohmann::json& json() const { return *value_; }

  // Returns a field of a message. As in grpc-go, the case of its name does not matter, and null
  // means that it is not set.
  Field operator[](absl::string_view key) const {
    if (exists() && value_->is_object()) {
      for (const auto& [name, value] : value_->items()) {
        if (absl::EqualsIgnoreCase(name, key) && !value.is_null()) return Element(name);
      }
    }
    return {nullptr, absl::StrCat(path_, ".", key)};
  }
  // Returns the value of a key that the map has.
  Field Element(const std::string& key) const {
    return {&value_->at(key), absl::StrCat(path_, ".", EscapeForDisplay(key))};
  }
  // Returns true if the message has the field, even if it is null.
  bool Mentions(absl::string_view key) const {
    for (const auto& item : value_->items()) {
      if (absl::EqualsIgnoreCase(item.key(), key)) return true;
    }
    return false;
  }

  absl::Status Error(absl::string_view problem) const {
    return absl::InvalidArgumentError(absl::StrCat(path_, ": ", problem));
  }
  absl::Status Expected(absl::string_view what) const {
    return Error(exists() ? absl::StrCat("must be ", what, ", not ", value_->dump())
                          : absl::StrCat("is missing; it must be ", what));
  }

  absl::Status CheckMap(std::initializer_list<absl::string_view> allowed_keys) const {
    const auto allowed = [&] { return absl::StrJoin(allowed_keys, ", "); };
    if (!value_->is_object()) return Expected("a map with the keys " + allowed());
    std::set<absl::string_view> seen;
    for (const auto& item : value_->items()) {
      const auto key = std::ranges::find_if(allowed_keys, [&](absl::string_view other) {
        return absl::EqualsIgnoreCase(item.key(), other);
      });
      if (key == allowed_keys.end())
        return Element(item.key()).Error("unknown key; allowed: " + allowed());
      if (!seen.insert(*key).second) return Element(item.key()).Error(kListedTwice);
    }
    return absl::OkStatus();
  }

  // These two methods return an empty result if the value is missing.
  absl::StatusOr<std::vector<Field>> List() const {
    if (exists() && !value_->is_array()) return Expected("a list");
    std::vector<Field> elements;
    for (size_t i = 0; exists() && i < value_->size(); ++i)
      elements.emplace_back(&value_->at(i), absl::StrCat(path_, "[", i, "]"));
    return elements;
  }
  std::string Text() const {
    if (!exists() || value_->is_null()) return "";
    return value_->is_string() ? value_->get<std::string>() : value_->dump();
  }

  // Returns nullopt if the value is missing.
  absl::StatusOr<std::optional<bool>> Bool() const {
    if (!exists()) return std::nullopt;
    if (const absl::StatusOr<bool> value = ParseBool(Text()); value.ok()) return *value;
    return Expected("true or false");
  }

  absl::StatusOr<int64_t> Integer(int64_t min, int64_t max) const {
    if (const auto number = ParseInteger(Text(), min, max); number.ok()) return *number;
    return Expected(absl::StrCat("an integer from ", min, " to ", max));
  }

  absl::StatusOr<absl::Duration> Duration(absl::Duration min = absl::Nanoseconds(1)) const {
    if (const auto duration = ParseDuration(Text()); duration.ok() && *duration >= min)
      return *duration;
    return Expected("a positive duration such as \"0.5s\"");
  }

 private:
  const nlohmann::json* value_;  // Null if the key is missing.
  std::string path_;
};

// Parses the keys that both kinds of policy have.
absl::StatusOr<RepeatPolicy> ParseAttemptsAndCodes(const Field& field,
                                                   const std::string& codes_key) {
  ASSIGN_OR_RETURN(const int64_t attempts, field["maxAttempts"].Integer(2, INT64_MAX));
  RepeatPolicy policy{.max_attempts = static_cast<size_t>(std::min(attempts, kMaxRouteAttempts))};
  ASSIGN_OR_RETURN(const std::vector<Field> codes, field[codes_key].List());
  for (const Field& element : codes) {
    const std::string text = absl::AsciiStrToUpper(element.Text());
    size_t code = 0;
    while (code < kStatusCodeCount && text != absl::StrCat(code) &&
           text != absl::StatusCodeToString(static_cast<absl::StatusCode>(code))) {
      ++code;
    }
    // grpc-go accepts OK, but never repeats a call that has succeeded.
    if (code == kStatusCodeCount || (code == 0 && codes.size() == 1))
      return element.Expected("a gRPC error code such as \"UNAVAILABLE\"");
    if (code != 0) policy.codes.set(code);
  }
  return policy;
}

absl::StatusOr<RepeatPolicy> ParseRetryPolicy(const Field& field) {
  RETURN_IF_ERROR(field.CheckMap({"maxAttempts", "initialBackoff", "maxBackoff",
                                  "backoffMultiplier", "retryableStatusCodes"}));
  ASSIGN_OR_RETURN(RepeatPolicy policy, ParseAttemptsAndCodes(field, "retryableStatusCodes"));
  if (policy.codes.none())
    return field["retryableStatusCodes"].Expected("a list such as [\"UNAVAILABLE\"]");
  ASSIGN_OR_RETURN(policy.initial_backoff, field["initialBackoff"].Duration());
  ASSIGN_OR_RETURN(policy.max_backoff, field["maxBackoff"].Duration());
  const Field multiplier = field["backoffMultiplier"];
  if (!absl::SimpleAtod(multiplier.Text(), &policy.backoff_multiplier) ||
      !std::isfinite(policy.backoff_multiplier) || policy.backoff_multiplier <= 0) {
    return multiplier.Expected("a positive number");
  }
  return policy;
}

absl::StatusOr<RepeatPolicy> ParseHedgingPolicy(const Field& field) {
  RETURN_IF_ERROR(field.CheckMap({"maxAttempts", "hedgingDelay", "nonFatalStatusCodes"}));
  ASSIGN_OR_RETURN(RepeatPolicy policy, ParseAttemptsAndCodes(field, "nonFatalStatusCodes"));
  policy.hedging_delay = absl::ZeroDuration();
  if (field["hedgingDelay"].exists()) {
    ASSIGN_OR_RETURN(policy.hedging_delay, field["hedgingDelay"].Duration(absl::ZeroDuration()));
  }
  return policy;
}

absl::StatusOr<absl::Duration> ParseRouteTimeout(const Field& field) {
  // In grpc-go, a negative timeout means none.
  const std::string text = field.Text();
  const bool is_negative =
      text.starts_with('-') &&
      ParseDuration(text.substr(1)).value_or(absl::ZeroDuration()) > absl::ZeroDuration();
  return !field.exists() || is_negative ? absl::InfiniteDuration() : field.Duration();
}

absl::Status AddHostHeader(const Field& field, RouteHeaders& headers) {
  const std::optional<Authority> authority = ParseAuthority(field.Text());
  if (!authority) return field.Expected("HOST or HOST:PORT, without a scheme or wildcards");
  if (!headers.emplace(kRouteHostKey, authority->host).second)
    return field.Error("is listed twice; host is another name for :authority");
  if (authority->port) headers[kRoutePortKey] = absl::StrCat(*authority->port);
  return absl::OkStatus();
}

absl::StatusOr<RouteHeaders> ParseHeaders(const Field& field) {
  RouteHeaders headers;
  if (!field.exists()) return headers;
  if (!field.json().is_object() || field.json().empty())
    return field.Expected("a map from metadata keys to values");
  for (const auto& [key, json] : field.json().items()) {
    const Field header = field.Element(key);
    const std::string name = absl::AsciiStrToLower(key);
    const std::string value = header.Text();
    if (name != ":authority" && (name.empty() || !IsRouteName(name)))
      return header.Error("a key is :authority, or consists of letters, digits and \"-_.\"");
    if (DescribesCaller(name))
      return header.Error("cannot select a route, because any client could claim that identity");
    if (!json.is_primitive() || value.empty() || value != absl::StripAsciiWhitespace(value) ||
        !std::ranges::all_of(value, absl::ascii_isprint))
      return header.Expected("one value in printable ASCII, without surrounding spaces");

    if (name == ":authority" || name == "host") {
      RETURN_IF_ERROR(AddHostHeader(header, headers));
    } else if (!headers.emplace(name, value).second) {
      return header.Error(kListedTwice);
    }
  }
  return headers;
}

// Requires `rule.headers` to be set.
absl::Status ParseRateLimit(const Field& field, RouteRule& rule) {
  if (!field.exists()) return absl::OkStatus();
  RETURN_IF_ERROR(field.CheckMap({"callsPerSecond", "burst", "inherit"}));
  ASSIGN_OR_RETURN(const std::optional<bool> inherits, field["inherit"].Bool());
  rule.inherits_rate_limits = inherits.value_or(true);
  if (!rule.inherits_rate_limits && !rule.headers.empty()) {
    return field["inherit"].Error(
        "cannot be false on a route with headers, because any client could send them");
  }
  if (!rule.inherits_rate_limits && field.json().size() == 1) return absl::OkStatus();

  double rate = 0;
  if (!absl::SimpleAtod(field["callsPerSecond"].Text(), &rate) ||
      !(rate >= 0.001 && rate <= kMaxRouteRate))
    return field["callsPerSecond"].Expected(absl::StrCat("a number from 0.001 to ", kMaxRouteRate));
  auto burst = static_cast<int64_t>(std::ceil(rate));
  if (field["burst"].exists()) {
    ASSIGN_OR_RETURN(burst, field["burst"].Integer(1, kMaxRouteRate));
  }
  rule.rate_limiter = std::make_shared<RateLimiter>(rate, burst);
  return absl::OkStatus();
}

absl::StatusOr<std::vector<std::string>> ParseCallers(const Field& field) {
  ASSIGN_OR_RETURN(const std::vector<Field> elements, field.List());
  std::vector<std::string> callers;
  for (const Field& element : elements) {
    const std::string& name = callers.emplace_back(element.Text());
    if (!element.json().is_primitive() || name.empty() || name.find('*') < name.size() - 1)
      return element.Expected("a name in a certificate, in which * may only be the last character");
  }
  return callers;
}

// Returns null if the route has no such key.
absl::StatusOr<std::shared_ptr<const AllowList>> ParseAllowList(const Field& route) {
  const Field field = route["allow"];
  if (!field.exists()) return nullptr;
  if (route["headers"].exists()) {
    return field.Error(
        "cannot be on a route with headers, because any client could omit them; add a route "
        "without headers");
  }

  auto list = std::make_shared<AllowList>();
  if (!field.json().is_object()) {
    ASSIGN_OR_RETURN(list->callers, ParseCallers(field));
    return list;
  }
  RETURN_IF_ERROR(field.CheckMap({"callers", "inherit"}));
  ASSIGN_OR_RETURN(const std::optional<bool> inherits, field["inherit"].Bool());
  list->inherits = inherits.value_or(true);
  // A key without a value must not admit everyone.
  if (!list->inherits && !field.Mentions("callers")) return list;
  if (!field["callers"].exists()) return field["callers"].Expected("a list of names");
  ASSIGN_OR_RETURN(list->callers, ParseCallers(field["callers"]));
  return list;
}

// Returns the list of routes, which may be the methodConfig of a whole service config.
absl::StatusOr<std::vector<Field>> ListRoutes(const Field& field,
                                              std::vector<std::string>& warnings) {
  if (!field.json().is_object()) return field.List();
  if (!field["methodConfig"].exists())
    return field.Expected("a list, or a service config with a methodConfig");
  RETURN_IF_ERROR(field.CheckMap({"methodConfig", "loadBalancingConfig", "loadBalancingPolicy",
                                  "retryThrottling", "healthCheckConfig"}));
  for (const auto& [key, replacement] :
       {std::pair("loadBalancingConfig", "a pool's policy"),
        std::pair("loadBalancingPolicy", "a pool's policy"),
        std::pair("retryThrottling", "--retry-budget"),
        std::pair("healthCheckConfig", "a pool's health-check-service")}) {
    if (!field[key].exists()) continue;
    warnings.emplace_back(
        field[key].Error(absl::StrCat("applies only to clients; use ", replacement)).message());
  }
  return field["methodConfig"].List();
}

class RouteParser {
 public:
  RouteParser(const std::vector<PoolOptions>& pools, std::vector<std::string>* warnings)
      : warnings_(*warnings) {
    for (const PoolOptions& pool : pools) {
      pools_[pool.control.pool] = &pool.control;
      if (!pool.control.generic) clusters_.insert(pool.control.pool);
    }
  }

  absl::StatusOr<RouteTable> Parse(const Field& field) {
    ASSIGN_OR_RETURN(const std::vector<Field> routes, ListRoutes(field, warnings_));
    for (const Field& route : routes) {
      ASSIGN_OR_RETURN(const RouteRule rule, ParseRule(route));
      ASSIGN_OR_RETURN(std::vector<Field> names, route["name"].List());
      if (!route.Mentions("name")) names.push_back(route["name"]);
      // grpc-go accepts such an entry too.
      if (names.empty()) Warn(route["name"], "is empty, so the route matches no calls");
      ASSIGN_OR_RETURN(const std::shared_ptr<const AllowList> allowed, ParseAllowList(route));
      for (const Field& name : names) {
        RETURN_IF_ERROR(AddEntry(route, name, rule));
        if (allowed != nullptr)
          table_.Restrict(entries_.back().service, entries_.back().method, allowed);
      }
    }

    for (const Entry* entry : RankEntries()) {
      RETURN_IF_ERROR(entry->rule.targets.empty() ? AddInheritingRules(*entry)
                                                  : AddRule(*entry, entry->rule));
      WarnIfBypassing(*entry);
      WarnIfRateIsCapped(*entry);
    }
    WarnIfHostsAreOverridden();
    if (pools_.contains(kDefaultPool) || entries_.empty()) {
      if (ImplicitPool().empty()) return field.Error("is required if there are several pools");
      table_.Add("", "", {.targets = {{ImplicitPool()}}});
    }
    return std::move(table_);
  }

 private:
  // One name of a route. The rule has no targets if the route names no pool.
  struct Entry {
    Field route;
    std::string service;
    std::string method;
    RouteRule rule;
    size_t position = 0;  // In the file.
    size_t rank = 0;      // Among entries with the same name, the lower rank takes precedence.
  };

  // The entries that have the same name.
  struct Siblings {
    std::map<RouteHeaders, const Entry*> by_headers;
    // Those that name a pool, by the key and the value of their last header. Both are empty for an
    // entry without headers.
    std::map<std::string, std::map<std::string, std::vector<const Entry*>>> with_pool;
    std::set<std::string> pools;  // Those that routes with a narrower name may inherit.
    bool diverts_calls = false;   // An entry sends only some of the calls to one of `pools`.
  };

  void Warn(const Field& field, absl::string_view problem) {
    warnings_.emplace_back(field.Error(problem).message());
  }

  // Returns the entries with the most headers first, and otherwise in the order of the file. An
  // entry for HOST:PORT moves before the same entry for HOST, which would take all of its calls.
  std::vector<Entry*> RankEntries() {
    std::map<std::tuple<ptrdiff_t, size_t, bool, size_t>, Entry*> sorted;
    for (Entry& entry : entries_) {
      const auto& by_headers = entries_by_name_[{entry.service, entry.method}].by_headers;
      RouteHeaders any_port = entry.rule.headers;
      const bool has_port = any_port.erase(kRoutePortKey) > 0;
      const auto twin = by_headers.find(any_port);
      const size_t position = twin == by_headers.end()
                                  ? entry.position
                                  : std::min(entry.position, twin->second->position);
      sorted[{-std::ssize(any_port), position, !has_port, entry.position}] = &entry;
    }

    std::vector<Entry*> ranked;
    for (Entry* const entry : std::views::values(sorted)) {
      entry->rank = ranked.size();
      ranked.push_back(entry);
    }
    return ranked;
  }

  // Returns the pool of a route that names none and inherits none, or an empty string.
  std::string ImplicitPool() const {
    if (pools_.contains(kDefaultPool)) return kDefaultPool;
    return pools_.size() == 1 ? pools_.begin()->first : "";
  }

  bool MayInheritFrom(const Entry& entry, const Entry& other) const {
    const auto conflicts = [&entry](const auto& header) {
      const auto own = entry.rule.headers.find(header.first);
      return own != entry.rule.headers.end() && own->second != header.second;
    };
    if (std::ranges::any_of(other.rule.headers, conflicts)) return false;
    if (other.service == entry.service && other.method == entry.method)
      return other.rank > entry.rank;
    if (!other.service.empty()) return true;
    // A route without a name must never get the credentials in the calls to a cluster.
    if (!clusters_.empty() && IsClusterApiPath("/" + entry.service + "/")) return false;
    return ImplicitPool().empty() || DivertsCalls(other);
  }

  static bool DivertsCalls(const Entry& entry) {
    return !entry.rule.headers.empty() || entry.route["split"].exists();
  }

  // Returns the entries with the name of `entry` and with each wider name, the narrowest first.
  std::vector<const Siblings*> FindScopes(const Entry& entry) const {
    std::vector<const Siblings*> scopes;
    const std::set<std::pair<std::string, std::string>, std::greater<>> names = {
        {entry.service, entry.method}, {entry.service, ""}, {"", ""}};
    for (const auto& name : names) {
      if (const auto found = entries_by_name_.find(name); found != entries_by_name_.end())
        scopes.push_back(&found->second);
    }
    return scopes;
  }

  // Returns the other entries that name a pool for the calls of `entry`, in order of precedence.
  std::vector<const Entry*> FindEnclosing(const Entry& entry) const {
    std::vector<const Entry*> enclosing;
    const auto add = [&](const std::vector<const Entry*>& others) {
      std::ranges::copy_if(others, std::back_inserter(enclosing),
                           [&](const Entry* other) { return MayInheritFrom(entry, *other); });
    };
    for (const Siblings* scope : FindScopes(entry)) {
      const auto first = std::ssize(enclosing);
      for (const auto& [key, by_value] : scope->with_pool) {
        // One tenant's route need not look at the routes of all other tenants.
        if (const auto own = entry.rule.headers.find(key); own == entry.rule.headers.end()) {
          std::ranges::for_each(std::views::values(by_value), add);
        } else if (const auto same = by_value.find(own->second); same != by_value.end()) {
          add(same->second);
        }
      }
      std::ranges::sort(enclosing.begin() + first, enclosing.end(), {}, &Entry::rank);
    }
    return enclosing;
  }

  // A route that only sets a timeout, for example, must not take its calls out of a canary. It gets
  // one rule for each choice of pools that its calls would have without it.
  absl::Status AddInheritingRules(const Entry& entry) {
    for (const Entry* const other : FindEnclosing(entry)) {
      RouteRule rule = entry.rule;
      rule.targets = other->rule.targets;
      rule.headers.insert(other->rule.headers.begin(), other->rule.headers.end());
      rule.inherited_header_count = CountHeaders(rule.headers) - CountHeaders(entry.rule.headers);
      RETURN_IF_ERROR(AddRule(entry, rule));
      if (rule.headers == entry.rule.headers) return absl::OkStatus();
    }
    RouteRule rule = entry.rule;
    rule.targets = {{ImplicitPool()}};
    RETURN_IF_ERROR(CheckPool(entry.route["pool"], ImplicitPool()));
    return AddRule(entry, rule);
  }

  void WarnIfBypassing(const Entry& entry) {
    if (entry.service.empty() || !entry.route["pool"].exists() || DivertsCalls(entry)) return;
    // A route to an unrelated pool is meant to be an exception.
    bool shares_pool = false;
    bool is_diverted = false;
    for (const Siblings* scope : FindScopes(entry) | std::views::drop(1)) {
      const Entry& other = *scope->by_headers.begin()->second;
      if (other.service.empty() && !clusters_.empty() &&
          IsClusterApiPath("/" + entry.service + "/"))
        continue;
      shares_pool |= scope->pools.contains(entry.rule.targets.front().pool);
      is_diverted |= scope->diverts_calls;
    }
    if (!shares_pool || !is_diverted) return;
    Warn(entry.route["pool"],
         absl::StrCat("keeps ", entry.method.empty() ? entry.service : entry.method,
                      " out of the split or the header routes that would apply; remove the key to "
                      "follow them"));
  }

  void WarnIfRateIsCapped(const Entry& entry) {
    const RateLimiter* const limiter = entry.rule.rate_limiter.get();
    if (limiter == nullptr) return;
    for (const Siblings* scope : FindScopes(entry)) {
      const auto general = scope->by_headers.find({});
      if (general == scope->by_headers.end()) continue;
      const RouteRule& other = general->second->rule;
      if (other.rate_limiter != nullptr &&
          other.rate_limiter->calls_per_second() < limiter->calls_per_second()) {
        return Warn(entry.route["rateLimit"],
                    absl::StrCat("cannot be reached, because the limit of ",
                                 other.rate_limiter->calls_per_second(),
                                 " calls per second on a less specific route applies too; raise "
                                 "that limit",
                                 entry.rule.headers.empty() ? ", or add inherit: false" : ""));
      }
      if (!other.inherits_rate_limits) return;
    }
  }

  absl::Status AddRule(const Entry& entry, const RouteRule& rule) {
    if (clusters_.contains(rule.targets.front().pool)) {
      for (const auto& [key, reason] :
           {std::pair("retryPolicy", "calls are always retried safely"),
            std::pair("hedgingPolicy", "calls are always retried safely"),
            std::pair("longPoll", "nodes have the limits"),
            std::pair("maxRequestMessageBytes", "nodes have the limits"),
            std::pair("maxResponseMessageBytes", "nodes have the limits")}) {
        if (entry.route[key].exists())
          return entry.route[key].Error(
              absl::StrCat("does not apply to a Synod cluster, whose ", reason));
      }
    }
    if (entry.route["hedgingPolicy"].exists() &&
        pools_.at(rule.targets.front().pool)->registry_mode() != RegistryMode::kPool)
      return entry.route["hedgingPolicy"].Error(
          "does not apply to an exclusive or elected pool, in which only one replica may get a "
          "call");
    if ((target_count_ += rule.targets.size()) > kMaxRouteTargets) return TooLarge(entry.route);
    table_.Add(entry.service, entry.method, rule);
    return absl::OkStatus();
  }

  // A route for a whole host looks absolute, but any route with a name and a pool comes first.
  void WarnIfHostsAreOverridden() {
    std::vector<const Entry*> named_entries;
    for (const Entry& entry : entries_) {
      if (!entry.service.empty() && entry.rule.headers.empty() && !entry.rule.targets.empty() &&
          !clusters_.contains(entry.rule.targets.front().pool))
        named_entries.push_back(&entry);
    }
    for (const Entry& host : entries_) {
      if (!host.service.empty() || !host.rule.headers.contains(kRouteHostKey) ||
          host.rule.targets.empty())
        continue;
      const auto winner = std::ranges::find_if(named_entries, [&](const Entry* named) {
        return !entries_by_name_.at({named->service, named->method})
                    .by_headers.contains(host.rule.headers);
      });
      if (winner == named_entries.end()) continue;
      Warn(host.route["headers"], absl::StrCat("does not apply to ", (*winner)->service,
                                               ", whose own route sends this host's calls to pool ",
                                               (*winner)->rule.targets.front().pool,
                                               "; add a route with that name and these headers"));
    }
  }

  static absl::Status TooLarge(const Field& route) {
    return route.Error(absl::StrCat(
        "exceeds the limit of ", kMaxRouteTargets,
        " routes; a route counts once for each name, each pool of a split, and each header route "
        "that it follows"));
  }

  absl::Status CheckPool(const Field& field, const std::string& name) const {
    if (pools_.contains(name)) return absl::OkStatus();
    const std::vector<std::string> listed(
        std::from_range, std::views::keys(pools_) | std::views::take(kMaxPoolsInError));
    return field.Error(absl::StrCat(
        name.empty() ? "is missing" : "unknown pool " + QuoteValue(name), "; valid pools: ",
        absl::StrJoin(listed, ", "), listed.size() < pools_.size() ? ", ..." : ""));
  }

  absl::StatusOr<std::vector<RouteRule::Target>> ParseSplit(const Field& split) const {
    if (!split.json().is_object()) return split.Expected("a map from pools to weights");
    std::vector<RouteRule::Target> targets;
    std::set<std::string> hash_keys;
    std::set<RegistryMode> modes;
    for (const auto& [pool, value] : split.json().items()) {
      RETURN_IF_ERROR(CheckPool(split, pool));
      const Field share = split.Element(pool);
      if (clusters_.contains(pool))
        return share.Error("a Synod cluster cannot share its calls with another pool");
      const RegistryMode mode = *modes.insert(pools_.at(pool)->registry_mode()).first;
      if (mode == RegistryMode::kElection)
        return share.Error("an elected pool cannot share its calls with another pool");
      if (modes.size() > 1) return split.Error("either all pools must be exclusive, or none");
      ASSIGN_OR_RETURN(const int64_t weight, share.Integer(0, kMaxSplitWeight));
      if (weight == 0) continue;
      targets.push_back({pool, static_cast<uint32_t>(weight)});
      const Settings& settings = pools_.at(pool)->settings;
      if (NeedsOfPolicy(settings.policy).hash_key) hash_keys.insert(settings.hash_metadata_key);
    }
    if (hash_keys.size() > 1) {
      return split.Error(absl::StrCat(
          "the pools hash different keys (", EscapeForDisplay(absl::StrJoin(hash_keys, ", ")),
          "), so a session could reach several of them; give them the same hash-metadata-key"));
    }
    if (targets.empty()) return split.Error("needs a pool with a positive weight");
    // If no pool is ready, the first one gets the calls.
    std::ranges::stable_sort(targets, std::greater(), &RouteRule::Target::weight);
    return targets;
  }

  absl::StatusOr<RouteRule> ParseRule(const Field& route) const {
    RETURN_IF_ERROR(
        route.CheckMap({"name", "pool", "split", "timeout", "retryPolicy", "hedgingPolicy",
                        "waitForReady", "maxRequestMessageBytes", "maxResponseMessageBytes",
                        "headers", "longPoll", "rateLimit", "allow"}));
    // Ignoring one of these keys would send calls to the wrong pool, or lift a limit.
    for (const char* key : {"pool", "split", "headers", "rateLimit", "allow"}) {
      if (route.Mentions(key) && !route[key].exists())
        return route[key].Error("has no value; set one, or remove the key");
    }
    for (const auto& [a, b] :
         {std::pair("pool", "split"), std::pair("retryPolicy", "hedgingPolicy")}) {
      if (route[a].exists() && route[b].exists())
        return route[b].Error(absl::StrCat("conflicts with ", a, "; set only one of them"));
    }
    RouteRule rule;
    if (route["split"].exists()) {
      ASSIGN_OR_RETURN(rule.targets, ParseSplit(route["split"]));
    } else if (route["pool"].exists()) {
      rule.targets.push_back({route["pool"].Text()});
      RETURN_IF_ERROR(CheckPool(route["pool"], rule.targets.front().pool));
    }
    ASSIGN_OR_RETURN(rule.timeout, ParseRouteTimeout(route["timeout"]));
    for (const auto& [key, parse] : {std::pair("retryPolicy", &ParseRetryPolicy),
                                     std::pair("hedgingPolicy", &ParseHedgingPolicy)}) {
      if (!route[key].exists()) continue;
      ASSIGN_OR_RETURN(rule.repeat, parse(route[key]));
    }
    ASSIGN_OR_RETURN(rule.headers, ParseHeaders(route["headers"]));
    RETURN_IF_ERROR(ParseCallLimits(route, rule));
    return rule;
  }

  static absl::Status ParseCallLimits(const Field& route, RouteRule& rule) {
    ASSIGN_OR_RETURN(rule.wait_for_ready, route["waitForReady"].Bool());
    ASSIGN_OR_RETURN(const std::optional<bool> is_long_poll, route["longPoll"].Bool());
    rule.is_long_poll = is_long_poll.value_or(false);
    RETURN_IF_ERROR(ParseRateLimit(route["rateLimit"], rule));
    for (const auto& [key, limit] :
         {std::pair("maxRequestMessageBytes", &rule.max_request_bytes),
          std::pair("maxResponseMessageBytes", &rule.max_response_bytes)}) {
      if (!route[key].exists()) continue;
      const int64_t bytes = ParseSize(route[key].Text()).value_or(-1);
      if (bytes < 0) return route[key].Expected("a size such as 4MiB");
      // The length of a gRPC message has 32 bits, so any larger value means no limit.
      *limit = static_cast<uint32_t>(std::min<int64_t>(bytes, UINT32_MAX));
    }
    return absl::OkStatus();
  }

  absl::Status AddEntry(const Field& route, const Field& name, const RouteRule& rule) {
    if (name.exists()) RETURN_IF_ERROR(name.CheckMap({"service", "method"}));
    for (const Field& part : {name["service"], name["method"]}) {
      if (!IsRouteName(part.Text())) return part.Expected("a name without slashes or wildcards");
    }
    const std::string service = name["service"].Text();
    const std::string method = name["method"].Text();
    if (service.empty() && !method.empty()) return name["service"].Expected("the method's service");
    // Checked before the rule is copied, because a split may be large and have many names.
    if ((entry_target_count_ += std::max<size_t>(1, rule.targets.size())) > kMaxRouteTargets)
      return TooLarge(route);

    const Entry& entry = entries_.emplace_back(route, service, method, rule, entries_.size());
    Siblings& siblings = entries_by_name_[{service, method}];
    if (!siblings.by_headers.emplace(rule.headers, &entry).second)
      return name.Error("an earlier route matches the same calls");
    if (rule.targets.empty()) return absl::OkStatus();

    const auto [key, value] =
        rule.headers.empty() ? RouteHeaders::value_type() : *rule.headers.rbegin();
    siblings.with_pool[key][value].push_back(&entry);
    siblings.diverts_calls |= DivertsCalls(entry);
    if (!service.empty() || ImplicitPool().empty() || DivertsCalls(entry)) {
      for (const RouteRule::Target& target : rule.targets) siblings.pools.insert(target.pool);
    }
    return absl::OkStatus();
  }

  std::map<std::string, const ControlOptions*> pools_;
  std::set<std::string> clusters_;  // The pools that are not generic.
  std::vector<std::string>& warnings_;
  std::deque<Entry> entries_;
  std::map<std::pair<std::string, std::string>, Siblings> entries_by_name_;
  size_t entry_target_count_ = 0;  // A lower bound on the final `target_count_`.
  size_t target_count_ = 0;
  RouteTable table_;
};

}  // namespace

absl::StatusOr<RouteTable> ParseRoutes(const std::string& json,
                                       const std::vector<PoolOptions>& pools,
                                       std::vector<std::string>& warnings) {
  const absl::StatusOr<nlohmann::json> routes = ParseJsonDocument(json.empty() ? "[]" : json);
  if (!routes.ok())
    return absl::InvalidArgumentError(absl::StrCat("routes: ", routes.status().message()));
  return RouteParser(pools, &warnings).Parse(Field(&*routes, "routes"));
}

const PoolOptions* FindDataPool(const RouteTable& routes, const std::vector<PoolOptions>& pools) {
  const RouteRule* rule = routes.Find("/etcdserverpb.KV/Range").rule;
  if (rule == nullptr) return nullptr;
  for (const PoolOptions& pool : pools) {
    if (pool.control.pool == rule->targets.front().pool && !pool.control.generic) return &pool;
  }
  return nullptr;
}

const PoolOptions* FindStorePool(const RouteTable& routes, const std::vector<PoolOptions>& pools) {
  if (const PoolOptions* const data_pool = FindDataPool(routes, pools)) return data_pool;
  const auto cluster =
      std::ranges::find_if(pools, [](const PoolOptions& pool) { return !pool.control.generic; });
  return cluster != pools.end() ? &*cluster : nullptr;
}

}  // namespace synod::balancer
