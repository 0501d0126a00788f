// Shows the values of a plot under the pointer, or at the position that the arrow keys choose.

import { find } from "./request.js";

const SIDE = 1000;

/**
 * @param {HTMLElement} plot
 * @returns {string[][]} For each point: its position, its time and its values.
 */
function readings(plot) {
  return (plot.dataset.readings ?? "").split(";").slice(0, -1).map((reading) => reading.split("|"));
}

/**
 * @param {HTMLElement} plot
 * @param {number | null} index `null` is the newest point, without a cursor.
 */
function show(plot, index) {
  const [x, time, ...values] = readings(plot).at(index ?? -1) ?? [];
  plot.querySelectorAll(".legend strong").forEach((value, series) => (value.textContent = values[series]));
  find(".legend small", plot).textContent = index === null ? "now" : `${time} UTC`;
  for (const end of ["x1", "x2"]) plot.querySelector(".cursor")?.setAttribute(end, x);
  if (index === null) delete plot.dataset.index;
  else plot.dataset.index = String(index);
}

/**
 * @param {Event} event
 * @returns {HTMLElement | null}
 */
function plotOf({ target }) {
  return target instanceof Element ? target.closest(".plot") : null;
}

document.addEventListener("pointermove", (event) => {
  const plot = plotOf(event);
  const box = plot?.querySelector("svg")?.getBoundingClientRect();
  if (!plot || !box) return;
  const distances = readings(plot).map(([x]) => Math.abs(Number(x) - ((event.clientX - box.left) / box.width) * SIDE));
  show(plot, distances.indexOf(Math.min(...distances)));
});

document.addEventListener("keydown", (event) => {
  const [plot, step] = [plotOf(event), { ArrowLeft: -1, ArrowRight: 1 }[event.key]];
  if (!plot || !step) return;
  const count = readings(plot).length;
  show(plot, Math.max(0, Math.min(count - 1, Number(plot.dataset.index ?? count) + step)));
});

for (const kind of ["pointerout", "focusout"]) {
  document.addEventListener(kind, (event) => {
    const plot = plotOf(event);
    const { relatedTarget } = /** @type {FocusEvent} */ (event);
    if (plot && !plot.contains(/** @type {Node | null} */ (relatedTarget))) show(plot, null);
  });
}
