#include "balancer/server/dispatcher.h"

#include <utility>

#include "balancer/cluster/cluster_call.h"
#include "balancer/proxy/generic_call.h"
#include "balancer/server/call_matching.h"
#include "balancer/server/connection_state.h"
#include "balancer/server/local_calls.h"
#include "common/etcd/methods.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {
namespace {

constexpr size_t kMaxLocalRequestBytes = 16 << 10;

}  // namespace

Dispatcher::Dispatcher(EventLoop* loop, const Shared& shared, uint64_t seed)
    : worker_(loop, shared.proxy, seed),
      cluster_(&worker_, &shared.cluster, &shared.clock),
      newest_revisions_(shared.cluster.newest_revisions),
      gateway_(shared.gateway),
      local_call_limits_{.max_message_bytes = kMaxLocalRequestBytes,
                         .request_budget = &worker_.retry_memory,
                         .response_budget = &worker_.retry_memory} {}

void Dispatcher::SetRouting(const Routing& routing, const PoolStatsMap& stats) {
  worker_.SetRouting(routing, stats);
  cluster_.OnRoutingChanged();
}

void Dispatcher::OnConnection(ServerConnection* client) {
  const auto state = std::make_shared<ClientState>(client, worker_.options, client_counter_);
  client->service_state = ConnectionState{state, ClientRevisions(&newest_revisions_)};
  worker_.windows.Widen(*state);
}

std::unique_ptr<Exchange> Dispatcher::Begin(const HeaderList& headers, ServerConnection* client) {
  const ProxyOptions& options = worker_.options;
  if (options.intercept) {
    if (std::unique_ptr<Exchange> exchange = options.intercept(headers, client)) return exchange;
  }

  const absl::string_view path = headers.Get(":path");
  const etcd::MethodInfo* const method = etcd::FindMethod(path);
  const bool is_grpc = IsGrpcContentType(headers.Get("content-type")) && !client->uses_http1();
  const auto serve_locally = [&](const etcd::MethodInfo* local_method) {
    return MakeLocalCall(&worker_, local_method, is_grpc, {headers, client, local_call_limits_});
  };
  if (IsOwnHealthCheck(options, headers)) return serve_locally(/*local_method=*/nullptr);

  const std::shared_ptr<const RouteTable>& routes = worker_.routes();
  if (auto [rule, limits] = MatchCall(*routes, path, headers, method, is_grpc); rule != nullptr) {
    PoolContext& pool = worker_.ChoosePool(*rule, headers);
    auto& [state, revisions] = ConnectionState::Of(*client);
    // Even a generic pool may consist of etcd servers.
    if (state->uses_service_port() &&
        (!pool.view->generic || (IsClusterApiPath(path) && !SpansPools(method))))
      return serve_locally(method);

    if (!pool.view->generic) {
      // On the JSON gateway's paths, nodes respond with JSON regardless of the content type. They
      // also limit the size of their messages themselves.
      const bool is_json = etcd::IsGatewayPath(path);
      Call::Args args{pool,           *state,
                      method,         is_grpc && !is_json,
                      {routes, rule}, {.rate_limited_rules = std::move(limits.rate_limited_rules)}};
      if (is_json && cluster_.FindPendingSwitch(pool, method, headers) != nullptr)
        return MakeJsonCallToEtcd(*gateway_, std::move(args), headers, cluster_, revisions);
      return MakeClusterCall(std::move(args), headers, cluster_, revisions);
    }
    if (MayGoToGenericPool(path, *rule, options.role, worker_.HasClusterPool())) {
      return MakeGenericCall(
          {pool, *state, /*method=*/nullptr, is_grpc, {routes, rule}, std::move(limits)});
    }
  }

  // No pool takes the call, so the balancer serves or rejects it.
  if (is_grpc && !SpansPools(method)) {
    routes->unmatched_stats().RecordError(absl::StatusCode::kUnimplemented, path,
                                          /*may_be_misrouted=*/method == nullptr,
                                          worker_.loop.now());
  }
  return serve_locally(method);
}

}  // namespace synod::balancer
