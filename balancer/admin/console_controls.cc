#include "balancer/admin/console_controls.h"

#include <algorithm>
#include <atomic>
#include <iterator>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "common/grpc/gateway/gateway_errors.h"
#include "common/http/server/endpoint_exchange.h"

namespace synod::balancer {
namespace {

struct ControlRoute {
  absl::string_view path;
  absl::string_view action;  // For the audit log.
  const char* parameter;
  AdminActions::Result (*apply)(const AdminActions&, const AdminCaller&, const std::string& pool,
                                const std::string& value, const HttpQuery& query);
  bool is_repeatable = false;  // The parameter may appear more than once.
};

// Returns a request of the admin service with the parameters that all changes have.
template <class Request>
Request MakeRequest(const std::string& pool, const HttpQuery& query) {
  Request request;
  request.set_pool(pool);
  request.set_local(query.contains("local"));
  return request;
}

v1::DrainRequest MakeDrainRequest(const std::string& pool, const std::string& backend,
                                  const HttpQuery& query) {
  auto request = MakeRequest<v1::DrainRequest>(pool, query);
  request.set_backend(backend);
  return request;
}

// Returns the values of a repeated parameter, in the order of the request.
std::vector<std::string> ValuesOf(const HttpQuery& query, const std::string& name) {
  std::vector<std::string> values;
  for (auto [entry, end] = query.equal_range(name); entry != end; ++entry)
    values.push_back(entry->second);
  return values;
}

AdminActions::Result ApplyWeights(const AdminActions& actions, const AdminCaller& caller,
                                  const std::string& pool, const std::string& /*first_weights*/,
                                  const HttpQuery& query) {
  const std::vector<std::string> texts = ValuesOf(query, "weights");
  const std::vector<std::string> pools = ValuesOf(query, "pool");
  const std::vector<std::string> replaced = ValuesOf(query, "replaces");
  if (texts.size() > 1 && (pools.size() != texts.size() || replaced.size() != texts.size())) {
    return actions.Audit(
        caller, "SetWeights", {},
        absl::InvalidArgumentError("expected pool, weights and replaces once for each pool"));
  }

  std::vector<WeightChange> changes;
  for (size_t i = 0; i < texts.size(); ++i) {
    const absl::StatusOr<WeightMap> weights = ParseWeights(texts[i]);
    if (!weights.ok())
      return actions.Audit(caller, "SetWeights", {{"weights", texts[i]}}, weights.status());
    if (replaced.empty()) {
      auto request = MakeRequest<v1::SetWeightsRequest>(pool, query);
      request.mutable_weights()->insert(weights->begin(), weights->end());
      return actions.SetWeights(caller, request);
    }
    changes.push_back({pools.empty() ? "" : pools[i], *weights, SplitList(replaced[i])});
  }
  return actions.ChangeWeights(caller, changes, query.contains("local"));
}

constexpr ControlRoute kControlRoutes[] = {
    {"/control/policy", "SetPolicy", "policy",
     [](auto& actions, auto& caller, auto& pool, auto& policy, auto& query) {
       auto request = MakeRequest<v1::SetPolicyRequest>(pool, query);
       request.set_policy(policy);
       return actions.SetPolicy(caller, request);
     }},
    {"/control/weights", "SetWeights", "weights", ApplyWeights, /*is_repeatable=*/true},
    {"/control/drain", "Drain", "backend",
     [](auto& actions, auto& caller, auto& pool, auto& name, auto& query) {
       return actions.Drain(caller, MakeDrainRequest(pool, name, query));
     }},
    {"/control/undrain", "Undrain", "backend",
     [](auto& actions, auto& caller, auto& pool, auto& name, auto& query) {
       return actions.Undrain(caller, MakeDrainRequest(pool, name, query));
     }},
};

HttpResponse ToHttpResponse(const absl::Status& status) {
  return {.status = HttpStatusFor(status.code()),
          .body = absl::StrCat(status.ok() ? "ok" : status.message(), "\n")};
}

// A change that some balancers have not confirmed is not a success.
absl::Status StatusOf(const AdminActions::Result& result) {
  RETURN_IF_ERROR(result.status());
  for (const v1::Balancer& balancer : result->balancers.balancers()) {
    if (balancer.shortfall().empty()) continue;
    return absl::DeadlineExceededError(absl::StrCat("the change is stored, but balancer ",
                                                    balancer.name(), " ", balancer.shortfall()));
  }
  return absl::OkStatus();
}

}  // namespace

HttpHandler MakeBalancerListHandler(AdminActions actions) {
  // Reading the list may block for seconds, and must not occupy the threads of the health probes.
  return [actions, is_reading = std::make_shared<std::atomic<bool>>()](const HttpQuery&) {
    if (is_reading->exchange(true))
      return HttpResponse{.status = 503, .body = "the list is being read; try again\n"};
    const v1::BalancerList list = actions.ListBalancers({"console", "", ""});
    *is_reading = false;
    return HttpResponse{.content_type = "application/json",
                        .body = BalancerListJson(list),
                        .headers = {{"cache-control", "no-store"}}};
  };
}

std::unique_ptr<Exchange> ConsoleControls::Begin(const HeaderList& headers,
                                                 ServerConnection* connection) const {
  const absl::string_view target = headers.Get(":path");
  const ControlRoute* const route =
      std::ranges::find(kControlRoutes, target.substr(0, target.find('?')), &ControlRoute::path);
  if (headers.Get(":method") != "POST" || route == std::end(kControlRoutes)) {
    return std::make_unique<EndpointExchange>(
        connection, HttpResponse{.status = 405, .body = "method not allowed; use GET\n"});
  }
  const AdminCaller caller{"console", connection->host(),
                           std::string(connection->session().PeerName()),
                           PercentDecode(headers.Get(etcd::kOperatorUserKey)),
                           PercentDecode(headers.Get(etcd::kOperatorPasswordKey))};
  const AdminActions& actions = options_.actions;
  if (const absl::Status status = Authorize(headers); !status.ok()) {
    const std::string origin(headers.Get("origin"));
    return std::make_unique<EndpointExchange>(
        connection,
        ToHttpResponse(actions.Audit(caller, route->action, {{"origin", origin}}, status)));
  }
  const auto handler = [actions, caller, route](const HttpQuery& query) {
    const size_t count = query.count(route->parameter);
    if (count == 0 || (count > 1 && !route->is_repeatable)) {
      const absl::Status error = absl::InvalidArgumentError(
          absl::StrCat("expected one query parameter named ", route->parameter));
      return ToHttpResponse(actions.Audit(caller, route->action, {}, error));
    }
    const std::string pool = query.contains("pool") ? query.find("pool")->second : "";
    return ToHttpResponse(
        StatusOf(route->apply(actions, caller, pool, query.find(route->parameter)->second, query)));
  };
  return std::make_unique<EndpointExchange>(connection, options_.endpoints.get(), handler);
}

absl::Status ConsoleControls::Authorize(const HeaderList& headers) const {
  if (!options_.enabled) {
    return absl::PermissionDeniedError(
        "the console is read-only; start the balancer with --console-controls");
  }
  return CheckSentByConsole(headers, options_.hosts);
}

absl::Status CheckSentByConsole(const HeaderList& headers, const AllowedHosts& hosts) {
  if (headers.Get("origin").empty() || !AllowedOrigins().Allows(headers)) {
    return absl::PermissionDeniedError(
        "the Origin header does not match this server; use the console or synodctl");
  }
  if (!hosts.RulesOutRebinding(headers)) {
    return absl::PermissionDeniedError(
        "the request is not allowed under this host name; list it in --host-whitelist, or use an "
        "IP address or TLS");
  }
  return absl::OkStatus();
}

}  // namespace synod::balancer
