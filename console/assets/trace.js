// Follows a live trace: asks for new requests every second, and shows the newest first.

import { find, request } from "./request.js";

const INTERVAL_MS = 1000;
const ROWS_MAX = 200;

const trace = find("#trace");
const [state, pause, notes, rows] = ["[role=status]", "button", ".notes", "tbody"].map((part) => find(part, trace));
let isPaused = false;

/**
 * @param {string} url
 * @returns {Promise<string | undefined>} The address of the next call.
 */
async function follow(url) {
  const { ok, body } = await request(url);
  if (isPaused) return undefined;
  state.textContent = ok ? "Tracing the requests of all nodes." : "The trace is interrupted.";
  const part = ok ? find(".notes", body) : body;
  notes.replaceChildren(...part.childNodes);
  rows.prepend(...body.querySelectorAll("tr"));
  while (rows.childElementCount > ROWS_MAX) rows.lastElementChild?.remove();
  return part.dataset.next;
}

/** @param {string} [url] Without it, a new trace begins. */
async function repeat(url) {
  const next = isPaused || document.hidden ? undefined : await follow(url ?? trace.dataset.from ?? "");
  setTimeout(() => repeat(next), INTERVAL_MS);
}

pause.addEventListener("click", () => {
  isPaused = !isPaused;
  pause.textContent = isPaused ? "Resume" : "Pause";
  if (isPaused) state.textContent = "Paused. Requests in this time are not shown.";
});

void repeat();
