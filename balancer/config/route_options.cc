#include "balancer/config/route_options.h"

#include <algorithm>
#include <cmath>
#include <initializer_list>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_join.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/config_file.h"

namespace synod::balancer {
namespace {

constexpr int64_t kMaxRouteAttempts = 5;  // gRFC A6 treats a larger value as this one.
constexpr int64_t kMaxSplitWeight = 1'000'000;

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

class RouteParser {
 public:
  explicit RouteParser(const std::vector<PoolOptions>& pools) {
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
      for (const Field& name : names) RETURN_IF_ERROR(AddRule(name, rule));
    }
    if (pools_.contains(kDefaultPool) || routes.empty()) {
      if (ImplicitPool().empty()) return field.Error("is required if there are several pools");
      table_.Add("", "", {.targets = {{ImplicitPool()}}});
    }
    return table_;
  }

 private:
  // Returns the pool of a route that names none, or an empty string.
  std::string ImplicitPool() const {
    if (pools_.contains(kDefaultPool)) return kDefaultPool;
    return pools_.size() == 1 ? *pools_.begin() : "";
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
    RETURN_IF_ERROR(
        route.CheckMap({"name", "pool", "split", "timeout", "retryPolicy", "hedgingPolicy",
                        "waitForReady", "maxRequestMessageBytes", "maxResponseMessageBytes"}));
    for (const auto& [a, b] :
         {std::pair("pool", "split"), std::pair("retryPolicy", "hedgingPolicy")}) {
      if (route[a].exists() && route[b].exists())
        return route[b].Error(absl::StrCat("conflicts with ", a, "; set only one of them"));
    }
    RouteRule rule;
    if (route["split"].exists()) {
      ASSIGN_OR_RETURN(rule.targets, ParseSplit(route["split"]));
    } else {
      rule.targets.push_back({route["pool"].exists() ? route["pool"].Text() : ImplicitPool()});
      RETURN_IF_ERROR(CheckPool(route["pool"], rule.targets.front().pool));
    }
    if (route["timeout"].exists()) {
      ASSIGN_OR_RETURN(rule.timeout, route["timeout"].Duration());
    }
    for (const auto& [key, parse] : {std::pair("retryPolicy", &ParseRetryPolicy),
                                     std::pair("hedgingPolicy", &ParseHedgingPolicy)}) {
      if (!route[key].exists()) continue;
      if (clusters_.contains(rule.targets.front().pool))
        return route[key].Error(
            "does not apply to a Synod cluster, whose calls are always retried safely");
      ASSIGN_OR_RETURN(rule.repeat, parse(route[key]));
    }
    RETURN_IF_ERROR(ParseCallLimits(route, rule));
    return rule;
  }

  absl::Status ParseCallLimits(const Field& route, RouteRule& rule) const {
    if (const Field wait = route["waitForReady"]; wait.exists()) {
      const absl::StatusOr<bool> value = ParseBool(wait.Text());
      if (!value.ok()) return wait.Expected("true or false");
      rule.wait_for_ready = *value;
    }
    for (const auto& [key, limit] :
         {std::pair("maxRequestMessageBytes", &rule.max_request_bytes),
          std::pair("maxResponseMessageBytes", &rule.max_response_bytes)}) {
      if (!route[key].exists()) continue;
      if (clusters_.contains(rule.targets.front().pool))
        return route[key].Error("does not apply to a Synod cluster, whose nodes have the limits");
      const int64_t bytes = ParseSize(route[key].Text()).value_or(-1);
      if (bytes < 0 || bytes > UINT32_MAX) return route[key].Expected("a size of less than 4GiB");
      *limit = static_cast<uint32_t>(bytes);
    }
    return absl::OkStatus();
  }

  absl::Status AddRule(const Field& name, const RouteRule& rule) {
    if (name.exists()) RETURN_IF_ERROR(name.CheckMap({"service", "method"}));
    for (const Field& part : {name["service"], name["method"]}) {
      const auto is_valid = [](unsigned char c) {
        return absl::ascii_isalnum(c) || c == '_' || c == '.' || c == '-';
      };
      if (!std::ranges::all_of(part.Text(), is_valid))
        return part.Expected("a name without slashes or wildcards");
    }
    const std::string service = name["service"].Text();
    const std::string method = name["method"].Text();
    if (service.empty() && !method.empty()) return name["service"].Expected("the method's service");
    if (!table_.Add(service, method, rule))
      return name.Error("an earlier route matches the same calls");
    return absl::OkStatus();
  }

  std::set<std::string> pools_;
  std::set<std::string> clusters_;  // The pools that are not generic.
  RouteTable table_;
};

}  // namespace

absl::StatusOr<RouteTable> ParseRoutes(const std::string& json,
                                       const std::vector<PoolOptions>& pools) {
  const absl::StatusOr<nlohmann::json> routes = ParseJsonDocument(json.empty() ? "[]" : json);
  if (!routes.ok())
    return absl::InvalidArgumentError(absl::StrCat("routes: ", routes.status().message()));
  return RouteParser(pools).Parse(Field(&*routes, "routes"));
}

const PoolOptions* FindDataPool(const RouteTable& routes, const std::vector<PoolOptions>& pools) {
  const RouteRule* rule = routes.FindNamed("/etcdserverpb.KV/Range");
  if (rule == nullptr) rule = routes.default_rule();
  if (rule == nullptr) return nullptr;
  for (const PoolOptions& pool : pools) {
    if (pool.control.pool == rule->targets.front().pool && !pool.control.generic) return &pool;
  }
  return nullptr;
}

}  // namespace synod::balancer
