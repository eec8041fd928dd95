// Shows docs/operating/runbooks.md. The build embeds that page, so the runbooks match the release
// and need no network. Supports only the Markdown that the page uses.

import { byId, html, note, render } from "./dom.js";

const INLINE = /(`[^`]+`|\*\*[^*]+\*\*|\[[^\]]+\]\([^)]+\))/;
const LIST_MARKER = /^(?:\d+\.|-) /m;

// The other documents are not embedded, so a link to one becomes its path in the source tree.
function link(label, target) {
  if (target.startsWith("#")) return html("a", { href: target }, inline(label));
  const path = new URL(target, "file:///docs/operating/").pathname.slice(1);
  return [inline(label), " ", html("span", { class: "note" }, `(${path})`)];
}

function inline(text) {
  return text.replace(/\s+/g, " ").split(INLINE).map((part, i) => {
    if (i % 2 === 0) return part;
    if (part.startsWith("`")) return html("code", {}, part.slice(1, -1));
    if (part.startsWith("*")) return html("strong", {}, inline(part.slice(2, -2)));
    return link(...part.slice(1, -1).split("]("));
  });
}

function table(text) {
  const [labels, , ...rows] = text.split("\n").map(line => line.split("|").slice(1, -1));
  return html("table", {},
    html("thead", {}, html("tr", {}, labels.map(label => html("th", {}, label)))),
    html("tbody", {}, rows.map(cells => html("tr", {},
      cells.map((cell, i) => html("td", { "data-label": labels[i] }, inline(cell)))))));
}

function block(text) {
  if (text.startsWith("|")) return table(text);
  const [before, ...items] = text.split(LIST_MARKER);
  if (before) return html("p", {}, inline(text));
  const tag = text.startsWith("-") ? "ul" : "ol";
  return html(tag, {}, items.map(item => html("li", {}, inline(item))));
}

function section(text) {
  const [title, ...blocks] = text.trim().split(/\n{2,}/);
  return html("section", { id: title.toLowerCase().replaceAll(" ", "-"), class: "card" },
    html("h2", {}, title), blocks.map(block));
}

// The browser looks for the anchor before the sections exist.
function showSelection() {
  document.querySelector(".selected")?.classList.remove("selected");
  const selected = byId(location.hash.slice(1));
  selected?.classList.add("selected");
  selected?.scrollIntoView();
}

try {
  const response = await fetch("runbooks.md");
  if (!response.ok) throw new Error(`HTTP status ${response.status}`);
  render(byId("runbooks"), (await response.text()).split(/^## /m).slice(1).map(section));
} catch (error) {
  render(byId("runbooks"), note(`Cannot load the runbooks (${error.message}). Reload the page.`));
}
window.addEventListener("hashchange", showSelection);
showSelection();
