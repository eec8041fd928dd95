// The versions of one key, and the difference between two of them. Only those two values are read.

import { badge, byId, html, note, strong } from "../dom.js";
import { formatBytes, formatDateTime } from "../format.js";
import { OUT_OF_RANGE, PERMISSION_DENIED, call } from "./api.js";
import { copyableKey } from "./bytes.js";
import { Diff, formatsFor } from "./diff.js";
import { leaseText } from "./leases.js";
import { jumpTo, paginate, paginateItems } from "./pager.js";
import { changePlace, memory, place } from "./place.js";
import { describeObject } from "./protobuf.js";
import { button, keyText, link, load, replace } from "./widgets.js";

const VERSIONS_PER_PAGE = 50;
const ROWS_PER_PAGE = 200;
const SELECT_HINT = "Select a key to see its versions.";
const ROW_TAGS = { added: "ins", removed: "del", same: "span", skipped: "span" };

// Returns a page of the versions up to `revision`. A compaction makes the revisions before it
// unreadable, but keeps the version that was current. That version is read at the compaction.
async function fetchHistory(key, revision, options, signal) {
  const read = at =>
    call("store/history", { key: btoa(key), revision: at, ...options }, { signal });
  try {
    return await read(revision);
  } catch (error) {
    if (error.code !== OUT_OF_RANGE) throw error;
    const { compact_revision = 0 } = await read(undefined);
    if (BigInt(compact_revision) <= BigInt(revision)) throw error;
    const { versions = [] } = await read(compact_revision);
    const survivors = versions.filter(({ kv }) => BigInt(kv.mod_revision) <= BigInt(revision));
    return { versions: survivors.length > 0 ? survivors : undefined, compact_revision };
  }
}

// Returns {value, isDeletion}, or null if no version exists at `revision`.
async function fetchVersion(key, revision, signal) {
  const { versions } = await fetchHistory(key, revision, { limit: 1 }, signal);
  return versions ? { value: atob(versions[0].kv.value ?? ""), isDeletion: !versions[0].kv.version }
                  : null;
}

function describeTime({ time_ms, is_recent }) {
  if (time_ms) return `about ${formatDateTime(Number(time_ms))}`;
  return is_recent ? `about ${formatDateTime(Date.now())}` : "time unknown";
}

function showDiff(container, before, { value: after, isDeletion }, format) {
  const diff = new Diff(before, after, format);
  const rows = html("div", { class: `diff ${format.toLowerCase()}`, tabindex: 0 });
  paginateItems(rows, diff.rowCount, ROWS_PER_PAGE, index => {
    const { kind, label, text, showsNewline } = diff.row(index);
    return html("div", { class: kind, "data-label": label }, html(ROW_TAGS[kind], {}, text,
      showsNewline && html("span", { class: "note", title: "Newline" }, "↵")));
  });
  const object = describeObject(after || before || "");
  replace(container,
    object && html("p", { id: "object" }, keyText(object)),
    isDeletion ? note("The key was deleted in this version.") : diff.isUnchanged &&
      note(before === after ? "The values are equal." : "Only spacing differs."),
    diff.isCoarse && note("There are too many changes to match, so they appear as one block."),
    diff.rowCount > 0 ? rows : !isDeletion && note("The value is empty."));
}

// `bases` are the revisions to offer for comparison, as options.
function showVersion(key, revision, lease, bases) {
  const base = html("select", { id: "base", "aria-label": "Compare with" }, bases);
  const format = html("select", { id: "format", "aria-label": "Format" });
  const value = html("div", { id: "value" });
  const compare = () => load(value, async signal => {
    const [earlier, after] = await Promise.all([
      base.value ? fetchVersion(key, base.value, signal) : null,
      fetchVersion(key, revision, signal),
    ]);
    if (!value.isConnected) return [];  // The viewer has selected another version.
    if (after === null) return note("This version has been compacted.");
    const before = earlier?.isDeletion ? null : earlier?.value ?? null;
    const container = html("div", {});
    replace(format, formatsFor([before ?? "", after.value]).map(name => html("option", {}, name)));
    format.onchange = () => showDiff(container, before, after, format.value);
    format.onchange();
    const absence = earlier ? "The key did not exist before." : "No earlier version is stored.";
    return [base.value && before === null && note(absence), container];
  });
  base.addEventListener("change", compare);
  replace(byId("version"),
    html("div", { class: "options" }, base, format,
      lease && link("lease", lease, "Lease ", leaseText(lease))),
    value);
  compare();
}

function versionRows(key, { versions, next_revision, compact_revision = 0 }) {
  // The oldest version may have been written before the oldest revision that can be read.
  const revisions = versions.map(({ kv }) =>
    BigInt(kv.mod_revision) < BigInt(compact_revision) ? compact_revision : kv.mod_revision);
  const selection = memory("versions", "selection");
  const option = (value, label) => html("option", { value }, label);
  const select = index => {
    rows.forEach((element, i) => { element.ariaCurrent = String(i === index); });
    const previous = revisions[index + 1] ?? next_revision;
    showVersion(key, revisions[index], versions[index].kv.lease, [
      previous && option(previous, "Changes in this version"),
      option("", "Whole value"),
      revisions.slice(index + 2).map(revision => option(revision, `Changes since ${revision}`)),
    ]);
  };
  const rows = versions.map(({ kv, value_bytes = 0, ...time }, index) => button([
    html("div", {}, strong(`Revision ${kv.mod_revision}`), note(describeTime(time))),
    kv.version ? note(formatBytes(Number(value_bytes))) : badge("deleted", "critical"),
  ], () => {
    selection.set(kv.mod_revision);
    select(index);
  }, { class: "link row" }));
  select(Math.max(versions.findIndex(({ kv }) => kv.mod_revision === selection.get()), 0));
  return rows;
}

// Browsers offer the clipboard only to pages on the loopback address or with TLS.
function copyButton(key) {
  return navigator.clipboard && button("Copy", async ({ target }) => {
    target.textContent = await navigator.clipboard.writeText(copyableKey(key))
      .then(() => "Copied", () => "Not allowed");
  }, { id: "copy-key", "aria-label": "Copy the key" });
}

// A null key clears the panel.
export function showKey(key) {
  replace(byId("key-name"), key && [keyText(key, Infinity), copyButton(key)]);
  const toPosition = text => /^[1-9]\d{0,17}$/.test(text) ? jumpTo(text, text) : null;
  replace(byId("versions"));
  paginate(byId("versions"), async (revision, signal) => {
    replace(byId("version"));
    if (!key) return { items: note(SELECT_HINT) };
    const options = { limit: VERSIONS_PER_PAGE, max_value_bytes: 1 };
    const page = await fetchHistory(key, revision, options, signal).catch(error => {
      // A search selects its text as a key too, but the viewer may be able to read only below it.
      if (error.code !== PERMISSION_DENIED || key !== place.prefix) throw error;
    });
    signal.throwIfAborted();
    if (!page) {
      changePlace({ key: null });
      replace(byId("key-name"));
      return { items: note(SELECT_HINT) };
    }
    const { versions, next_revision: next, compact_revision } = page;
    const items = [
      versions ? versionRows(key, page)
               : note(revision ? "No older versions" : `No key has this name. ${SELECT_HINT}`),
      !next && compact_revision > 0 &&
        note(`Versions that ended by revision ${compact_revision} are no longer stored.`),
    ];
    return { items, next };
  }, { jump: { label: "Go to revision", toPosition }, memory: memory("versions", "page") });
}
