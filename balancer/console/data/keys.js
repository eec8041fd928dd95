// The panels that describe the current prefix: its path, its totals, the treemap and the key tree.
// Each call to Usage scans keys, so only an action of the viewer starts one.

import { badge, byId, html, note, render } from "../dom.js";
import { formatBytes, formatCount, formatTime, pluralize } from "../format.js";
import { figure } from "../overview.js";
import { call } from "./api.js";
import { treemapTiles } from "./treemap.js";
import { expandable, keyText, link, load, paginate, row } from "./widgets.js";

const PAGE_SIZE = 100;
const MAX_SKIPPED_LEVELS = 3;
const MAX_PATH_LEVELS = 8;

function parseSize({ keys = 0, live_bytes = 0, history_bytes = 0 } = {}) {
  const historyBytes = Number(history_bytes);
  return { keys: Number(keys), historyBytes, bytes: Number(live_bytes) + historyBytes };
}

async function fetchUsage(prefix, signal, paging = {}) {
  const response =
    await call("store/usage", { prefix: btoa(prefix), limit: PAGE_SIZE, ...paging }, { signal });
  const children = (response.children ?? []).map(child => {
    const path = atob(child.prefix);
    return {
      path,
      name: path.slice(prefix.lastIndexOf("/") + 1) || path,
      kind: child.is_key && !child.is_truncated ? "key" : "prefix",
      shards: child.shards?.join(", "),
      ...parseSize(child.size),
    };
  });
  return {
    prefix, children,
    total: parseSize(response.total),
    omittedCount: Number(response.omitted_children ?? 0),
    revision: BigInt(response.revision ?? 0),
    isRestricted: response.is_restricted,
    next: response.next_start,
  };
}

// Skips the top levels while they have only one child, such as "/" and "/registry/".
async function fetchFirstBranch(signal) {
  let usage = await fetchUsage("", signal);
  for (let level = 0; level < MAX_SKIPPED_LEVELS; ++level) {
    if (usage.children.length !== 1 || usage.children[0].kind === "key") break;
    usage = await fetchUsage(usage.children[0].path, signal);
  }
  return usage;
}

function treeRow({ path, name, kind, keys, bytes, historyBytes }) {
  const size = kind === "key" ? formatBytes(bytes - historyBytes) : pluralize(keys, "key");
  const label = [keyText(name, 100), keys === 0 ? badge("deleted", "critical") : note(size)];
  if (kind === "key") return row(link(kind, path, label));
  return expandable(label, container => showLevel(container, path));
}

function showLevel(container, prefix) {
  paginate(container, async (start, signal) => {
    const { children, next } = await fetchUsage(prefix, signal, { in_key_order: true, start });
    return { items: children.length > 0 ? children.map(treeRow) : note("No keys"), next };
  });
}

function showTree({ prefix, children, omittedCount }) {
  if (omittedCount > 0) showLevel(byId("tree"), prefix);
  else load(byId("tree"), () => children.toSorted((a, b) => a.path < b.path ? -1 : 1).map(treeRow));
}

function renderPath(prefix) {
  const levels = [...prefix.matchAll(/[^/]*\/|[^/]+/g)];
  render(byId("path"), link("prefix", "", "All keys"),
    levels.length > MAX_PATH_LEVELS && html("span", {}, "…"),
    levels.slice(-MAX_PATH_LEVELS).map(({ 0: name, index }) =>
      link("prefix", prefix.slice(0, index + name.length), keyText(name, 40))));
}

// `usage` is null while it is unknown.
function renderTotals(usage) {
  const total = usage && usage.total;
  render(byId("usage-figures"),
    figure("Keys", formatCount(total && total.keys),
      usage?.isRestricted ? "that you may read" : "in this prefix"),
    figure("Live data", formatBytes(total && total.bytes - total.historyBytes), "keys and values"),
    figure("History", formatBytes(total && total.historyBytes), "until it is compacted"));
  render(byId("size-note"), usage &&
    `Stripes show history · revision ${formatCount(usage.revision)} at ${formatTime(Date.now())}`);
}

// A null prefix selects the first level that has several children. If the prefix is a key, and no
// other key starts with it, calls `onOnlyKey`.
export function showPrefix(prefix, onOnlyKey) {
  renderPath(prefix ?? "");
  renderTotals(null);
  byId("data").classList.remove("one-key");
  load(byId("tree"), () => []);
  load(byId("treemap"), async signal => {
    const usage = await (prefix === null ? fetchFirstBranch(signal) : fetchUsage(prefix, signal));
    signal.throwIfAborted();
    renderPath(usage.prefix);
    renderTotals(usage);
    showTree(usage);
    const [first, second] = usage.children;
    if (first?.kind === "key" && first.path === prefix && !second) {
      byId("data").classList.add("one-key");
      onOnlyKey();
    }
    return usage.total.bytes > 0 ? treemapTiles(usage, byId("treemap")) : note("No keys");
  });
}
