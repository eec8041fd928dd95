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
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/overload/rate_limiter.h"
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
  uint32_t max_request_bytes = UINT32_MAX;  // Per message.
  uint32_t max_response_bytes = UINT32_MAX;
  bool is_long_poll = false;  // The calls do not count toward the limits of the backends.

  std::shared_ptr<RateLimiter> rate_limiter = {};   // May be null. Applies to every kind of pool.
  std::map<std::string, std::string> headers = {};  // The metadata that a call must have.
  size_t inherited_header_count = 0;  // Those of `headers` that do not add to its precedence.
  // Set by RouteTable::Add().
  std::string name = {};  // See RouteResult::route.
  bool is_catch_all = false;
};

// Returns true if `path` belongs to a service of a Synod or etcd cluster, or to its JSON gateway.
// Includes the health and reflection services.
bool IsClusterApiPath(absl::string_view path);

class RouteTable {
 public:
  // Adds a rule for a method, for a whole service if `method` is empty, or for all other calls if
  // `service` is empty too. An earlier rule for exactly the same calls stays in effect.
  void Add(absl::string_view service, absl::string_view method, RouteRule rule);

  // Returns the rule for the method in `path` (/package.Service/Method), or else for its service,
  // or else null. Among rules with the same name, the one with the most headers that `headers` all
  // has comes first, and then the one that was added first.
  const RouteRule* FindNamed(absl::string_view path, const HeaderList& headers = {}) const;
  // Likewise, for the rules without a name.
  const RouteRule* FindCatchAll(const HeaderList& headers = {}) const;

  // Pairs each rule of `next` with the rule of this table that names the same calls, if any.
  std::vector<std::pair<const RouteRule*, const RouteRule*>> MatchRules(
      const RouteTable& next) const;

  // Returns the pools that receive any calls to `service`. Takes time linear in the table's size.
  std::set<std::string> PoolsOf(absl::string_view service) const;
  // Returns the pools that receive any calls.
  const std::set<std::string>& pools() const { return pools_; }

  RouteStats& unmatched_stats() const { return *unmatched_stats_; }
  // Returns one entry per route and pool in order, and one for any calls that matched no route.
  std::vector<RouteResult> Results(MonotonicTime now) const;

 private:
  std::shared_ptr<RouteStats> unmatched_stats_ = std::make_shared<RouteStats>();
  // Each list is in order of precedence.
  absl::flat_hash_map<std::string, std::vector<RouteRule>> named_rules_;  // By /Service/[Method].
  std::vector<RouteRule> catch_all_rules_;
  std::set<std::string> pools_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_ROUTE_TABLE_H_
