// Sorts the rows of a table, and selects some.

import { find } from "./request.js";

const collator = new Intl.Collator(undefined, { numeric: true });

/**
 * Folders stay first.
 * @param {HTMLTableCellElement} heading
 */
function sort(heading) {
  const body = find("tbody", heading.closest("table") ?? heading);
  const sign = heading.ariaSort === "ascending" ? -1 : 1;
  /** @param {HTMLTableRowElement} row */
  const value = ({ cells }) => cells[heading.cellIndex].dataset.value ?? cells[heading.cellIndex].textContent ?? "";
  /** @param {HTMLTableRowElement} row */
  const rank = (row) => (row.querySelector(".prefix") ? 0 : 1);
  const rows = [...body.querySelectorAll("tr")];
  body.append(...rows.sort((one, other) => rank(one) - rank(other) || sign * collator.compare(value(one), value(other))));
  for (const cell of heading.parentElement?.children ?? []) cell.ariaSort = null;
  heading.ariaSort = sign > 0 ? "ascending" : "descending";
}

/** @returns {HTMLInputElement[]} */
function boxes() {
  return [...document.querySelectorAll("input")].filter((box) => box.matches("td [name=item]"));
}

/** @returns {string[]} The values of the selected rows. */
export function selected() {
  return boxes().flatMap((box) => (box.checked ? [box.value] : []));
}

/** @type {HTMLInputElement | undefined} */
let lastClicked;

/**
 * With Shift, the rows since the last click get the same state.
 * @param {HTMLInputElement} box
 * @param {boolean} isRange
 */
function extend(box, isRange) {
  const [from, to] = [lastClicked ?? box, box].map((end) => boxes().indexOf(end)).sort((one, other) => one - other);
  if (isRange) for (const between of boxes().slice(from, to + 1)) between.checked = box.checked;
  lastClicked = box;
}

document.addEventListener("click", ({ target, shiftKey }) => {
  if (target instanceof HTMLInputElement && target.matches("td [name=item]")) extend(target, shiftKey);
  const heading = /** @type {Element} */ (target).closest("[data-sort]")?.closest("th");
  if (heading) sort(heading);
});

document.addEventListener("change", ({ target }) => {
  if (!(target instanceof HTMLInputElement && target.closest(".select"))) return;
  const all = /** @type {HTMLInputElement} */ (find("[data-all]"));
  if (target === all) boxes().forEach((box) => (box.checked = all.checked));
  const count = selected().length;
  all.checked = count > 0 && count === boxes().length;
  all.indeterminate = count > 0 && !all.checked;
  find(".selection .start").textContent = count > 0 ? `${count} selected` : "";
});
