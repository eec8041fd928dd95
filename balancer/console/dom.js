// Builds and updates DOM nodes. Backends control some of the strings that the console shows, so a
// string always becomes a text node or an attribute value and is never parsed as HTML.

export const byId = id => document.getElementById(id);

// Children may be nested in arrays. Falsy children are omitted.
const flatten = children => children.flat(Infinity).filter(Boolean);

function fill(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...flatten(children));
  return node;
}

export function html(tag, attributes, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

export const badge = (text, tone = text) => html("span", { class: `badge ${tone}` }, text);
export const note = (...children) => html("div", { class: "note" }, children);
export const strong = text => html("strong", {}, text);

const keyOf = node => node?.dataset?.key;

// Sets the children of `parent`. Existing nodes are updated in place, so that a refresh preserves
// the focus, the selected text and a click in progress. An element with a data-key attribute is
// reused only for the same key, so that a button or a link never changes its target.
export function render(parent, ...children) {
  const nodes = flatten(children).map(child => child instanceof Node ? child : new Text(child));
  const keyed = new Map([...parent.children].filter(keyOf).map(child => [keyOf(child), child]));
  const focused = document.activeElement;
  nodes.forEach((node, i) => {
    const occupant = parent.childNodes[i] ?? null;
    const current = keyOf(node) ? keyed.get(keyOf(node)) : !keyOf(occupant) && occupant;
    keyed.delete(keyOf(node));
    if (!current || current !== occupant) parent.insertBefore(current || node, occupant);
    if (current) update(current, node);
  });
  while (parent.childNodes.length > nodes.length) parent.lastChild.remove();
  // An element loses the focus when it moves.
  if (focused !== document.activeElement) focused.focus({ preventScroll: true });
}

function update(current, desired) {
  if (current.isEqualNode(desired)) return;
  if (current.nodeName !== desired.nodeName || current instanceof Text) {
    current.replaceWith(desired);
    return;
  }
  for (const name of current.getAttributeNames()) {
    if (!desired.hasAttribute(name)) current.removeAttribute(name);
  }
  for (const { name, value } of desired.attributes) current.setAttribute(name, value);
  render(current, ...desired.childNodes);
}

// Each column is a label and a function that returns the cell for an item.
export function renderTable(table, columns, items, getKey) {
  render(table,
    html("thead", {}, html("tr", {}, columns.map(([label]) => html("th", {}, label)))),
    html("tbody", {}, items.map(item => html("tr", { "data-key": getKey(item) },
      columns.map(([label, cell]) => html("td", { "data-label": label }, cell(item)))))));
}
