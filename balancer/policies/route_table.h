// Maps the path and the metadata of a call to a pool of backends, its limits, and a retry or
// hedging policy.
//
// Source: grpc/grpc-proto, grpc/service_config/service_config.proto, MethodConfig.
// Thread safety: these are value types, except that the copies of a table share its statistics.
#ifndef SYNOD_BALANCER_POLICIES_ROUTE_TABLE_H_
#define SYNOD_BALANCER_POLICIES_ROUTE_TABLE_H_

#include <bitset>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/container/inlined_vector.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/overload/rate_limiter.h"
#include "balancer/policies/access_rules.h"
#include "balancer/policies/route_stats.h"
#include "balancer/view/completed_calls.h"
#include "common/http/header_list.h"

namespace synod::balancer {

// A retry policy or a hedging policy (gRFC A6). It allows a call to be executed more than once.
struct RepeatPolicy {
  size_t max_attempts = 2;                   // Includes the first attempt.
  std::bitset<kStatusCodeCount> codes = {};  // The statuses after which the call continues.
  // If set, another attempt starts after this delay, without waiting for a failure.
  std::optional<absl::Duration> hedging_delay = {};
  absl::Duration initial_backoff = {};
  absl::Duration max_backoff = {};
  double backoff_multiplier = 1;
};

// The values that a call must have, by metadata key. kRouteHostKey stands for the host in the
// call's :authority, in the form of Authority::host, and kRoutePortKey for its port.
using RouteHeaders = std::map<std::string, std::string>;
inline constexpr char kRouteHostKey[] = ":authority";
inline constexpr char kRoutePortKey[] = ":port";

// Counts a host and its port as one header.
inline size_t CountHeaders(const RouteHeaders& headers) {
  return headers.size() - headers.count(kRoutePortKey);
}

struct RouteRule {
  struct Target {
    std::string pool;
    uint32_t weight = 1;                     // Positive.
    std::shared_ptr<RouteStats> stats = {};  // Set by RouteTable::Add().
  };
  std::vector<Target> targets;  // Never empty.
  absl::Duration timeout = absl::InfiniteDuration();
  std::optional<RepeatPolicy> repeat = {};
  // The remaining fields apply only to generic pools. If `wait_for_ready` is unset, calls wait only
  // at the start of an outage.
  std::optional<bool> wait_for_ready = {};
  std::optional<uint32_t> max_request_bytes = {};  // Per message.
  std::optional<uint32_t> max_response_bytes = {};
  bool is_long_poll = false;  // The calls do not count toward the limits of the backends.

  std::shared_ptr<RateLimiter> rate_limiter = {};  // May be null. Applies to every kind of pool.
  bool inherits_rate_limits = true;  // The limits of the less specific rules apply too.
  RouteHeaders headers = {};
  size_t inherited_header_count = 0;  // Those of `headers` that do not add to its precedence.
  // Set by RouteTable::Add().
  std::string name = {};  // See RouteResult::route.
  bool is_catch_all = false;
};

// The limits of one call, which may come from any of the rules that match it. The pointers are
// valid for as long as the table is.
struct RouteLimits {
  // Charges the call to all of its rate limits and returns null. If the client has exhausted one of
  // them, charges nothing and returns its rule.
  const RouteRule* ChargeRates(uint64_t client, MonotonicTime now) const;

  absl::InlinedVector<const RouteRule*, 2> rate_limited_rules = {};  // One for each limiter.
  // From the most specific rule that sets them. They apply only to generic pools.
  uint32_t max_request_bytes = UINT32_MAX;
  uint32_t max_response_bytes = UINT32_MAX;
};

struct RouteMatch {
  const RouteRule* rule = nullptr;  // The most specific one. Null if no rule matches.
  RouteLimits limits = {};
};

// Returns true if `path` belongs to a service of a Synod or etcd cluster, or to its JSON gateway.
// Includes the health and reflection services.
bool IsClusterApiPath(absl::string_view path);

// The time of a lookup depends on the number of different metadata keys in the rules for its path,
// but not on the number of rules.
class RouteTable {
 public:
  // Adds a rule for a method, for a whole service if `method` is empty, or for all calls if
  // `service` is empty too. An earlier rule for exactly the same calls stays in effect.
  void Add(absl::string_view service, absl::string_view method, RouteRule rule);

  // Restricts the callers of a method, a service or all calls, which are named as for Add().
  void Restrict(absl::string_view service, absl::string_view method,
                std::shared_ptr<const AllowList> list) {
    access_.Add(service, method, std::move(list));
  }
  // Leaves the calls to a cluster's API to `table`, whose access rules then apply to all calls.
  void ReserveClusterApi(RouteTable table);
  // Replaces the access rules with those that apply to the calls to a cluster's API in `other`.
  void CopyClusterAccess(const RouteTable& other);

  bool restricts_access() const { return !access_.empty() || cluster_api_ != nullptr; }
  bool needs_certificates() const;  // See AccessRules, also for the next method.
  absl::Status CheckAccess(absl::string_view path, std::span<const std::string> names) const;

  // Returns a service of a cluster's API that a rule names, if there is one.
  std::optional<std::string> FindClusterService() const;

  // Set while the routes have yet to be read from the store.
  bool is_pending = false;

  // Finds the rules that match a call to `path` (/package.Service/Method). The most specific one is
  // for its method, or else for its service, or else for all calls. Among rules with the same name,
  // the one with the most headers comes first, and then the one that was added first.
  RouteMatch Find(absl::string_view path, const HeaderList& headers = {}) const;
  // Returns the most specific rule, unless that is one for all calls.
  const RouteRule* FindNamed(absl::string_view path, const HeaderList& headers = {}) const;

  // Pairs each rule of `next` with the rule of this table that names the same calls, if any.
  std::vector<std::pair<const RouteRule*, const RouteRule*>> MatchRules(
      const RouteTable& next) const;
  // Charges the clients' recent calls to the rate limits that `next` has left unchanged.
  void CarryRatesOverTo(const RouteTable& next) const;

  // Returns the pools that receive any calls to `service`.
  std::set<std::string> PoolsOf(absl::string_view service) const;
  // Equivalent to PoolsOf(service).contains(pool), without the copy.
  bool IsPoolOf(absl::string_view service, const std::string& pool) const;
  // Returns the pools that receive any calls.
  const std::set<std::string>& pools() const { return pools_; }

  RouteStats& unmatched_stats() const { return *unmatched_stats_; }
  // Returns one entry per route and pool in order, and one for any calls that matched no route.
  std::vector<RouteResult> Results(MonotonicTime now) const;

 private:
  class CallHeaders;
  using Matches = absl::InlinedVector<const RouteRule*, 4>;

  // The rules that have the same name.
  class RuleList {
   public:
    // Returns null if an earlier rule has the same headers.
    RouteRule* Add(const std::string& calls, RouteRule rule);
    const RouteRule* FindExactly(const RouteHeaders& headers) const;
    // Appends the rules that match, in order of precedence.
    void AppendMatches(CallHeaders& headers, Matches& matches) const;
    const std::vector<RouteRule>& rules() const { return rules_; }

   private:
    std::vector<RouteRule> rules_;  // In the order in which they were added.
    std::map<RouteHeaders, size_t> by_headers_;
    // Lists each rule with headers under one of them, by key and value.
    std::map<std::string, absl::flat_hash_map<std::string, std::vector<size_t>>> by_one_header_;
    std::map<std::string, size_t> name_counts_;
  };

  bool IsReserved(absl::string_view path) const {
    return cluster_api_ != nullptr && IsClusterApiPath(path);
  }
  const RuleList* FindList(absl::string_view key) const;
  const RouteRule* FindExactly(absl::string_view key, const RouteHeaders& headers) const;

  std::shared_ptr<RouteStats> unmatched_stats_ = std::make_shared<RouteStats>();
  // Keyed by /Service/Method or /Service/. The rules for all calls are in `catch_all_rules_`.
  absl::flat_hash_map<std::string, RuleList> named_rules_;
  RuleList catch_all_rules_;
  bool has_limits_ = false;
  AccessRules access_;
  std::shared_ptr<const RouteTable> cluster_api_;  // See ReserveClusterApi(). May be null.
  std::set<std::string> pools_;
  // The empty name stands for the rules for all calls.
  absl::flat_hash_map<std::string, std::set<std::string>> pools_by_service_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_ROUTE_TABLE_H_
