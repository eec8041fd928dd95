#include "balancer/admin/status_handlers.h"

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "balancer/console/files.h"
#include "common/base/version.h"
#include "common/etcd/http_responses.h"
#include "common/metrics/instruments.h"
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

bool CanServe(const Backend& backend) {
  return backend.state == BackendState::kReady ||
         (backend.is_last_resort && backend.role == BackendRole::kVoter);
}

HttpResponse ReadinessResponse(const View& view, bool draining) {
  if (draining) return {.status = 503, .body = "draining: the balancer is shutting down\n"};
  const auto available_count = std::count_if(view.backends.begin(), view.backends.end(), CanServe);
  if (available_count > 0) {
    return {.body = absl::StrCat(
                "ok: ", available_count,
                available_count == 1 ? " backend available\n" : " backends available\n")};
  }
  HttpResponse response{.status = 503, .body = "no backend available\n"};
  for (const Backend& backend : view.backends) {
    absl::StrAppend(&response.body, backend.name, " ", backend.StateName(), ": ", backend.reason,
                    "\n");
  }
  return response;
}

// Reports whether the cluster can serve linearizable reads, or serializable reads if the query has
// serializable=true. The format matches a node's /health response.
HttpResponse ClusterHealthResponse(const View& view, const HttpQuery& query) {
  return MakeHealthResponse(query, view.alarms, [&](bool serializable) -> std::string {
    if (std::none_of(view.backends.begin(), view.backends.end(), CanServe)) {
      return view.generic ? "NO BACKEND AVAILABLE" : "NO NODE AVAILABLE";
    }
    return serializable || view.generic || view.ConfirmedLeader() != nullptr ? "" : "NO LEADER";
  });
}

prometheus::MetricFamily ConditionMetrics(const TrafficHistory& traffic) {
  using cluster::v1::Condition;
  std::map<Condition::Kind, uint64_t> durations_ms = {{Condition::HIGH_ERROR_RATE, 0},
                                                      {Condition::SLOW_REQUESTS, 0}};
  for (const Condition& condition : traffic.Conditions())
    durations_ms[condition.kind()] = condition.duration_ms();
  prometheus::MetricFamily family = GaugeFamily(
      "synod_balancer_condition_duration_seconds",
      "How long an abnormal condition has lasted, up to 15 minutes, or 0 if it is absent");
  for (const auto& [kind, duration_ms] : durations_ms) {
    AddSample(family, {{"condition", absl::AsciiStrToLower(Condition::Kind_Name(kind))}},
              static_cast<double>(duration_ms) / 1000);
  }
  return family;
}

}  // namespace

std::map<std::string, HttpHandler> MakeStatusHandlers(StateSource source,
                                                      std::function<bool()> is_draining,
                                                      const Clock* clock) {
  std::map<std::string, HttpHandler> handlers;
  for (const ConsoleFile& file : ConsoleFiles()) {
    const std::string path =
        file.name == "index.html" ? "/" : absl::StrCat(kConsolePrefix, file.name);
    handlers[path] = [file](const HttpQuery&) {
      return ConsoleResponse(file.content_type, file.contents);
    };
  }
  handlers["/state"] = [source](const HttpQuery&) {
    return ConsoleResponse("application/json", StateJson(source));
  };
  handlers["/history"] = [source, clock](const HttpQuery&) {
    return ConsoleResponse("application/json", HistoryJson(source, *clock));
  };
  handlers["/metrics"] = [source](const HttpQuery&) {
    std::vector<prometheus::MetricFamily> families =
        CollectMetrics(*source.view(), source.diagnosis(), source.counters());
    families.push_back(ConditionMetrics(*source.traffic));
    AppendProcessMetrics(families);
    return MakeMetricsResponse(families);
  };
  handlers["/healthz"] =
      handlers["/livez"] = [](const HttpQuery&) { return HttpResponse{.body = "ok\n"}; };
  handlers["/health"] = [source](const HttpQuery& query) {
    return ClusterHealthResponse(*source.view(), query);
  };
  handlers["/version"] = [source](const HttpQuery&) {
    if (!source.view()->generic) return MakeVersionResponse();
    return HttpResponse{.content_type = "application/json",
                        .body = absl::StrCat("{\"version\":\"", BuildRelease(), "\"}")};
  };
  handlers["/readyz"] = [source, draining = std::move(is_draining)](const HttpQuery&) {
    return ReadinessResponse(*source.view(), draining());
  };
  return handlers;
}

std::map<std::string, HttpHandler> FilterClientPortHandlers(
    std::map<std::string, HttpHandler> handlers) {
  for (const char* path : {"/", "/state", "/history", "/healthz"}) handlers.erase(path);
  std::erase_if(handlers,
                [](const auto& entry) { return absl::StartsWith(entry.first, kConsolePrefix); });
  return handlers;
}

}  // namespace synod::balancer
