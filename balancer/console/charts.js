// Turns the balancer's history into the throughput, latency and error charts.

import { byId } from "./dom.js";
import { backendTone, compareNames, formatLatency, formatRate } from "./format.js";
import { TimeChart } from "./time_chart.js";

const MIN_RANGE_MS = 120_000;
const ERROR_TONES = ["critical", "warning", "series-3", "degraded", "series-2", "series-5"];

const throughput = new TimeChart(byId("throughput"), {
  title: "Throughput", unit: "calls/s by backend", emptyText: "No calls",
  format: formatRate, stacked: true,
});
const latency = new TimeChart(byId("latency"), {
  title: "Latency", unit: "logarithmic scale", emptyText: "No calls",
  format: formatLatency, logarithmic: true,
});
const errors = new TimeChart(byId("errors"), {
  title: "Errors", unit: "calls/s by status", emptyText: "No errors",
  format: formatRate, stacked: true,
});

// Returns one series for each key that occurs in the samples' `field`.
function seriesByKey(samples, field, toneOf) {
  const rates = samples.map(sample => new Map(Object.entries(sample[field])));
  const keys = [...new Set(rates.flatMap(rate => [...rate.keys()]))].sort(compareNames);
  return keys.map((key, i) =>
    ({ label: key, tone: toneOf(key, i), values: rates.map(rate => rate.get(key) ?? 0) }));
}

function latencySeries(samples, generic) {
  const fields = generic
    ? { "p50": "read_latency_us", "p99": "read_latency_p99_us" }
    : { "read p50": "read_latency_us", "read p99": "read_latency_p99_us",
        "write p50": "write_latency_us", "write p99": "write_latency_p99_us" };
  return Object.entries(fields).map(([label, field], i) =>
    ({ label, tone: `series-${i}`, values: samples.map(sample => sample[field]) }));
}

export function renderCharts(state, history) {
  const end = history.time_ms;
  // The axis is shorter while the balancer has little history.
  const oldest = Math.min(history.samples[0]?.time_ms ?? end, end - MIN_RANGE_MS);
  const start = Math.max(oldest, end - byId("range").value * 60_000);
  const samples = history.samples.filter(sample => sample.time_ms >= start);
  const axis = { start, end, times: samples.map(sample => sample.time_ms) };
  throughput.show(axis, seriesByKey(samples, "calls_by_backend", name => backendTone(state, name)));
  latency.show(axis, latencySeries(samples, state.generic));
  errors.show(axis,
    seriesByKey(samples, "errors_by_code", (code, i) => ERROR_TONES[i % ERROR_TONES.length]));
}
