#include "balancer/admin/status_handlers.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/version.h"
#include "common/http/server/health_endpoint.h"
#include "common/http/server/version_endpoint.h"
#include "common/metrics/metrics_endpoint.h"

namespace synod::balancer {
namespace {

// A self-contained status page that polls /state every second. Values are inserted as text, never
// as HTML, because backend names and error messages come from untrusted sources.
constexpr absl::string_view kStatusPageHtml = R"html(<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Synod balancer</title>
<style>
  :root { color-scheme: light dark; --line: #8884; --soft: #888; }
  body { font: 15px/1.45 system-ui, sans-serif; max-width: 76rem; margin: 2rem auto; padding: 0 1rem; }
  h1 { font-size: 1.3rem; margin: 0 0 1rem; }
  #facts { display: flex; flex-wrap: wrap; gap: .6rem 2.2rem; margin-bottom: 1.4rem; }
  #facts div span { display: block; color: var(--soft); font-size: .8rem; }
  .scroll { overflow-x: auto; }
  table { border-collapse: collapse; width: 100%; font-variant-numeric: tabular-nums; }
  th, td { text-align: left; padding: .45rem .8rem .45rem 0; border-bottom: 1px solid var(--line);
           vertical-align: top; }
  th { color: var(--soft); font-weight: 500; font-size: .8rem; white-space: nowrap; }
  .n { text-align: right; white-space: nowrap; }
  .reason { color: var(--soft); font-size: .85rem; max-width: 26rem; }
  .ready { color: #1a8f4c; } .connecting { color: #b07800; } .draining { color: #6a6ad0; }
  .unhealthy, .ejected { color: #c8372d; }
  .state::before { content: "\25CF\00A0"; }
  #error { color: #c8372d; min-height: 1.4em; }
  .generic .cluster-only { display: none; }
  footer { color: var(--soft); font-size: .85rem; margin-top: 1.2rem; }
</style>
</head>
<body>
<h1>Synod balancer</h1>
<div id="facts"></div>
<div class="scroll"><table>
<thead><tr><th>backend<th>state<th class="n">calls/s<th class="n">in flight<th class="n">calls
<th class="n">failures<th class="n">weight<th class="n" id="latency">read
<th class="n cluster-only">write<th class="n cluster-only">applied slot
<th class="n cluster-only">last quorum contact</tr></thead>
<tbody id="backends"></tbody>
</table></div>
<p id="error"></p>
<footer>Latencies are the moving averages used by the "performance" policy. They expire while a backend is
idle. Weights are used only by the weighted and least_request policies.
See also: <a href="/state">/state</a> <a href="/metrics">/metrics</a> <a href="/readyz">/readyz</a></footer>
<noscript>This page requires JavaScript. The same data is available at <a href="/state">/state</a>.</noscript>
<script>
const byId = id => document.getElementById(id);
const formatCount = n => Number(n).toLocaleString("en");
const formatMicros = v => v === null || v === undefined ? "–" : v < 1000 ? v.toFixed(0) + " µs" : (v / 1000).toFixed(1) + " ms";
const formatMillis = v => v < 1000 ? v + " ms" : (v / 1000).toFixed(1) + " s";
let previous = null;

function element(tag, text, className) {
  const node = document.createElement(tag);
  node.textContent = text;
  if (className) node.className = className;
  return node;
}

function fact(label, value, className) {
  const node = element("div", "", className);
  node.append(element("span", label), value);
  return node;
}

function formatRate(total, previousTotal, seconds) {
  return previousTotal === undefined ? "–" : formatCount(Math.max(0, (total - previousTotal) / seconds).toFixed(0));
}

function backendRow(backend, previousTotal, seconds) {
  const node = document.createElement("tr");
  const name = element("td", "");
  name.append(element("strong", backend.name), backend.leader ? " leader" : "");
  if (backend.role && backend.role !== "voter") name.append(" " + backend.role);
  if (backend.zone) name.append(" zone " + backend.zone);
  if (backend.name !== backend.address) name.append(element("div", backend.address, "reason"));
  const state = element("td", "");
  const color = backend.unreachable ? "unhealthy" : backend.state;
  state.append(element("span", backend.state, "state " + color));
  if (backend.reason) state.append(element("div", backend.reason, "reason"));
  node.append(name, state);
  for (const text of [formatRate(backend.calls_total, previousTotal, seconds), formatCount(backend.calls_in_flight),
      formatCount(backend.calls_total), formatCount(backend.failures_total),
      backend.weight === null ? "–" : formatCount(backend.weight), formatMicros(backend.read_latency_us)]) {
    node.append(element("td", text, "n"));
  }
  for (const text of [formatMicros(backend.write_latency_us),
      backend.applied_slot ? formatCount(backend.applied_slot) : "–",
      backend.applied_slot ? formatMillis(backend.quorum_contact_age_ms) + " ago" : "–"]) {
    node.append(element("td", text, "n cluster-only"));
  }
  return node;
}

function render(state, timeMs) {
  const seconds = previous ? (timeMs - previous.timeMs) / 1000 : 1;
  const previousTotals = {};
  for (const backend of previous ? previous.state.backends : []) previousTotals[backend.address] = backend.calls_total;
  document.body.className = state.generic ? "generic" : "";
  byId("latency").textContent = state.generic ? "latency" : "read";
  byId("facts").replaceChildren(
    fact("policy", state.policy),
    fact("backends ready", state.backends.filter(backend => backend.state === "ready").length
      + " of " + state.backends.length),
    fact("writes go to", state.write_routing === "leader"
      ? "the leader, " + (state.leader || "unknown") : "any backend", "cluster-only"),
    fact("cluster", (state.cluster_uuid || "none selected") + ", ballot round " + state.leader_ballot_round,
      "cluster-only"),
    fact("calls/s", formatRate(state.proxy.calls_total, previous ? previous.state.proxy.calls_total : undefined, seconds)),
    fact("calls in flight", formatCount(state.proxy.streams_open)),
    fact("client connections", formatCount(state.proxy.client_connections)),
    fact("rejected", formatCount(state.proxy.rejections_total)),
    fact("transparent retries", formatCount(state.proxy.replays_total)));
  byId("backends").replaceChildren(
    ...state.backends.map(backend => backendRow(backend, previousTotals[backend.address], seconds)));
  previous = { state, timeMs };
}

async function refresh() {
  try {
    const response = await fetch("/state", { cache: "no-store" });
    render(await response.json(), performance.now());
    byId("error").textContent = "";
  } catch (error) {
    byId("error").textContent = "The balancer is not responding (" + error.message + "); the data above is stale.";
  }
  setTimeout(refresh, 1000);
}
refresh();
</script>
</body>
</html>
)html";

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

}  // namespace

std::map<std::string, HttpHandler> MakeStatusHandlers(StateSource source,
                                                      std::function<bool()> is_draining,
                                                      const Clock* clock) {
  std::map<std::string, HttpHandler> handlers;
  handlers["/"] = [](const HttpQuery&) {
    return HttpResponse{.content_type = "text/html; charset=utf-8",
                        .body = std::string(kStatusPageHtml)};
  };
  handlers["/state"] = [source, clock](const HttpQuery&) {
    return HttpResponse{.content_type = "application/json",
                        .body = StateJson(*source.view(), source.diagnosis(), source.counters(),
                                          clock->Monotonic())};
  };
  handlers["/metrics"] = [source, clock](const HttpQuery&) {
    return MakeMetricsResponse(
        CollectMetrics(*source.view(), source.diagnosis(), source.counters(), clock->Monotonic()));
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
  for (const char* path : {"/", "/state", "/healthz"}) handlers.erase(path);
  return handlers;
}

}  // namespace synod::balancer
