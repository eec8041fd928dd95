// The table of backends.

import { drainButton } from "./controls.js";
import { badge, byId, html, note, render, strong } from "./dom.js";
import { compareNames, formatCount, formatLatency, formatPercent, formatRate } from "./format.js";

function identity({ name, shard, address, zone, release }) {
  const details = [shard.name, address !== name && address, zone && `zone ${zone}`, release];
  return [strong(name), note(details.filter(Boolean).join(" · "))];
}

function describeState({ state, drained, reason }) {
  return [badge(state), drained && state !== "draining" && [" ", badge("drained", "draining")],
    note(reason)];
}

const latencies = (p50, p99) => (p50 === null ? [p50] : [p50, p99]).map(formatLatency).join(" / ");

let order = { label: "Backend", direction: 1 };

function compare(a, b) {
  return typeof a === "string" ? compareNames(a, b) : (a ?? -1) - (b ?? -1);
}

function header([label, field]) {
  if (!field) return html("th", {}, label);
  const direction = order.direction > 0 ? "ascending" : "descending";
  return html("th", label === order.label ? { "aria-sort": direction } : {},
    html("button", { "data-sort": label }, label));
}

function matchesFilter({ name, shard, address, zone, state, reason, share_reason }) {
  const text = [name, shard.name, address, zone, state, reason, share_reason].join(" ");
  return byId("filter").value.toLowerCase().split(" ")
    .every(word => text.toLowerCase().includes(word));
}

export function renderBackends(model) {
  // A column has a label, the field to sort by, and a function that returns its cell.
  const columns = [
    ["Backend", "position", identity],
    ["State", "state", describeState],
    ["Share", "share", b => [formatPercent(b.share), note(b.share_reason)]],
    ["Calls/s", "calls_per_second", b => formatRate(b.calls_per_second)],
    ["Errors/s", "errors_per_second", b => formatRate(b.errors_per_second)],
    [`${model.generic ? "Latency" : "Read"} p50 / p99`, "read_latency_us",
      b => latencies(b.read_latency_us, b.read_latency_p99_us)],
    !model.generic && ["Write p50 / p99", "write_latency_us",
      b => latencies(b.write_latency_us, b.write_latency_p99_us)],
    ["In flight", "calls_in_flight", b => formatCount(b.calls_in_flight)],
    ["Failed / all attempts", "failures_total",
      b => [b.failures_total, b.calls_total].map(formatCount).join(" / ")],
    ["Weight", "weight", b => formatCount(b.weight)],
    model.console_controls && ["Action", null, drainButton],
  ].filter(Boolean);
  const [, field] = columns.find(([label]) => label === order.label) ?? columns[0];
  const backends = model.backends
    .map((backend, position) => ({ ...backend, position }))
    .filter(matchesFilter)
    .sort((a, b) => order.direction * compare(a[field], b[field]));
  render(byId("backends"),
    html("thead", {}, html("tr", {}, columns.map(header))),
    html("tbody", {}, backends.map(backend => html("tr", { "data-key": backend.key },
      columns.map(([label, , cell]) => html("td", { "data-label": label }, cell(backend)))))));
  render(byId("no-backends"), backends.length === 0 &&
    (model.backends.length > 0 ? "No backend matches the filter." : "The pool has no backends."));
}

export function installSortAndFilter(getModel) {
  byId("filter").addEventListener("input", () => renderBackends(getModel()));
  byId("backends").addEventListener("click", event => {
    const label = event.target.dataset.sort;
    if (!label) return;
    order = { label, direction: label === order.label ? -order.direction : -1 };
    renderBackends(getModel());
  });
}
