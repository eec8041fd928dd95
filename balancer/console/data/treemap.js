// Draws the children of a prefix as rectangles whose areas are proportional to their sizes.

import { html, note } from "../dom.js";
import { formatBytes, pluralize } from "../format.js";
import { formatKey } from "./bytes.js";
import { keyText, link } from "./widgets.js";

const MIN_SHARE = 0.002;  // Smaller children are drawn as one rectangle.
const COLORS = 6;

const sum = values => values.reduce((a, b) => a + b, 0);

// Returns a rectangle for each of the positive `weights`. Adds to a row while that makes its cells
// more square. Bruls, Huizing and van Wijk, "Squarified Treemaps", 2000.
function squarify(weights, width, height) {
  const areas = weights.map(weight => weight / sum(weights) * width * height);
  const cells = [];
  let [x, y] = [0, 0];
  while (areas.length > 0) {
    const isColumn = width - x >= height - y;
    const length = isColumn ? height - y : width - x;
    const worstRatio = row => {
      const square = (sum(row) / length) ** 2;
      return Math.max(square / Math.min(...row), Math.max(...row) / square);
    };
    const row = [areas.shift()];
    while (areas.length > 0 && worstRatio([...row, areas[0]]) <= worstRatio(row)) {
      row.push(areas.shift());
    }
    const thickness = sum(row) / length;
    let offset = 0;
    for (const area of row) {
      const extent = area / thickness;
      cells.push(isColumn ? [x, y + offset, thickness, extent]
                          : [x + offset, y, extent, thickness]);
      offset += extent;
    }
    if (isColumn) x += thickness;
    else y += thickness;
  }
  return cells;
}

function childTile(child, index) {
  const keys = child.kind === "prefix" ? pluralize(child.keys, "key") : !child.keys && "deleted";
  const detail = [keys, child.shards].filter(Boolean).join(" · ");
  const tile = link(child.kind, child.path,
    keyText(child.name), note(formatBytes(child.bytes)), note(detail));
  tile.firstChild.removeAttribute("title");
  tile.className = `tile series-${index % COLORS}`;
  tile.title = `${formatKey(child.path, Infinity)}\n${detail}\n` +
    `${formatBytes(child.bytes)}, including ${formatBytes(child.historyBytes)} of history`;
  return tile;
}

// Returns the tiles for a result of fetchUsage(). They scale with `container`.
export function treemapTiles({ children, total }, container) {
  const sizes = children.filter(child => child.bytes >= MIN_SHARE * total.bytes);
  const tiles = sizes.map(childTile);
  const remaining = field => total[field] - sum(sizes.map(size => size[field]));
  if (remaining("bytes") > 0) {
    // The number of omitted children is no substitute, because several shards may count one child.
    const label = `${pluralize(remaining("keys"), "key")} in small entries`;
    tiles.push(html("div", { class: "tile unknown", title: label },
      html("div", {}, label), note(formatBytes(remaining("bytes")))));
    sizes.push({ bytes: remaining("bytes"), historyBytes: remaining("historyBytes") });
  }
  const { clientWidth, clientHeight } = container;
  const percent = (part, whole) => `${100 * part / whole}%`;
  const cells = squarify(sizes.map(size => size.bytes), clientWidth, clientHeight);
  cells.forEach(([x, y, width, height], i) => {
    Object.assign(tiles[i].style, {
      left: percent(x, clientWidth), width: percent(width, clientWidth),
      top: percent(y, clientHeight), height: percent(height, clientHeight),
    });
    tiles[i].style.setProperty("--history", percent(sizes[i].historyBytes, sizes[i].bytes));
  });
  return tiles;
}
