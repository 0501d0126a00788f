// Loads the slow parts of a page, and refreshes the live ones.

import { find, problem, request } from "./request.js";

const INTERVAL_MS = 3000;
const FOCUSABLE = "a, button, summary, [tabindex]";

/** @returns {boolean} Whether a refresh would be unseen, or would disturb the user. */
function shouldWait() {
  return document.hidden || document.querySelector("dialog[open], :popover-open, form[aria-busy]") !== null;
}

/**
 * Keeps the focus, the scroll position, open details, selected text and a plot that is being read.
 * @param {Element} part
 * @param {Element} fresh
 */
function replace(part, fresh) {
  const selection = getSelection();
  part.querySelectorAll("details").forEach((details, index) => {
    fresh.querySelectorAll("details")[index]?.toggleAttribute("open", details.open);
  });
  if (part.querySelector(".plot[data-index], :popover-open")) return;
  if (part.innerHTML === fresh.innerHTML || (selection?.toString() && part.contains(selection.anchorNode))) return;
  const focused = [...part.querySelectorAll(FOCUSABLE)].findIndex((element) => element === document.activeElement);
  const left = part.querySelector(".scroll")?.scrollLeft;
  part.replaceChildren(...fresh.childNodes);
  part.querySelector(".scroll")?.scrollTo({ left });
  const next = part.querySelectorAll(FOCUSABLE)[focused];
  if (next instanceof HTMLElement) next.focus({ preventScroll: true });
}

/**
 * @param {string} selector The parts to refresh, each with an id.
 * @returns {Promise<void>}
 */
export async function refresh(selector) {
  const url = new URL(location.href);
  url.searchParams.set("refresh", "on");
  const answer = await request(url.href);
  const { body } = answer;
  const [was, is] = [document, body].map((page) => page.querySelector("#outage") !== null);
  // An outage replaces the whole page, and so does its end.
  if (was !== is && body.querySelector("main") && selector === "[data-live]") return location.reload();
  const ok = answer.ok || (was && is);
  if (is && !was) body.replaceChildren();
  document.body.classList.toggle("stale", !ok);
  if (!ok) body.prepend(problem("What this page shows is out of date."));
  replace(find("#stale"), ok ? find("#stale", body) : body);
  for (const part of document.querySelectorAll(selector)) {
    const fresh = body.querySelector(`#${part.id}`);
    if (fresh) replace(part, fresh);
  }
}

/**
 * @param {() => Promise<void>} work
 */
function repeat(work) {
  setTimeout(async () => {
    if (!shouldWait()) await work();
    repeat(work);
  }, INTERVAL_MS);
}

if (document.querySelector("[data-live]")) repeat(() => refresh("[data-live]"));

document.querySelectorAll("[data-load]").forEach(async (part) => {
  const load = async () => replace(part, (await request(part.getAttribute("data-load") ?? "")).body);
  await load();
  if (part.querySelector("[data-repeat]")) repeat(load);
});
