// Entry point of the console. Polls /state and /history and passes the results to the panels.

import { installSortAndFilter, renderBackends } from "./backends.js";
import { pollBalancers } from "./balancers.js";
import { renderCharts } from "./charts.js";
import { installControls, renderControls } from "./controls.js";
import { badge, byId, html, render } from "./dom.js";
import { formatDateTime } from "./format.js";
import { poolLink, toModel } from "./model.js";
import { renderDiagnosis, renderRoutes, renderSummary, renderTimeline } from "./overview.js";
import { renderShards } from "./shards.js";
import { renderTopology } from "./topology.js";

const POLL_INTERVAL_MS = 1000;
const REQUEST_TIMEOUT_MS = 3000;

let model = null;
let modelTime = null;  // When the state was received, in Unix milliseconds.
let history = null;
let historyTime = null;
let historyKey = null;

// If the balancer responds with an error, the exception has its HTTP `status`.
async function fetchJson(path) {
  const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
  const response = await fetch(path + location.search, { cache: "no-store", signal });
  if (response.ok) return response.json();
  const message = (await response.text()).slice(0, 500) || `HTTP status ${response.status}`;
  throw Object.assign(new Error(message), { status: response.status });
}

async function refresh() {
  model = toModel(await fetchJson("state"));
  modelTime = Date.now();
  // The history is larger, so it is fetched only if it is likely to have a new sample or event.
  const period = history && Math.floor(modelTime / history.interval_ms);
  const key = [period, model.version, model.diagnosis.verdict].join();
  if (key === historyKey) return;
  try {
    history = await fetchJson("history");
    historyTime = Date.now();
    historyKey = key;
  } catch {
    // The verdict is still current. The next poll requests the history again.
  }
}

// A sharded cluster has one tab for all shards, and one for each.
function renderTabs() {
  const tabs = model.pools.flatMap(({ name, shard, verdict, root_verdict }) => {
    const [cluster] = name.split("/");
    const label = text => cluster === "default" ? text : `${cluster}: ${text}`;
    if (!root_verdict) return [[name, shard ? label(shard) : name, verdict]];
    return [[name, label("All shards"), verdict], [`${name}/root`, label("root"), root_verdict]];
  });
  byId("pools").hidden = tabs.length < 2;
  render(byId("pools"), tabs.map(([name, label, verdict]) => html("a",
    { href: poolLink(name), "aria-current": name === model.tab, "data-key": name },
    label, " ", badge(verdict))));
}

function renderPage() {
  renderTabs();
  document.body.className = model.generic ? "generic" : "";
  byId("panels").hidden = false;
  byId("data-link").hidden = !model.console_data;
  const cluster = `Cluster ${model.cluster_uuid || "not selected"}`;
  render(byId("identity"), model.generic ? "Generic mode" : cluster, ` · release ${model.release}`);
  renderDiagnosis(model.diagnosis);
  renderShards(model);
  renderSummary(model);
  renderRoutes(model);
  renderTopology(model);
  renderControls(model);
  renderBackends(model);
  renderHistory();
}

function renderHistory() {
  if (!history) return;
  renderTimeline(history.events);
  renderCharts(model, history, history.time_ms + Math.max(modelTime - historyTime, 0));
}

function renderUnknown(summary, title, detail, remedy) {
  document.body.classList.add("stale");
  for (const element of byId("pools").querySelectorAll(".badge")) {
    element.replaceWith(badge("unknown"));
  }
  renderDiagnosis({
    verdict: "unknown",
    summary: `Unknown: ${summary}`,
    problems: [{ severity: "critical", title, detail, remedy }],
  });
}

function renderFailure({ name, message, status }) {
  const outOfDate = "The data on this page is out of date";
  if (status === 404) {
    byId("panels").hidden = byId("pools").hidden = true;
    renderUnknown("the balancer has no such pool", "The pool has been removed, or never existed",
      message, html("a", { href: "./" }, "Open the first page"));
  } else if (status) {
    renderUnknown(`the request failed with HTTP status ${status}`, outOfDate, message,
      "Check the balancer's log, and any proxy in front of it. The page keeps retrying.");
  } else {
    const since = modelTime ? ` since ${formatDateTime(modelTime)}` : "";
    renderUnknown(`no contact with the balancer${since}`, outOfDate,
      name === "TimeoutError" ? "The request timed out" : message,
      "Check that synod-balancer is running and reachable. The page keeps retrying.");
  }
}

async function poll() {
  try {
    await refresh().then(renderPage, renderFailure);
  } catch (error) {
    renderUnknown("this page has failed", "The page cannot show the balancer's state",
      error.message, "Reload the page. The balancer may have been upgraded.");
  }
  setTimeout(poll, POLL_INTERVAL_MS);
}

// Browsers suspend the timers of a hidden page, so its data may be old when it reappears.
document.addEventListener("visibilitychange", () => {
  if (modelTime && Date.now() - modelTime > POLL_INTERVAL_MS + REQUEST_TIMEOUT_MS) {
    renderUnknown(`no update since ${formatDateTime(modelTime)}`, "The browser suspended this page",
      "", "Wait for the next update.");
  }
});
window.addEventListener("resize", renderHistory);
byId("state-link").search = location.search;
byId("range").addEventListener("change", renderHistory);
byId("event-kind").addEventListener("change", renderHistory);
installControls(() => model);
installSortAndFilter(() => model);
poll();
pollBalancers();
