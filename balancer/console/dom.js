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

// Sets the children of `parent`. Existing nodes are updated in place, so that a refresh preserves
// the focus, the selected text and a click in progress.
export function render(parent, ...children) {
  const nodes = flatten(children).map(child => child instanceof Node ? child : new Text(child));
  nodes.forEach((node, i) => {
    if (parent.childNodes[i]) update(parent.childNodes[i], node);
    else parent.append(node);
  });
  while (parent.childNodes.length > nodes.length) parent.lastChild.remove();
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
export function renderTable(table, columns, items) {
  render(table,
    html("thead", {}, html("tr", {}, columns.map(([label]) => html("th", {}, label)))),
    html("tbody", {}, items.map(item => html("tr", {},
      columns.map(([label, cell]) => html("td", { "data-label": label }, cell(item)))))));
}
