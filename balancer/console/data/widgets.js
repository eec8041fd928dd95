// The elements that the panels of the data page share.

import { html, note } from "../dom.js";
import { formatKey } from "./bytes.js";

const pendingLoads = new WeakMap();

// The tooltip has the whole name, in case the text is shortened.
export const keyText = (key, maxBytes) =>
  html("code", { title: formatKey(key, Infinity) }, formatKey(key, maxBytes));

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

// Returns a row that calls `fill(container)` whenever it is expanded. `memory` (see place.js) keeps
// it expanded across reloads.
export function expandable(label, fill, memory) {
  const container = html("div", {});
  const details = html("details", {}, html("summary", { class: "row" }, label), container);
  details.addEventListener("toggle", () => {
    if (memory && details.open !== Boolean(memory.get())) memory.set(details.open);
    if (details.open) fill(container);
    else load(container, () => []);
  });
  details.open = Boolean(memory?.get());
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
    if (!key.startsWith("Arrow") || altKey || metaKey || target.matches("input")) return;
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
