// A line or stacked area chart in SVG. The legend shows the latest sample, or the sample under the
// pointer.

import { html, note, render, strong, svg } from "./dom.js";
import { formatTime } from "./format.js";

const HEIGHT = 170;
const PLOT = { top: 14, bottom: HEIGHT - 24, left: 54, rightMargin: 16 };
const MINUTE_MS = 60_000;

// A scale has round tick values that cover the data, and maps a value to a position from 0 to 1.
function linearScale(values) {
  const max = values.reduce((a, b) => Math.max(a, b), 1);
  const magnitude = 10 ** Math.floor(Math.log10(max / 4));
  const step = magnitude * [1, 2, 5, 10].find(factor => factor * magnitude >= max / 4);
  const ticks = Array.from({ length: Math.ceil(max / step) + 1 }, (_, i) => i * step);
  return { ticks, position: value => value / ticks.at(-1) };
}

// Keeps the median readable next to a spike in the tail. All values must be positive.
function logarithmicScale(values) {
  const low = Math.floor(Math.log10(Math.min(...values)));
  const high = Math.floor(Math.log10(Math.max(...values))) + 1;
  const ticks = Array.from({ length: high - low + 1 }, (_, i) => 10 ** (low + i));
  return { ticks, position: value => (Math.log10(value) - low) / (high - low) };
}

const EMPTY_SCALE = { ticks: [0], position: () => 0 };

function timeTicks({ start, end }) {
  const step = MINUTE_MS * Math.ceil((end - start) / MINUTE_MS / 5);
  const ticks = [];
  for (let time = Math.ceil(start / step) * step; time <= end; time += step) ticks.push(time);
  return ticks;
}

// A null point leaves a gap. The zero-length segment makes an isolated point visible.
function linePath(points) {
  return points.map((point, i) => point && (points[i - 1] ? `L${point}` : `M${point}h0`)).join("");
}

export class TimeChart {
  #element;
  #options;
  #axis;
  #series;
  #pointerX = null;

  constructor(element, options) {
    this.#element = element;
    this.#options = options;
    for (const type of ["pointerdown", "pointermove", "pointerleave"]) {
      element.addEventListener(type, event => {
        const x = event.clientX - element.getBoundingClientRect().left;
        this.#pointerX = type === "pointerleave" ? null : x;
        this.#draw();
      });
    }
  }

  // `axis` is {start, end, times}, in Unix milliseconds. Each series is {label, tone, values}, with
  // one value per time.
  show(axis, series) {
    this.#axis = axis;
    this.#series = series.filter(({ values }) => values.some(value => value !== null));
    this.#draw();
  }

  #draw() {
    if (!this.#axis) return;
    const { title, unit, format } = this.#options;
    const { start, end, times } = this.#axis;
    const width = this.#element.clientWidth - PLOT.left - PLOT.rightMargin;
    const x = time => PLOT.left + width * (time - start) / (end - start);
    const isPointing = this.#pointerX !== null && times.length > 0;
    const distances = times.map(time => Math.abs(x(time) - (this.#pointerX ?? x(end))));
    const selected = distances.indexOf(Math.min(...distances));
    render(this.#element,
      html("figcaption", {}, strong(title), note(unit),
        isPointing && html("time", { class: "note" }, formatTime(times[selected]))),
      svg("svg", { height: HEIGHT, role: "img", "aria-label": `${title} over time` },
        this.#plot(x),
        isPointing && svg("path",
          { class: "cursor", d: `M${x(times[selected])} ${PLOT.top}V${PLOT.bottom}` })),
      html("ul", { class: "legend note" }, this.#series.map(({ label, tone, values }) =>
        html("li", { class: tone }, `${label} `, strong(format(values[selected]))))));
  }

  // Returns the series with the lower and upper edge of each.
  #layers() {
    let top = this.#axis.times.map(() => 0);
    return this.#series.map(({ tone, values }) => {
      const bottom = top;
      top = this.#options.stacked ? values.map((value, i) => bottom[i] + value) : values;
      return { tone, bottom, top };
    });
  }

  #plot(x) {
    const { emptyText, format, logarithmic, stacked } = this.#options;
    const { start, end, times } = this.#axis;
    const layers = this.#layers();
    const data = layers.flatMap(layer => layer.top).filter(value => value !== null);
    const makeScale = logarithmic ? logarithmicScale : linearScale;
    const { ticks, position } = data.length > 0 ? makeScale(data) : EMPTY_SCALE;
    const y = value => PLOT.bottom - (PLOT.bottom - PLOT.top) * position(value);
    const points = values => values.map((value, i) =>
      value === null ? null : `${x(times[i]).toFixed(1)},${y(value).toFixed(1)}`);
    const label = (text, left, baseline, anchor = "middle") =>
      svg("text", { x: left, y: baseline, "text-anchor": anchor }, text);
    return [
      ticks.map(tick => [
        svg("path",
          { class: "grid-line", d: `M${x(start)} ${Math.round(y(tick)) + 0.5}H${x(end)}` }),
        label(tick === 0 ? "0" : format(tick), PLOT.left - 8, y(tick) + 4, "end"),
      ]),
      timeTicks(this.#axis).map(time => label(formatTime(time).slice(0, 5), x(time), HEIGHT - 7)),
      layers.length === 0 && label(emptyText, x((start + end) / 2), HEIGHT / 2),
      // Lower layers are drawn last, so that an empty layer does not cover their lines.
      layers.reverse().map(({ tone, bottom, top }) => svg("g", { class: tone },
        stacked && svg("polygon",
          { class: "area", points: [...points(top), ...points(bottom).reverse()].join(" ") }),
        svg("path", { class: "line", d: linePath(points(top)) }))),
    ];
  }
}
