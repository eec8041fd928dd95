// The verdict, the row of key figures, the routes and the timeline.

import { badge, byId, html, note, render, renderTable, strong } from "./dom.js";
import {
  formatCount, formatDateTime, formatLatency, formatPercent, formatRate, pluralize,
} from "./format.js";

// A runbook's anchor is the kind of its problem, except for one that is named after its alert.
export function runbookLink(kind) {
  const anchor = kind === "stale_archive" ? "archive-lagging" : kind.replaceAll("_", "-");
  return html("a", { href: `console/runbooks.html#${anchor}` }, "Runbook");
}

export function renderDiagnosis({ verdict, summary, problems }) {
  document.title = `${verdict[0].toUpperCase()}${verdict.slice(1)} · Synod console`;
  // The summary contains a running duration, so a screen reader gets it only once per verdict.
  if (byId("diagnosis").className !== verdict) render(byId("announcement"), summary);
  byId("diagnosis").className = verdict;
  render(byId("verdict"), summary);
  render(byId("problems"), problems.map(problem => html("li",
    { "data-key": `${problem.kind} ${problem.member}` },
    html("p", {}, badge(problem.severity), strong(problem.title)),
    note(problem.detail),
    html("p", {}, problem.remedy, problem.kind && [" ", runbookLink(problem.kind)]))));
}

export function figure(label, value, detail, isAbnormal = false) {
  return html("div", {},
    html("dt", {}, label),
    html("dd", { class: isAbnormal ? "value critical" : "value" }, value),
    html("dd", { class: "note" }, detail));
}

function latencyFigure(label, p50, p99) {
  const detail = p99 === null ? "no recent calls" : `p99 ${formatLatency(p99)}`;
  return figure(`${label}, p50`, formatLatency(p50), detail);
}

function leaderFigure({ allShards, shards, leader, leader_ballot_round }) {
  if (!allShards) {
    return figure("Leader", leader || "None",
      `${leader ? "" : "last "}ballot ${leader_ballot_round}`, !leader);
  }
  const missing = shards.filter(shard => !shard.leader).map(shard => shard.name);
  return figure("Shards with a leader", `${shards.length - missing.length} of ${shards.length}`,
    missing.length > 0 ? `none in ${missing.join(", ")}` : "none missing", missing.length > 0);
}

export function renderSummary(model) {
  const { backends, generic, proxy } = model;
  const ready = backends.filter(backend => backend.state === "ready").length;
  const down = backends.filter(backend => backend.state === "down").length;
  const errorShare = proxy.errors_per_second / proxy.calls_per_second || 0;
  render(byId("summary"),
    figure("Backends ready", `${ready} of ${backends.length}`, `${down || "none"} down`,
      down > 0 || ready === 0),
    !generic && leaderFigure(model),
    figure("Calls per second", formatRate(proxy.calls_per_second),
      `${formatCount(proxy.streams_open)} open, ` +
      pluralize(proxy.client_connections, "connection")),
    latencyFigure(generic ? "Latency" : "Read latency",
      proxy.read_latency_us, proxy.read_latency_p99_us),
    !generic && latencyFigure("Write latency", proxy.write_latency_us, proxy.write_latency_p99_us),
    figure("Errors per second", formatRate(proxy.errors_per_second),
      `${formatPercent(errorShare)} of calls`, errorShare >= 0.01));
}

// Only a split has weights.
function describeTarget({ pool, weight, total_weight }) {
  return [pool, weight < total_weight &&
    note(`weight ${formatCount(weight)} (${formatPercent(weight / total_weight)})`)];
}

export function renderRoutes({ routes, generic }) {
  const isTrivial = routes.length < 2 && !generic;
  byId("routes-panel").hidden = isTrivial;
  renderTable(byId("routes"), [
    ["Route", r => [html("code", {}, r.route), " ", r.is_failing && badge("failing", "critical")]],
    ["Pool", describeTarget],
    ["Calls", r => formatCount(r.calls)],
    ["Errors", r => formatCount(r.errors)],
    ["Last error", r => note(r.last_error)],
  ], isTrivial ? [] : routes, r => `${r.route} ${r.pool}`);
}

// The detail of an election has one sentence per step, such as a member's Promise.
function describeEvent({ kind, detail }) {
  const steps = kind === "election" ? detail.split(/(?<=\.) /) : [];
  if (steps.length < 2) return note(detail);
  return html("ul", { class: "steps note" }, steps.map(step => html("li", {}, step)));
}

export function renderTimeline(events) {
  const kind = byId("event-kind").value;
  const items = events.filter(event => !kind || event.kind === kind).reverse().map(event =>
    html("li", { class: `event ${event.severity}`, "data-key": `${event.time_ms} ${event.title}` },
      html("div", {}, event.shard && [badge(event.shard, "unknown"), " "], event.title),
      html("time", { class: "note" }, formatDateTime(event.time_ms)),
      event.detail && describeEvent(event)));
  render(byId("timeline"), items.length > 0 ? items : html("li", { class: "note" }, "No events"));
}
