// Entry point of the console. Polls /state and /history and passes the results to the panels.

import { installSortAndFilter, renderBackends } from "./backends.js";
import { renderCharts } from "./charts.js";
import { installControls, renderControls } from "./controls.js";
import { badge, byId, html, render } from "./dom.js";
import { compareNames, formatDateTime } from "./format.js";
import { renderDiagnosis, renderRoutes, renderSummary, renderTimeline } from "./overview.js";
import { renderShards } from "./shards.js";
import { renderTopology } from "./topology.js";

const POLL_INTERVAL_MS = 1000;
const REQUEST_TIMEOUT_MS = 3000;

let state = null;
let history = null;
let stateTime = null;  // When `state` was received, in Unix milliseconds.
let historyKey = null;

async function fetchJson(path) {
  const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
  const response = await fetch(path + location.search, { cache: "no-store", signal });
  if (!response.ok) throw new Error(`HTTP status ${response.status}`);
  return response.json();
}

async function refresh() {
  state = await fetchJson("state");
  stateTime = Date.now();
  state.backends.sort((a, b) => compareNames(a.name, b.name));
  // The history is larger, so it is fetched only if it is likely to have a new sample or event.
  const period = history && Math.floor(stateTime / history.interval_ms);
  const key = [period, state.version, state.diagnosis.verdict].join();
  if (key === historyKey) return;
  try {
    history = await fetchJson("history");
    historyKey = key;
  } catch {
    // The verdict is still current. The next poll requests the history again.
  }
}

function renderPools() {
  byId("pools").hidden = state.pools.length < 2;
  render(byId("pools"), state.pools.map(({ name, shard, verdict }) => html("a", {
    href: `?${new URLSearchParams({ pool: name })}`, "aria-current": name === state.pool,
  }, shard && name.split("/")[0] === "default" ? shard : name, " ", badge(verdict))));
}

function renderPage() {
  renderPools();
  document.body.className = state.generic ? "generic" : "";
  byId("panels").hidden = false;
  byId("data-link").hidden = !state.console_data;
  const cluster = `Cluster ${state.cluster_uuid || "not selected"}`;
  render(byId("identity"), state.generic ? "Generic mode" : cluster, ` · release ${state.release}`);
  renderDiagnosis(state.diagnosis);
  renderShards(state);
  renderSummary(state);
  renderRoutes(state);
  renderTopology(state);
  renderControls(state);
  renderBackends(state);
  renderHistory();
}

function renderHistory() {
  if (!history) return;
  renderTimeline(history.events);
  renderCharts(state, history);
}

function renderLostContact(detail) {
  document.body.classList.add("stale");
  const since = stateTime ? ` since ${formatDateTime(stateTime)}` : "";
  renderDiagnosis({
    verdict: "unknown",
    summary: `Unknown: no contact with the balancer${since}`,
    problems: [{
      severity: "critical",
      title: "The data on this page is out of date",
      detail,
      remedy: "Check that synod-balancer is running and reachable. The page keeps retrying.",
    }],
  });
}

async function poll() {
  try {
    await refresh();
    renderPage();
  } catch (error) {
    renderLostContact(error.name === "TimeoutError" ? "The request timed out" : error.message);
  }
  setTimeout(poll, POLL_INTERVAL_MS);
}

// Browsers suspend the timers of a hidden page, so its data may be old when it reappears.
document.addEventListener("visibilitychange", () => {
  if (stateTime && Date.now() - stateTime > POLL_INTERVAL_MS + REQUEST_TIMEOUT_MS) {
    renderLostContact("The browser suspended this page");
  }
});
window.addEventListener("resize", renderHistory);
byId("range").addEventListener("change", renderHistory);
byId("event-kind").addEventListener("change", renderHistory);
installControls(() => state);
installSortAndFilter(() => state);
poll();
