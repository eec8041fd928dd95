// The table of backends.

import { drainButton } from "./controls.js";
import { badge, byId, html, note, render, strong } from "./dom.js";
import { formatCount, formatLatency, formatRate } from "./format.js";

function identity({ name, address, zone, release }) {
  const details = [address !== name && address, zone && `zone ${zone}`, release];
  return [strong(name), note(details.filter(Boolean).join(" · "))];
}

const latencies = (p50, p99) => (p50 === null ? [p50] : [p50, p99]).map(formatLatency).join(" / ");

export function renderBackends(state) {
  const columns = [
    ["Backend", identity],
    ["State", b => [badge(b.state), note(b.reason)]],
    ["Share", b => [`${(100 * b.share).toFixed(1)}%`, note(b.share_reason)]],
    ["Calls/s", b => formatRate(b.calls_per_second)],
    ["Errors/s", b => formatRate(b.errors_per_second)],
    [`${state.generic ? "Latency" : "Read"} p50 / p99`,
      b => latencies(b.read_latency_us, b.read_latency_p99_us)],
    !state.generic &&
      ["Write p50 / p99", b => latencies(b.write_latency_us, b.write_latency_p99_us)],
    ["In flight", b => formatCount(b.calls_in_flight)],
    ["Failed / all attempts", b => [b.failures_total, b.calls_total].map(formatCount).join(" / ")],
    ["Weight", b => formatCount(b.weight)],
    state.console_controls && ["Action", drainButton],
  ].filter(Boolean);
  render(byId("backends"),
    html("thead", {}, html("tr", {}, columns.map(([label]) => html("th", {}, label)))),
    html("tbody", {}, state.backends.map(backend => html("tr", {},
      columns.map(([label, cell]) => html("td", { "data-label": label }, cell(backend)))))));
}
