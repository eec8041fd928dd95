// The prefixes and the clients with the highest load. Requires the root role.

import { byId, html, note, render } from "../dom.js";
import { formatBytes, formatPercent, formatRate } from "../format.js";
import { call } from "./api.js";
import { errorNote, keyText, link } from "./widgets.js";

const MAX_ENTRIES = 12;
const MIN_REMAINING_SHARE = 0.001;  // Hides rounding errors.

function entryName(by, name) {
  if (!name) return html("span", {}, by === "PREFIX" ? "(no common prefix)" : "(anonymous)");
  return by === "PREFIX" ? link("prefix", name, keyText(name)) : keyText(name);
}

function entryItem(label, {
  name = "", level = 0, share = 0, reads_per_second = 0, writes_per_second = 0,
  request_bytes_per_second = 0, response_bytes_per_second = 0,
}) {
  const bytes = formatBytes(request_bytes_per_second + response_bytes_per_second);
  return html("li", { class: `gauge info level-${level}`, "data-key": name },
    label, html("span", {}, formatPercent(share)),
    html("progress", { value: share, "aria-label": "Share of the load" }),
    note(`${formatRate(reads_per_second)} reads/s · ${formatRate(writes_per_second)} writes/s · ` +
      `${bytes}/s`));
}

// Returns the part of `total` that no entry includes.
function remainderOf(total, entries) {
  const outermost = entries.filter(entry => !entry.level);
  return Object.fromEntries(Object.entries(total).map(([field, value]) =>
    [field, Math.max(outermost.reduce((rest, entry) => rest - (entry[field] ?? 0), value), 0)]));
}

async function describeLoad(by) {
  const { entries = [], total = {}, missing } =
    await call("store/load", { by, limit: MAX_ENTRIES }, { timeoutSeconds: 5 });
  const items = entries.map(entry => entryItem(entryName(by, atob(entry.name ?? "")), entry));
  const remainder = remainderOf(total, entries);
  if (remainder.share >= MIN_REMAINING_SHARE) {
    const label = by === "PREFIX" ? "(calls without keys, other prefixes)" : "(others)";
    items.push(entryItem(html("span", {}, label), remainder));
  }
  return [
    missing && html("p", { class: "error" }, `No data from ${missing.join(", ")}`),
    items.length > 0 ? html("ul", {}, items) : note("No recent calls"),
  ];
}

export async function refreshLoad() {
  const dimension = byId("load-dimension").value;
  const [prefixes, clients] =
    await Promise.all(["PREFIX", dimension].map(by => describeLoad(by).catch(errorNote)));
  render(byId("hot-prefixes"), prefixes);
  if (dimension === byId("load-dimension").value) render(byId("hot-clients"), clients);
}
