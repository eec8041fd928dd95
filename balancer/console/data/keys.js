// The panels that describe the current prefix: its path, its totals, the treemap and the key tree.
// Each call to Usage scans keys, so only an action of the viewer starts one.

import { badge, byId, html, note, render } from "../dom.js";
import { formatBytes, formatCount, formatTime, pluralize } from "../format.js";
import { figure } from "../overview.js";
import { call } from "./api.js";
import { readingsOf, trimPartialCharacter } from "./bytes.js";
import { jumpTo, paginate } from "./pager.js";
import { memory, place } from "./place.js";
import { treemapTiles } from "./treemap.js";
import { expandable, keyText, link, load, row } from "./widgets.js";

const PAGE_SIZE = 100;
const MAX_SKIPPED_LEVELS = 3;
const MAX_PATH_LEVELS = 8;
const ELLIPSIS = "\xe2\x80\xa6";  // In UTF-8.

function parseSize({ keys = 0, live_bytes = 0, history_bytes = 0 } = {}) {
  const historyBytes = Number(history_bytes);
  return { keys: Number(keys), historyBytes, bytes: Number(live_bytes) + historyBytes };
}

// Returns the levels of a prefix, each with its separator. A slash always ends a level.
function splitLevels(prefix, separator) {
  const levels = [""];
  for (const byte of prefix) {
    levels[levels.length - 1] += byte;
    if (byte === "/" || byte === separator) levels.push("");
  }
  return levels;
}

// Returns the prefix without its last level if that is incomplete.
const parentOf = (prefix, separator) => splitLevels(prefix, separator).slice(0, -1).join("");

async function fetchUsage(prefix, separator, signal, paging = {}) {
  const request = { prefix: btoa(prefix), delimiter: btoa(separator), limit: PAGE_SIZE, ...paging };
  const response = await call("store/usage", request, { signal });
  const nameStart = parentOf(prefix, separator).length;
  const children = (response.children ?? []).map(child => {
    const path = atob(child.prefix);
    const name = path.slice(nameStart) || path;
    return {
      path,
      name: child.is_truncated ? trimPartialCharacter(name) + ELLIPSIS : name,
      kind: child.is_key && !child.is_truncated ? "key" : "prefix",
      shards: child.shards?.join(", "),
      ...parseSize(child.size),
    };
  });
  return {
    prefix, separator, children,
    total: parseSize(response.total),
    omittedCount: Number(response.omitted_children ?? 0),
    revision: BigInt(response.revision ?? 0),
    isRestricted: response.is_restricted,
    next: response.next_start,
  };
}

// Returns true if most children are single keys, such as "user:1", that `separator` would group.
function mayGroupAt(separator, { prefix, children }) {
  const groups = children
    .filter(({ kind, path }) => kind === "key" && path.includes(separator, prefix.length))
    .map(({ path }) => path.slice(0, path.indexOf(separator, prefix.length)));
  return 2 * groups.length > children.length && 2 * new Set(groups).size <= groups.length;
}

// Returns the number of keys or bytes in the children that are prefixes.
const grouped = ({ children }, field) => children
  .reduce((sum, child) => child.kind === "prefix" ? sum + child[field] : sum, 0);

// Uses the viewer's separator, or else chooses between slashes and colons. The other separator
// dissolves the prefixes of the usual one, so it must group more than that does.
async function fetchLevel(prefix, signal) {
  if (place.separator) return fetchUsage(prefix, place.separator, signal);
  const [usual, other] = prefix.endsWith(":") ? [":", "/"] : ["/", ":"];
  const usage = await fetchUsage(prefix, usual, signal);
  if (!mayGroupAt(other, usage)) return usage;
  const alternative = await fetchUsage(prefix, other, signal);
  const isBetter = ["keys", "bytes"]
    .every(field => grouped(alternative, field) >= grouped(usage, field));
  return isBetter ? alternative : usage;
}

// Skips the top levels while they have only one child, such as "/" and "/registry/".
async function fetchFirstBranch(signal) {
  let usage = await fetchLevel("", signal);
  for (let level = 0; level < MAX_SKIPPED_LEVELS; ++level) {
    if (usage.children.length !== 1 || usage.children[0].kind === "key") break;
    usage = await fetchLevel(usage.children[0].path, signal);
  }
  return usage;
}

// Returns the prefix that a search for `text` means. Backslashes are taken literally if a key
// starts that way, and otherwise as the escapes that the page shows.
export async function resolveSearch(text) {
  const [literal, unescaped] = readingsOf(text);
  if (unescaped === undefined) return literal;
  // A user may be allowed to read only one of the two. Any other error recurs in the search.
  const usage = await fetchUsage(literal, "/", null, { in_key_order: true, limit: 1 })
    .catch(() => null);
  return usage?.children.length > 0 ? literal : unescaped;
}

function treeRow({ path, name, kind, keys, bytes, historyBytes }, separator) {
  const size = kind === "key" ? formatBytes(bytes - historyBytes) : pluralize(keys, "key");
  const label = [keyText(name, 100), keys === 0 ? badge("deleted", "critical") : note(size)];
  if (kind === "key") return row(link(kind, path, label));
  return expandable(label, container => showLevel(container, path, separator),
    memory("tree", `open ${path}`));
}

function showLevel(container, prefix, separator) {
  // The viewer may type a name as the list shows it, or a whole key.
  const toPosition = text => {
    const name = readingsOf(text).at(-1);
    const start = prefix && name.startsWith(prefix) ? name : parentOf(prefix, separator) + name;
    return jumpTo(btoa(start), text);
  };
  paginate(container, async (start, signal) => {
    const { children, next } =
      await fetchUsage(prefix, separator, signal, { in_key_order: true, start });
    const rows = children.map(child => treeRow(child, separator));
    return { items: rows.length > 0 ? rows : note("No keys"), next };
  }, { jump: { label: "Go to name", toPosition }, memory: memory("tree", `page ${prefix}`) });
}

function showTree({ prefix, separator, children, omittedCount }) {
  if (omittedCount > 0) return showLevel(byId("tree"), prefix, separator);
  load(byId("tree"), () => children.toSorted((a, b) => a.path < b.path ? -1 : 1)
    .map(child => treeRow(child, separator)));
}

function renderPath(prefix, separator) {
  const levels = splitLevels(prefix, separator).filter(Boolean);
  render(byId("path"), link("prefix", "", "All keys"),
    levels.length > MAX_PATH_LEVELS && html("span", {}, "…"),
    levels.map((name, i) => i >= levels.length - MAX_PATH_LEVELS &&
      link("prefix", levels.slice(0, i + 1).join(""), keyText(name, 40))));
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
  renderPath(prefix ?? "", place.separator);
  renderTotals(null);
  byId("data").classList.remove("one-key");
  load(byId("tree"), () => []);
  load(byId("treemap"), async signal => {
    const usage = await (prefix === null ? fetchFirstBranch(signal) : fetchLevel(prefix, signal));
    signal.throwIfAborted();
    renderPath(usage.prefix, usage.separator);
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
