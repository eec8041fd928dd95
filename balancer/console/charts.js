// Turns the balancer's history into the throughput, latency and error charts.

import { byId } from "./dom.js";
import { compareNames, formatLatency, formatRate, seriesTone } from "./format.js";
import { currentSample } from "./model.js";
import { TimeChart } from "./time_chart.js";

const MIN_RANGE_MS = 120_000;
// There are more statuses than colors, so the rare ones share theirs.
const ERROR_TONES = {
  UNAVAILABLE: "critical", DEADLINE_EXCEEDED: "warning", INTERNAL: "degraded",
  RESOURCE_EXHAUSTED: "series-2", INVALID_ARGUMENT: "series-0", NOT_FOUND: "series-1",
  UNAUTHENTICATED: "series-3", PERMISSION_DENIED: "series-4", FAILED_PRECONDITION: "series-5",
  OUT_OF_RANGE: "series-0", ALREADY_EXISTS: "series-1", ABORTED: "series-4",
  UNIMPLEMENTED: "series-5", DATA_LOSS: "degraded", UNKNOWN: "unknown",
};

const throughput = new TimeChart(byId("throughput"), {
  title: "Throughput", unit: "calls/s", emptyText: "No calls",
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
  const rates = samples.map(sample => new Map(Object.entries(sample[field] ?? {})));
  const keys = [...new Set(rates.flatMap(rate => [...rate.keys()]))].sort(compareNames);
  return keys.map(key =>
    ({ label: key, tone: toneOf(key), values: rates.map(rate => rate.get(key) ?? 0) }));
}

function latencySeries(samples, generic) {
  const fields = generic
    ? { "p50": "read_latency_us", "p99": "read_latency_p99_us" }
    : { "read p50": "read_latency_us", "read p99": "read_latency_p99_us",
        "write p50": "write_latency_us", "write p99": "write_latency_p99_us" };
  return Object.entries(fields).map(([label, field], i) =>
    ({ label, tone: `series-${i}`, values: samples.map(sample => sample[field]) }));
}

// Each chart ends with the figures that the other panels show. `end` is the balancer's time.
export function renderCharts(model, history, end) {
  // The axis is shorter while the balancer has little history.
  const oldest = Math.min(history.samples[0]?.time_ms ?? end, end - MIN_RANGE_MS);
  const start = Math.max(oldest, end - byId("range").value * 60_000);
  const samples = [
    ...history.samples.filter(sample => sample.time_ms >= start), currentSample(model, end),
  ];
  const axis = { start, end, times: samples.map(sample => sample.time_ms) };
  throughput.show(axis,
    seriesByKey(samples, model.allShards ? "calls_by_shard" : "calls_by_backend", seriesTone));
  latency.show(axis, latencySeries(samples, model.generic));
  errors.show(axis, seriesByKey(samples, "errors_by_code", code => ERROR_TONES[code]));
}
