#include "balancer/explain/call_explanation.h"

#include <algorithm>
#include <ranges>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "balancer/policies/router.h"
#include "balancer/policies/split.h"
#include "balancer/proxy/request_stages.h"
#include "balancer/server/call_matching.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"

namespace synod::balancer {
namespace {

using v1::CallExplanation;

absl::StatusOr<HeaderList> MakeExplainedHeaders(const v1::ExplainCallRequest& request) {
  const absl::string_view method = absl::StripPrefix(request.method(), "/");
  const std::vector<absl::string_view> names = absl::StrSplit(method, '/');
  if (names.size() != 2 || std::ranges::contains(names, "") ||
      !std::ranges::all_of(names, IsRouteName)) {
    return absl::InvalidArgumentError(
        absl::StrCat(QuoteValue(request.method()),
                     " does not have the form SERVICE/METHOD, as in shop.Orders/PlaceOrder"));
  }

  HeaderList headers;
  headers.Add(":path", absl::StrCat("/", method));
  for (const auto& [key, value] : request.metadata())
    headers.Add(absl::AsciiStrToLower(key), value);
  return headers;
}

void DescribeLimits(const RouteMatch& match, bool is_generic, CallExplanation& out) {
  const RouteRule& rule = *match.rule;
  if (rule.timeout != absl::InfiniteDuration())
    out.set_timeout_seconds(absl::ToDoubleSeconds(rule.timeout));
  for (const RouteRule* limited : match.limits.rate_limited_rules) {
    CallExplanation::RateLimit& limit = *out.add_rate_limits();
    limit.set_route(limited->name);
    limit.set_calls_per_second(limited->rate_limiter->calls_per_second());
  }
  if (!is_generic) return;

  if (match.limits.max_request_bytes != UINT32_MAX)
    out.set_max_request_bytes(match.limits.max_request_bytes);
  if (match.limits.max_response_bytes != UINT32_MAX)
    out.set_max_response_bytes(match.limits.max_response_bytes);
  if (!rule.repeat) return;
  out.set_max_attempts(static_cast<uint32_t>(rule.repeat->max_attempts));
  if (rule.repeat->hedging_delay)
    out.set_hedging_delay_seconds(absl::ToDoubleSeconds(*rule.repeat->hedging_delay));
  for (size_t code = 0; code < kStatusCodeCount; ++code) {
    if (rule.repeat->codes[code])
      out.add_retried_codes(absl::StatusCodeToString(static_cast<absl::StatusCode>(code)));
  }
}

void DescribePool(const ExplainedRouting::Pool& pool, Router& router, const HeaderList& headers,
                  MonotonicTime now, CallExplanation::Pool& out) {
  const View& view = *pool.view;
  const bool is_elected = view.ownership && view.ownership->is_elected;
  out.set_policy(is_elected ? "elected" : view.policy);
  if (!is_elected) out.set_hash_metadata_key(view.hash_metadata_key);
  out.set_max_calls_per_backend(static_cast<uint32_t>(pool.max_calls_per_backend));
  if (const std::optional<CallFailure> failure = FindMissingHashKey(view, headers))
    out.set_error(failure->reason);
  if (!pool.knows_backends) return;

  out.set_backends(static_cast<uint32_t>(view.backends.size()));
  out.set_ready_backends(static_cast<uint32_t>(
      std::ranges::count(view.backends, BackendState::kReady, &Backend::state)));
  if (!out.error().empty()) return;
  const absl::string_view key = headers.Get(view.hash_metadata_key);
  const Route route = router.Pick({.path = headers.Get(":path"), .hash_key = key}, now);
  if (route.backend == nullptr) return out.set_error(route.error);
  // The key selects no node for a write, or in a cluster whose shard the request would decide.
  const bool follows_key =
      !key.empty() && route.method_class == MethodClass::kRead && view.shard_map == nullptr;
  if (is_elected || follows_key) out.set_owner(route.backend->name);
}

}  // namespace

bool ExplainedRouting::HasCluster() const {
  return std::ranges::any_of(std::views::values(pools),
                             [](const Pool& pool) { return !pool.view->generic; });
}

absl::StatusOr<CallExplanation> ExplainCall(const v1::ExplainCallRequest& request,
                                            const ExplainedRouting& routing, MonotonicTime now) {
  ASSIGN_OR_RETURN(const HeaderList headers, MakeExplainedHeaders(request));
  const absl::string_view path = headers.Get(":path");
  CallExplanation out;
  const std::vector<std::string> names(request.caller_names().begin(),
                                       request.caller_names().end());
  const absl::Status access = routing.routes.CheckAccess(path, names);
  out.set_allowed(access.ok());
  out.set_denial(std::string(access.message()));

  const etcd::MethodInfo* const method = etcd::FindMethod(path);
  const RouteMatch match = MatchCall(routing.routes, path, headers, method, /*is_grpc=*/true);
  // The pools of a split are all generic.
  const bool goes_to_service =
      match.rule != nullptr && routing.pools.at(match.rule->targets.front().pool).view->generic;
  if (match.rule == nullptr ||
      (goes_to_service &&
       !MayGoToGenericPool(path, *match.rule, ListenerRole::kClients, routing.HasCluster()))) {
    out.set_served_by_balancer(SpansPools(method));
    if (!out.served_by_balancer()) {  // The call fails before any rule applies.
      out.set_allowed(true);
      out.clear_denial();
    }
    return out;
  }
  out.set_route(match.rule->name);
  DescribeLimits(match, goes_to_service, out);

  std::map<std::string, Router> routers;
  for (const RouteRule::Target& target : match.rule->targets)
    routers.try_emplace(target.pool, routing.pools.at(target.pool).view, /*seed=*/0);
  const SplitTargets eligible = FindEligibleTargets(
      *match.rule, headers,
      [&](const std::string& pool) -> const Router& { return routers.at(pool); });
  double total_weight = 0;
  for (const RouteRule::Target* target : eligible) total_weight += target->weight;

  for (const RouteRule::Target& target : match.rule->targets) {
    CallExplanation::Pool& pool = *out.add_pools();
    pool.set_name(target.pool);
    pool.set_weight(target.weight);
    pool.set_share(std::ranges::contains(eligible, &target) ? target.weight / total_weight : 0);
    DescribePool(routing.pools.at(target.pool), routers.at(target.pool), headers, now, pool);
    if (pool.share() == 0) pool.clear_owner();
  }
  return out;
}

}  // namespace synod::balancer
