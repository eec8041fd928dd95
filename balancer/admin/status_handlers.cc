#include "balancer/admin/status_handlers.h"

#include <algorithm>
#include <atomic>
#include <memory>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "balancer/console/files.h"
#include "common/base/version.h"
#include "common/etcd/http_responses.h"
#include "common/metrics/metrics_endpoint.h"

namespace synod::balancer {
namespace {

constexpr absl::string_view kConsolePrefix = "/console/";

// The console may load only its own files, cannot turn strings into markup, and cannot be framed.
constexpr char kContentSecurityPolicy[] =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'";

HttpResponse ConsoleResponse(absl::string_view content_type, absl::string_view body) {
  return {.content_type = std::string(content_type),
          .body = std::string(body),
          .headers = {{"cache-control", "no-store"},
                      {"content-security-policy", kContentSecurityPolicy},
                      {"x-content-type-options", "nosniff"}}};
}

std::string ConsolePath(const ConsoleFile& file) {
  if (file.name == "index.html") return "/";
  if (file.name == "data/index.html") return "/data";
  return absl::StrCat(kConsolePrefix, file.name);
}

bool IsGenericPool(const StateSource& pool) {
  return pool.view()->generic;
}

// Returns true if etcd serves the calls to the default pool.
bool PassesThrough(const std::vector<StateSource>& pools) {
  return FindPool(pools, kEtcdPool).ok();
}

// Returns the reason why the balancer may use neither etcd nor its standby, if there is one.
std::optional<absl::string_view> FindEtcdConflict(const std::vector<StateSource>& pools) {
  const absl::StatusOr<StateSource> standby = FindPool(pools, kDefaultPool);
  return PassesThrough(pools) && standby.ok() ? standby->counters().etcd_conflict : std::nullopt;
}

bool CanServe(const Backend& backend) {
  return backend.state == BackendState::kReady ||
         (backend.is_last_resort && backend.role == BackendRole::kVoter);
}

// A balancer that has just started must not take calls from one that knows the registered backends.
// A pool that is added later does not count, because it would affect all balancers at once.
HttpResponse ReadinessResponse(const std::vector<StateSource>& pools, bool draining,
                               std::atomic<bool>& has_read_registries) {
  if (draining) return {.status = 503, .body = "draining: the balancer is shutting down\n"};
  if (pools.front().awaits_routes)
    return {.status = 503, .body = "no stored routes have been applied; see synodctl lb status\n"};
  for (const StateSource& pool : pools) {
    if (has_read_registries || pool.control == nullptr || !pool.control->AwaitsRegistry()) continue;
    return {.status = 503,
            .body = absl::StrCat("pool ", pool.view()->pool, " has not read its registry yet\n")};
  }
  has_read_registries = true;
  if (const auto conflict = FindEtcdConflict(pools))
    return {.status = 503, .body = absl::StrCat(*conflict, "\n")};

  std::vector<Backend> backends;
  for (const StateSource& pool : pools) {
    if (pool.view()->pool != kDefaultPool || !PassesThrough(pools))
      std::ranges::copy(pool.view()->backends, std::back_inserter(backends));
  }
  const auto available_count = std::ranges::count_if(backends, CanServe);
  if (available_count > 0) {
    return {.body = absl::StrCat(
                "ok: ", available_count,
                available_count == 1 ? " backend available\n" : " backends available\n")};
  }
  HttpResponse response{.status = 503, .body = "no backend available\n"};
  for (const Backend& backend : backends) {
    absl::StrAppend(&response.body, backend.name, " ", backend.StateName(), ": ", backend.reason,
                    "\n");
  }
  return response;
}

// Reports whether the cluster can serve linearizable reads, or serializable reads if the query has
// serializable=true. The format matches a node's /health response.
HttpResponse ClusterHealthResponse(const View& view, const HttpQuery& query) {
  std::vector<std::string> alarms = view.alarms;
  for (const auto& shard : view.shards)
    std::ranges::copy(shard->alarms, std::back_inserter(alarms));
  return MakeHealthResponse(query, alarms, [&](bool serializable) -> std::string {
    if (std::none_of(view.backends.begin(), view.backends.end(), CanServe)) {
      return view.generic ? "NO BACKEND AVAILABLE" : "NO NODE AVAILABLE";
    }
    return serializable || view.generic || view.ConfirmedLeader() != nullptr ? "" : "NO LEADER";
  });
}

}  // namespace

std::map<std::string, HttpHandler> MakeStatusHandlers(PoolSources pools,
                                                      std::function<bool()> is_draining,
                                                      const Clock* clock) {
  std::map<std::string, HttpHandler> handlers;
  for (const ConsoleFile& file : ConsoleFiles()) {
    handlers[ConsolePath(file)] = [file](const HttpQuery&) {
      return ConsoleResponse(file.content_type, file.contents);
    };
  }
  const auto for_pool = [pools](auto respond) {
    return [pools, respond](const HttpQuery& query) {
      const auto name = query.find("pool");
      const absl::StatusOr<StateSource> pool =
          FindPoolOrRoot(pools(), name == query.end() ? "" : name->second);
      if (pool.ok()) return respond(*pool, query);
      return HttpResponse{.status = 404, .body = absl::StrCat(pool.status().message(), "\n")};
    };
  };
  handlers["/state"] = for_pool([pools](const StateSource& pool, const HttpQuery&) {
    return ConsoleResponse("application/json", StateJson(pool, pools()));
  });
  handlers["/history"] = for_pool([pools, clock](const StateSource& pool, const HttpQuery&) {
    return ConsoleResponse("application/json", HistoryJson(pool, pools(), *clock));
  });
  handlers["/diagnosis"] = [pools](const HttpQuery&) {
    if (std::ranges::none_of(pools(), IsGenericPool))
      return HttpResponse{.status = 404, .body = "run synodctl doctor\n"};
    return ConsoleResponse("application/json", CombinedDiagnosisJson(pools()));
  };
  handlers["/metrics"] = [pools](const HttpQuery&) {
    std::vector<prometheus::MetricFamily> families = CollectMetrics(pools());
    AppendProcessMetrics(families);
    return MakeMetricsResponse(families);
  };
  handlers["/healthz"] =
      handlers["/livez"] = [](const HttpQuery&) { return HttpResponse{.body = "ok\n"}; };
  handlers["/health"] = for_pool([pools](const StateSource& pool, const HttpQuery& query) {
    if (const auto etcd = FindPool(pools(), kEtcdPool); etcd.ok() && !query.contains("pool")) {
      if (!FindEtcdConflict(pools())) return ClusterHealthResponse(*etcd->view(), query);
      return MakeHealthResponse(query, {}, [](bool) -> std::string { return "SWITCH CONFLICT"; });
    }
    return ClusterHealthResponse(*pool.view(), query);
  });
  handlers["/version"] = [pools](const HttpQuery&) {
    if (!std::ranges::all_of(pools(), IsGenericPool)) return MakeVersionResponse();
    return HttpResponse{.content_type = "application/json",
                        .body = absl::StrCat("{\"version\":\"", BuildRelease(), "\"}")};
  };
  handlers["/readyz"] = [pools, draining = std::move(is_draining),
                         has_read_registries =
                             std::make_shared<std::atomic<bool>>()](const HttpQuery&) {
    return ReadinessResponse(pools(), draining(), *has_read_registries);
  };
  return handlers;
}

std::map<std::string, HttpHandler> FilterClientPortHandlers(
    std::map<std::string, HttpHandler> handlers) {
  for (const char* path : {"/", "/data", "/state", "/history", "/healthz"}) handlers.erase(path);
  std::erase_if(handlers,
                [](const auto& entry) { return absl::StartsWith(entry.first, kConsolePrefix); });
  return handlers;
}

}  // namespace synod::balancer
