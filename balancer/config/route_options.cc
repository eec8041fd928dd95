#include "balancer/config/route_options.h"

#include <algorithm>
#include <cmath>
#include <deque>
#include <initializer_list>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_join.h"
#include "balancer/proxy/call_metadata.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/config_file.h"

namespace synod::balancer {
namespace {

constexpr int64_t kMaxRouteAttempts = 5;  // gRFC A6 treats a larger value as this one.
constexpr int64_t kMaxSplitWeight = 1'000'000;
constexpr int64_t kMaxRouteRate = 1'000'000'000;
// A call is compared with each of these routes that has its service or method.
constexpr size_t kMaxHeaderRoutes = 1000;

bool IsNameCharacter(unsigned char c) {
  return absl::ascii_isalnum(c) || c == '_' || c == '.' || c == '-';
}

// A JSON value and its location, for error messages. A scalar may be a string, as it is in YAML.
class Field {
 public:
  Field(const nlohmann::json* value, std::string path) : value_(value), path_(std::move(path)) {}

  bool exists() const { return value_ != nullptr; }
  const nlohmann::json& json() const { return *value_; }

  Field operator[](const std::string& key) const {
    return {exists() && value_->contains(key) ? &value_->at(key) : nullptr,
            absl::StrCat(path_, ".", EscapeForDisplay(key))};
  }

  absl::Status Error(absl::string_view problem) const {
    return absl::InvalidArgumentError(absl::StrCat(path_, ": ", problem));
  }
  absl::Status Expected(absl::string_view what) const {
    return Error(exists() ? absl::StrCat("must be ", what, ", not ", value_->dump())
                          : absl::StrCat("is missing; it must be ", what));
  }

  absl::Status CheckMap(std::initializer_list<absl::string_view> allowed_keys) const {
    const std::string allowed = absl::StrJoin(allowed_keys, ", ");
    if (!value_->is_object()) return Expected("a map with the keys " + allowed);
    for (const auto& [key, value] : value_->items()) {
      if (std::ranges::count(allowed_keys, absl::string_view(key)) == 0)
        return (*this)[key].Error("unknown key; allowed: " + allowed);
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
  ASSIGN_OR_RETURN(const int64_t attempts, field["maxAttempts"].Integer(2, INT32_MAX));
  RepeatPolicy policy{.max_attempts = static_cast<size_t>(std::min(attempts, kMaxRouteAttempts))};
  ASSIGN_OR_RETURN(const std::vector<Field> codes, field[codes_key].List());
  for (const Field& element : codes) {
    const std::string text = absl::AsciiStrToUpper(element.Text());
    size_t code = 1;
    while (text != absl::StrCat(code) &&
           text != absl::StatusCodeToString(static_cast<absl::StatusCode>(code))) {
      if (++code == kStatusCodeCount)
        return element.Expected("a gRPC error code such as \"UNAVAILABLE\"");
    }
    policy.codes.set(code);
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

absl::StatusOr<std::map<std::string, std::string>> ParseHeaders(const Field& field) {
  std::map<std::string, std::string> headers;
  if (!field.exists()) return headers;
  if (!field.json().is_object() || field.json().empty())
    return field.Expected("a map from metadata keys to values");
  for (const auto& [key, json] : field.json().items()) {
    const std::string name = absl::AsciiStrToLower(key);
    const std::string value = field[key].Text();
    if (name != ":authority" && (name.empty() || !std::ranges::all_of(name, IsNameCharacter)))
      return field[key].Error("a key is :authority, or consists of letters, digits and \"-_.\"");
    if (DescribesCaller(name))
      return field[key].Error(
          "cannot select a route, because any client could claim that identity");
    if (!json.is_primitive() || value.empty() || value != absl::StripAsciiWhitespace(value) ||
        !std::ranges::all_of(value, absl::ascii_isprint))
      return field[key].Expected("one value in printable ASCII, without surrounding spaces");
    if (!headers.emplace(name, value).second)
      return field[key].Error("is listed twice; the case of a key does not matter");
  }
  return headers;
}

absl::StatusOr<std::shared_ptr<RateLimiter>> ParseRateLimit(const Field& field) {
  if (!field.exists()) return nullptr;
  RETURN_IF_ERROR(field.CheckMap({"callsPerSecond", "burst"}));
  double rate = 0;
  if (!absl::SimpleAtod(field["callsPerSecond"].Text(), &rate) ||
      !(rate >= 0.001 && rate <= kMaxRouteRate))
    return field["callsPerSecond"].Expected(absl::StrCat("a number from 0.001 to ", kMaxRouteRate));
  auto burst = static_cast<int64_t>(std::ceil(rate));
  if (field["burst"].exists()) {
    ASSIGN_OR_RETURN(burst, field["burst"].Integer(1, kMaxRouteRate));
  }
  return std::make_shared<RateLimiter>(rate, burst);
}

class RouteParser {
 public:
  RouteParser(const std::vector<PoolOptions>& pools, std::vector<std::string>* warnings)
      : warnings_(*warnings) {
    for (const PoolOptions& pool : pools) {
      pools_.insert(pool.control.pool);
      if (!pool.control.generic) clusters_.insert(pool.control.pool);
    }
  }

  absl::StatusOr<RouteTable> Parse(const Field& field) {
    ASSIGN_OR_RETURN(const std::vector<Field> routes, field.List());
    for (const Field& route : routes) {
      ASSIGN_OR_RETURN(const RouteRule rule, ParseRule(route));
      ASSIGN_OR_RETURN(std::vector<Field> names, route["name"].List());
      if (!route["name"].exists()) names.push_back(route["name"]);
      if (names.empty())
        return route["name"].Error("must not be empty; omit it to match all other calls");
      for (const Field& name : names) RETURN_IF_ERROR(AddEntry(route, name, rule));
    }

    for (const Entry& entry : entries_) {
      RETURN_IF_ERROR(entry.rule.targets.empty() ? AddInheritingRules(entry)
                                                 : AddRule(entry, entry.rule));
      WarnIfBypassing(entry);
    }
    if (pools_.contains(kDefaultPool) || routes.empty()) {
      if (ImplicitPool().empty()) return field.Error("is required if there are several pools");
      table_.Add("", "", {.targets = {{ImplicitPool()}}});
    }
    return table_;
  }

 private:
  // One name of a route. The rule has no targets if the route names no pool.
  struct Entry {
    Field route;
    std::string service;
    std::string method;
    RouteRule rule;
  };

  // Returns the pool of a route that names none and inherits none, or an empty string.
  std::string ImplicitPool() const {
    if (pools_.contains(kDefaultPool)) return kDefaultPool;
    return pools_.size() == 1 ? *pools_.begin() : "";
  }

  bool MayInheritFrom(const Entry& entry, const Entry& other) const {
    if (&other == &entry || other.rule.targets.empty()) return false;
    if (other.service == entry.service && other.method == entry.method)
      return other.rule.headers.size() <= entry.rule.headers.size();
    if (!other.service.empty()) return true;
    // A route without a name must never get the credentials in the calls to a cluster.
    if (!clusters_.empty() && IsClusterApiPath("/" + entry.service + "/")) return false;
    return ImplicitPool().empty() || DivertsCalls(other);
  }

  static bool DivertsCalls(const Entry& entry) {
    return entry.route["split"].exists() || !entry.rule.headers.empty();
  }

  // Returns the other entries that name a pool for the calls of `entry`, in order of precedence.
  std::vector<const Entry*> FindEnclosing(const Entry& entry) const {
    std::vector<const Entry*> enclosing;
    const std::set<std::pair<std::string, std::string>, std::greater<>> names = {
        {entry.service, entry.method}, {entry.service, ""}, {"", ""}};
    for (const auto& name : names) {
      const auto found = entries_by_name_.find(name);
      if (found == entries_by_name_.end()) continue;
      const auto first = static_cast<ptrdiff_t>(enclosing.size());
      std::ranges::copy_if(found->second, std::back_inserter(enclosing),
                           [&](const Entry* other) { return MayInheritFrom(entry, *other); });
      std::ranges::stable_sort(enclosing.begin() + first, enclosing.end(), std::greater(),
                               [](const Entry* other) { return other->rule.headers.size(); });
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
      if (!std::ranges::includes(rule.headers, other->rule.headers)) continue;  // They conflict.
      rule.inherited_header_count = rule.headers.size() - entry.rule.headers.size();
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
    const std::vector<const Entry*> enclosing = FindEnclosing(entry);
    // A route to an unrelated pool is meant to be an exception.
    const auto has_pool = [&](const Entry* other) {
      return std::ranges::count(other->rule.targets, entry.rule.targets.front().pool,
                                &RouteRule::Target::pool) > 0;
    };
    if (std::ranges::none_of(enclosing, has_pool) ||
        std::ranges::none_of(enclosing, [](const Entry* other) { return DivertsCalls(*other); }))
      return;
    const absl::Status warning = entry.route["pool"].Error(absl::StrCat(
        "keeps ", entry.method.empty() ? entry.service : entry.method,
        " out of the split or the header routes that would apply; remove the key to follow them"));
    warnings_.emplace_back(warning.message());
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
    if (!rule.headers.empty() && ++header_rule_count_ > kMaxHeaderRoutes) {
      return entry.route.Error(absl::StrCat(
          "at most ", kMaxHeaderRoutes, " routes may have headers, or inherit them with a pool"));
    }
    table_.Add(entry.service, entry.method, rule);
    return absl::OkStatus();
  }

  absl::Status CheckPool(const Field& field, const std::string& name) const {
    if (pools_.contains(name)) return absl::OkStatus();
    return field.Error(
        absl::StrCat(name.empty() ? "is missing" : "unknown pool " + QuoteValue(name),
                     "; valid pools: ", absl::StrJoin(pools_, ", ")));
  }

  absl::StatusOr<std::vector<RouteRule::Target>> ParseSplit(const Field& split) const {
    if (!split.json().is_object()) return split.Expected("a map from pools to weights");
    std::vector<RouteRule::Target> targets;
    for (const auto& [pool, value] : split.json().items()) {
      RETURN_IF_ERROR(CheckPool(split, pool));
      if (clusters_.contains(pool))
        return split[pool].Error("a Synod cluster cannot share its calls with another pool");
      ASSIGN_OR_RETURN(const int64_t weight, split[pool].Integer(0, kMaxSplitWeight));
      if (weight > 0) targets.push_back({pool, static_cast<uint32_t>(weight)});
    }
    if (targets.empty()) return split.Error("needs a pool with a positive weight");
    // If no pool is ready, the first one gets the calls.
    std::ranges::stable_sort(targets, std::greater(), &RouteRule::Target::weight);
    return targets;
  }

  absl::StatusOr<RouteRule> ParseRule(const Field& route) const {
    RETURN_IF_ERROR(route.CheckMap(
        {"name", "pool", "split", "timeout", "retryPolicy", "hedgingPolicy", "waitForReady",
         "maxRequestMessageBytes", "maxResponseMessageBytes", "headers", "longPoll", "rateLimit"}));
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
    if (route["timeout"].exists()) {
      ASSIGN_OR_RETURN(rule.timeout, route["timeout"].Duration());
    }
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
    ASSIGN_OR_RETURN(rule.rate_limiter, ParseRateLimit(route["rateLimit"]));
    for (const auto& [key, limit] :
         {std::pair("maxRequestMessageBytes", &rule.max_request_bytes),
          std::pair("maxResponseMessageBytes", &rule.max_response_bytes)}) {
      if (!route[key].exists()) continue;
      const int64_t bytes = ParseSize(route[key].Text()).value_or(-1);
      if (bytes < 0 || bytes > UINT32_MAX) return route[key].Expected("a size of less than 4GiB");
      *limit = static_cast<uint32_t>(bytes);
    }
    return absl::OkStatus();
  }

  absl::Status AddEntry(const Field& route, const Field& name, const RouteRule& rule) {
    if (name.exists()) RETURN_IF_ERROR(name.CheckMap({"service", "method"}));
    for (const Field& part : {name["service"], name["method"]}) {
      if (!std::ranges::all_of(part.Text(), IsNameCharacter))
        return part.Expected("a name without slashes or wildcards");
    }
    const std::string service = name["service"].Text();
    const std::string method = name["method"].Text();
    if (service.empty() && !method.empty()) return name["service"].Expected("the method's service");
    std::vector<const Entry*>& same_name = entries_by_name_[{service, method}];
    if (same_name.size() > kMaxHeaderRoutes)
      return route.Error(absl::StrCat("at most ", kMaxHeaderRoutes, " routes may have headers"));
    if (std::ranges::any_of(same_name,
                            [&](const Entry* e) { return e->rule.headers == rule.headers; }))
      return name.Error("an earlier route matches the same calls");
    same_name.push_back(&entries_.emplace_back(Entry{route, service, method, rule}));
    return absl::OkStatus();
  }

  std::set<std::string> pools_;
  std::set<std::string> clusters_;  // The pools that are not generic.
  std::vector<std::string>& warnings_;
  std::deque<Entry> entries_;
  std::map<std::pair<std::string, std::string>, std::vector<const Entry*>> entries_by_name_;
  size_t header_rule_count_ = 0;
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
  const RouteRule* rule = routes.FindNamed("/etcdserverpb.KV/Range");
  if (rule == nullptr) rule = routes.FindCatchAll();
  if (rule == nullptr) return nullptr;
  for (const PoolOptions& pool : pools) {
    if (pool.control.pool == rule->targets.front().pool && !pool.control.generic) return &pool;
  }
  return nullptr;
}

}  // namespace synod::balancer
