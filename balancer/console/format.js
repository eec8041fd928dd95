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
  if (fraction > 0 && fraction < 0.01) return "<1%";
  return fraction >= 0.995 && fraction < 0.99999 ? ">99%" : `${Math.round(100 * fraction)}%`;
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

const SERIES_COLORS = 6;
const seriesTones = new Map([["none", "unknown"]]);  // The calls that reached no backend.

// Returns the CSS class that gives a backend or a shard the same color in every panel. The color
// does not change when others come or go.
export function seriesTone(name) {
  if (!seriesTones.has(name)) {
    seriesTones.set(name, `series-${(seriesTones.size - 1) % SERIES_COLORS}`);
  }
  return seriesTones.get(name);
}
