// Sends forms, asks for confirmations, and keeps commands and reviews in step with what is typed.

import { find, request } from "./request.js";

const REVIEW_DELAY_MS = 300;

/**
 * @param {string} text
 * @returns {string} One word of a shell command.
 */
function word(text) {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** @param {HTMLFormElement} form */
function updateCommand(form) {
  for (const place of form.querySelectorAll("var")) {
    const { field = "", flag } = place.dataset;
    const value = String(new FormData(form).get(field) ?? "").trim();
    const isTick = form.querySelector(`[name=${field}][type=checkbox]`) !== null;
    if (flag === undefined) place.textContent = value ? word(value) : field.toUpperCase();
    else place.textContent = value && ` ${flag} ${isTick ? "" : word(value)}`;
  }
}

/**
 * @param {string} question
 * @param {HTMLFormElement} form
 * @returns {Promise<boolean>}
 */
function isConfirmed(question, form) {
  const dialog = /** @type {HTMLDialogElement} */ (find("#confirm"));
  find("#question").textContent = question;
  find(".command", dialog).textContent = find(".command", form).textContent;
  dialog.returnValue = "no";
  dialog.showModal();
  return new Promise((resolve) => (dialog.onclose = () => resolve(dialog.returnValue === "yes")));
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} button
 * @returns {Promise<void>}
 */
async function send(form, button) {
  const question = button?.dataset.confirm;
  if (form.ariaBusy || (question && !(await isConfirmed(question, form)))) return;
  form.ariaBusy = "true";
  const fields = [...new FormData(form, button)].map(([name, value]) => [name, String(value)]);
  const { body, next } = await request(form.action, new URLSearchParams(fields));
  form.ariaBusy = null;
  if (next) return location.assign(next);
  find("#message").replaceChildren();
  form.querySelector(".review")?.replaceChildren();
  const result = form.querySelector(".result") ?? find("#message");
  result.replaceChildren(...body.childNodes);
  result.scrollIntoView({ block: "nearest" });
}

document.addEventListener("submit", (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  if (form.method === "post") {
    event.preventDefault();
    void send(form, event.submitter);
  } else if (form.matches(".search")) {
    event.preventDefault();
    const url = new URL(form.action);
    url.searchParams.set("find", String(new FormData(form).get("find")));
    location.assign(url);
  }
});

for (const form of document.forms) {
  updateCommand(form);
  form.addEventListener("input", () => updateCommand(form));
  const editor = form.querySelector("textarea");
  editor?.addEventListener("input", () => {
    const text = editor.value;
    setTimeout(async () => {
      if (text !== editor.value || !editor.dataset.check) return;
      const { body } = await request(editor.dataset.check, new URLSearchParams({ document: text }));
      if (text === editor.value) find(".review", form).replaceChildren(...body.childNodes);
    }, REVIEW_DELAY_MS);
  });
}
