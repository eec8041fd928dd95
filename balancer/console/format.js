// Formats measurements for display. A missing measurement is null and appears as a dash.

const MISSING = "–";
const integers = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const threeDigits = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const times = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const days = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

export const formatCount = count => count === null ? MISSING : integers.format(count);
export const formatRate = rate => compact.format(Math.round(rate * 100) / 100);
export const formatTime = unixMs => times.format(unixMs);
export const pluralize = (count, noun) => `${formatCount(count)} ${noun}${count === 1 ? "" : "s"}`;

export function formatPercent(fraction) {
  return fraction > 0 && fraction < 0.01 ? "<1%" : `${Math.round(100 * fraction)}%`;
}

export function formatLatency(microseconds) {
  if (microseconds === null) return MISSING;
  if (microseconds < 999.5) return `${integers.format(microseconds)} µs`;
  if (microseconds < 999_500) return `${threeDigits.format(microseconds / 1e3)} ms`;
  return `${threeDigits.format(microseconds / 1e6)} s`;
}

export function formatBytes(bytes) {
  if (bytes === null) return MISSING;
  const units = ["B", "kB", "MB", "GB", "TB"];  // As in synodctl.
  const exponent = Math.min(Math.floor(Math.log10(Math.max(bytes, 1)) / 3), units.length - 1);
  return `${threeDigits.format(bytes / 1000 ** exponent)} ${units[exponent]}`;
}

// Includes the day unless it is today.
export function formatDateTime(unixMs) {
  const isToday = new Date(unixMs).toDateString() === new Date().toDateString();
  return isToday ? formatTime(unixMs) : `${days.format(unixMs)}, ${formatTime(unixMs)}`;
}

// Sorts n2 before n10.
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

// Returns the CSS class that gives a backend the same color in every panel.
export function backendTone(state, name) {
  const SERIES_COLORS = 6;
  const index = state.backends.findIndex(backend => backend.name === name);
  return index < 0 ? "unknown" : `series-${index % SERIES_COLORS}`;
}

// Returns the state to display. A damaged member still receives calls, so the balancer regards it
// as ready.
export function displayState(state, backend) {
  const isDamaged = state.diagnosis.problems.some(({ kind, member }) =>
    member === backend.name && ["member_damaged", "failing_disk"].includes(kind));
  return isDamaged && backend.state === "ready" ? "damaged" : backend.state;
}
