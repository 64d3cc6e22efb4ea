// Lines over time, with axes.

import { put, time } from "./text.js";

const HEIGHT = 160;
const MARGIN = { left: 58, right: 18, top: 10, bottom: 22 };

/** A member that has no sample for so many seconds was away, and its line has a gap. */
const GAP_S = 15;

/** The least of 1, 2, 5, 10, 20, … that is not below `value`. */
function rounded(value) {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, value)));
  return [1, 2, 5, 10].map((factor) => factor * power).find((step) => step >= value);
}

/** Draws lines, each {name, style, points: [[second, value]]}, from one second to another. */
export function draw(svg, lines, [from, to], show) {
  const width = svg.clientWidth;
  const shape = (name, attributes, ...children) => {
    const made = document.createElementNS(svg.namespaceURI, name);
    for (const pair of Object.entries(attributes)) made.setAttribute(...pair);
    made.append(...children);
    return made;
  };
  const most = Math.max(0, ...lines.map(({ points }) => Math.max(...points.map(([, value]) => value))));
  const step = rounded(most / 4);
  const top = step * Math.max(1, Math.ceil(most / step));
  const x = (second) => (MARGIN.left + ((second - from) / (to - from)) * (width - MARGIN.left - MARGIN.right)).toFixed(1);
  const y = (value) => (MARGIN.top + (1 - value / top) * (HEIGHT - MARGIN.top - MARGIN.bottom)).toFixed(1);

  const parts = [];
  for (let value = 0; value <= top; value += step) {
    parts.push(shape("path", { class: "grid", d: `M${x(from)},${y(value)}H${x(to)}` }));
    parts.push(shape("text", { class: "value", x: MARGIN.left - 8, y: y(value) }, value ? show(value) : "0"));
  }
  const every = [60, 120, 300, 600, 900].find((seconds) => (to - from) / seconds <= 5);
  for (let second = Math.ceil(from / every) * every; second <= to; second += every) {
    parts.push(shape("path", { class: "grid", d: `M${x(second)},${y(0)}v5` }));
    parts.push(shape("text", { class: "time", x: x(second), y: HEIGHT - 4 }, time(second * 1000).slice(0, 5)));
  }
  for (const { name, style, points } of lines) {
    const move = ([second, value], n) => `${second - points[n - 1]?.[0] <= GAP_S ? "L" : "M"}${x(second)},${y(value)}h0`;
    parts.push(shape("path", { class: `line ${style}`, d: points.map(move).join("") }, shape("title", {}, name)));
  }
  svg.setAttribute("height", HEIGHT);
  svg.setAttribute("aria-label", `From ${time(from * 1000)} to ${time(to * 1000)}, at most ${show(most)}`);
  put(svg, parts);
}
