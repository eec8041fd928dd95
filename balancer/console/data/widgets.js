// The elements that the panels of the data page share.

import { html, note } from "../dom.js";
import { formatKey } from "./bytes.js";

const pendingLoads = new WeakMap();

export const keyText = (key, maxBytes) => html("code", {}, formatKey(key, maxBytes));
export const errorNote = error => html("p", { class: "error", role: "alert" }, error.message);

// Returns a button that opens `target`. `kind` is "prefix", "key" or "lease". See main.js.
export function link(kind, target, ...children) {
  return html("button", { class: "link", "data-kind": kind, "data-target": btoa(target) },
    children);
}

// Unlike render(), keeps the listeners and the styles of the new nodes.
export function replace(parent, ...children) {
  parent.replaceChildren(...children.flat(Infinity).filter(Boolean));
}

export function button(label, onClick, attributes = {}) {
  const element = html("button", attributes, label);
  element.addEventListener("click", onClick);
  return element;
}

// Fills `container` with the result of `produce(signal)`, or with its error. A later call for the
// same container aborts the signal.
export async function load(container, produce) {
  pendingLoads.get(container)?.abort();
  const controller = new AbortController();
  pendingLoads.set(container, controller);
  container.ariaBusy = "true";
  if (!container.hasChildNodes()) container.append(note("Loading…"));
  let children;
  try {
    children = await produce(controller.signal);
  } catch (error) {
    children = [errorNote(error), button("Retry", () => load(container, produce))];
  }
  if (controller.signal.aborted) return;
  container.ariaBusy = null;
  replace(container, children);
}

// Shows one page at a time. `producePage(cursor, signal)` returns {items, next}. The cursor is
// undefined for the first page, and `next` is falsy for the last one.
export function paginate(container, producePage, cursors = []) {
  const turn = (label, target) => button(label, async () => {
    await paginate(container, producePage, target);
    const enabled = ":scope > .pager > :enabled";
    (container.querySelector(`${enabled}[name=${label}]`) ?? container.querySelector(enabled))
      ?.focus({ preventScroll: true });
    container.firstElementChild.scrollIntoView({ block: "nearest" });
  }, target ? { name: label } : { disabled: "" });
  return load(container, async signal => {
    const { items, next } = await producePage(cursors.at(-1), signal);
    return [items, (next || cursors.length > 0) && html("div", { class: "pager" },
      turn("Previous", cursors.length > 0 && cursors.slice(0, -1)),
      note(`Page ${cursors.length + 1}`),
      turn("Next", next && [...cursors, next]))];
  });
}

// Pages through `count` items that are already in memory.
export function paginateItems(container, count, pageSize, makeItem) {
  return paginate(container, (start = 0) => ({
    items: Array.from({ length: Math.min(pageSize, count - start) }, (_, i) => makeItem(start + i)),
    next: start + pageSize < count && start + pageSize,
  }));
}

// Returns a row that calls `fill(container)` whenever it is expanded.
export function expandable(label, fill) {
  const container = html("div", {});
  const details = html("details", {}, html("summary", { class: "row" }, label), container);
  details.addEventListener("toggle",
    () => details.open ? fill(container) : load(container, () => []));
  return details;
}

export function row(element) {
  element.classList.add("row");
  return element;
}

// Makes the arrow keys move between the rows of `list`, and expand and collapse them.
export function installArrowKeys(list) {
  list.addEventListener("keydown", event => {
    const { key, target, altKey, metaKey } = event;
    if (!key.startsWith("Arrow") || altKey || metaKey) return;
    event.preventDefault();
    const details = target.closest(key === "ArrowLeft" ? "details[open]" : "details");
    if (key === "ArrowUp" || key === "ArrowDown") {
      const rows = [...list.querySelectorAll("summary, button:enabled")];
      rows[rows.indexOf(target) + (key === "ArrowUp" ? -1 : 1)]?.focus();
    } else if (details) {
      details.open = key === "ArrowRight";
      if (!details.open) details.firstChild.focus();
    }
  });
}
