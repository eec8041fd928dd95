#include "balancer/admin/console_controls.h"

#include <algorithm>
#include <iterator>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/parse.h"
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
};

constexpr ControlRoute kControlRoutes[] = {
    {"/control/policy", "SetPolicy", "policy",
     [](auto& actions, auto& caller, auto& pool, auto& policy, auto& /*query*/) {
       return actions.SetPolicy(caller, pool, policy);
     }},
    {"/control/weights", "SetWeights", "weights",
     [](auto& actions, auto& caller, auto& pool, auto& text, auto& query) -> AdminActions::Result {
       const absl::StatusOr<WeightMap> weights = ParseWeights(text);
       if (!weights.ok())
         return actions.Audit(caller, "SetWeights", {{"weights", text}}, weights.status());
       const auto replaced = query.find("replaces");
       if (replaced == query.end()) return actions.SetWeights(caller, pool, *weights);
       return actions.ChangeWeights(caller, pool, *weights, SplitList(replaced->second));
     }},
    {"/control/drain", "Drain", "backend",
     [](auto& actions, auto& caller, auto& pool, auto& name, auto& /*query*/) {
       return actions.SetDrained(caller, pool, name, true);
     }},
    {"/control/undrain", "Undrain", "backend",
     [](auto& actions, auto& caller, auto& pool, auto& name, auto& /*query*/) {
       return actions.SetDrained(caller, pool, name, false);
     }},
};

HttpResponse ToHttpResponse(const absl::Status& status) {
  return {.status = HttpStatusFor(status.code()),
          .body = absl::StrCat(status.ok() ? "ok" : status.message(), "\n")};
}

}  // namespace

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
                           std::string(connection->session().PeerName())};
  const AdminActions& actions = options_.actions;
  if (const absl::Status status = Authorize(headers); !status.ok()) {
    const std::string origin(headers.Get("origin"));
    return std::make_unique<EndpointExchange>(
        connection,
        ToHttpResponse(actions.Audit(caller, route->action, {{"origin", origin}}, status)));
  }
  const auto handler = [actions, caller, route](const HttpQuery& query) {
    if (query.count(route->parameter) != 1) {
      const absl::Status error = absl::InvalidArgumentError(
          absl::StrCat("expected one query parameter named ", route->parameter));
      return ToHttpResponse(actions.Audit(caller, route->action, {}, error));
    }
    const std::string pool = query.contains("pool") ? query.find("pool")->second : "";
    return ToHttpResponse(
        route->apply(actions, caller, pool, query.find(route->parameter)->second, query).status());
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
