// Sends forms, follows their steps, and keeps commands and reviews in step with what is typed.

import { abortUpload, open } from "./dialogs.js";
import { find, request } from "./request.js";
import { selected } from "./tables.js";

const REVIEW_DELAY_MS = 300;
const FAILURES_SHOWN = 100;

/**
 * @param {string} text
 * @returns {string} One word of a shell command.
 */
function word(text) {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** @param {HTMLFormElement} form */
function updateCommand(form) {
  const fields = new FormData(form);
  /** @param {string} field */
  const typed = (field) => String(fields.get(field) ?? "").trim();
  for (const part of form.querySelectorAll("[data-when]")) {
    part.toggleAttribute("hidden", !typed(part.getAttribute("data-when") ?? ""));
  }
  const warning = form.querySelector("[data-permanent]");
  if (warning) find(".buttons .primary", form).classList.toggle("danger", !warning.hasAttribute("hidden"));
  for (const place of form.querySelectorAll("var")) {
    const { field = "", flag } = place.dataset;
    const value = typed(field);
    const isTick = form.querySelector(`[name=${field}][type=checkbox]`) !== null;
    if (flag === undefined) place.textContent = value ? word(value) : field.toUpperCase();
    else place.textContent = value && ` ${[flag, !isTick && word(value)].filter(Boolean).join(" ")}`;
  }
}

/**
 * Keeps the failures of earlier steps, and their counts if this step has failed as a whole.
 * @param {Element} result
 * @param {HTMLElement} body
 * @param {boolean} isLaterStep
 */
function show(result, body, isLaterStep) {
  const earlier = isLaterStep ? [...result.querySelectorAll(".failures li")] : [];
  const list = body.querySelector(".failures");
  list?.replaceChildren(...[...earlier, ...list.children].slice(0, FAILURES_SHOWN));
  for (const bar of result.querySelectorAll("progress")) bar.remove();
  if (isLaterStep && !list) result.append(...body.childNodes);
  else result.replaceChildren(...body.childNodes);
  const close = result.closest("dialog:has([data-changed])")?.querySelector("[data-close]");
  if (close instanceof HTMLElement) {
    close.textContent = result.querySelector("progress") ? "Stop" : "Close";
    close.focus();
  }
  result.scrollIntoView({ block: "nearest" });
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} button
 * @returns {Promise<void>}
 */
async function send(form, button) {
  if (form.ariaBusy) return;
  form.ariaBusy = "true";
  const fields = new URLSearchParams([...new FormData(form, button)].map(([name, value]) => [name, String(value)]));
  if (form.matches(".selection")) selected().forEach((item) => fields.append("item", item));
  const first = button?.getAttribute("formaction") ?? form.getAttribute("action");
  // A form whose dialog is closed has left the document, which ends its steps.
  for (let action = first, carried = ""; action && form.isConnected; ) {
    const step = new URLSearchParams([...fields, ...new URLSearchParams(carried)]);
    const isLarge = step.has("large") || new URL(action, location.href).searchParams.has("large");
    const createsUpload = form.toggleAttribute("data-creating", isLarge && !step.has("upload"));
    const { body, next } = await request(action, step);
    form.removeAttribute("data-creating");
    if (!form.isConnected && (createsUpload || body.querySelector("[data-abort]"))) {
      await abortUpload(body);
      return location.reload();
    }
    if (next) return location.assign(next);
    const dialog = body.querySelector(":scope > dialog");
    const following = body.querySelector("[data-next]")?.getAttribute("data-next") ?? null;
    carried = body.querySelector("[data-carried]")?.getAttribute("data-carried") ?? "";
    find("#message").replaceChildren();
    form.querySelector(".review")?.replaceChildren();
    if (dialog instanceof HTMLDialogElement) open(document.adoptNode(dialog));
    else show((form.isConnected && form.querySelector(".result")) || find("#message"), body, action !== first);
    action = following;
  }
  form.ariaBusy = null;
}

document.addEventListener("submit", (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  if (form.matches("[data-download]")) return void setTimeout(() => form.closest("dialog")?.close());
  event.preventDefault();
  if (form.getAttribute("method") === "post") return void send(form, event.submitter);
  const url = new URL(form.getAttribute("action") ?? "", location.href);
  for (const [name, value] of new FormData(form)) if (value) url.searchParams.set(name, String(value));
  location.assign(url);
});

document.addEventListener("input", ({ target }) => {
  const form = /** @type {Element} */ (target).closest("form");
  if (form) updateCommand(form);
  if (!(form && target instanceof HTMLTextAreaElement)) return;
  const [text, check] = [target.value, target.dataset.check];
  setTimeout(async () => {
    if (text !== target.value || !check) return;
    const { body } = await request(check, new URLSearchParams({ document: text }));
    if (text === target.value) find(".review", form).replaceChildren(...body.childNodes);
  }, REVIEW_DELAY_MS);
});

// The Back button can bring a page back whose form was still waiting.
addEventListener("pageshow", ({ persisted }) => persisted && location.reload());

for (const form of document.forms) updateCommand(form);
