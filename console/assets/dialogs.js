// Opens and closes dialogs. Each is made for one use, so that it starts from the page's values.

import { find, token } from "./request.js";

/**
 * Aborts the multipart upload that a step has left unfinished, if there is one.
 * @param {Element} step
 * @returns {Promise<void>}
 */
export async function abortUpload(step) {
  const abort = step.querySelector("[data-abort]")?.getAttribute("data-abort");
  if (abort) await fetch(abort, { method: "POST", headers: { "x-token": token }, keepalive: true }).catch(console.warn);
}

/**
 * Replaces any open dialog.
 * @param {HTMLDialogElement} dialog
 */
export function open(dialog) {
  document.querySelector("dialog")?.close();
  for (const menu of document.querySelectorAll(".menu:popover-open")) /** @type {HTMLElement} */ (menu).hidePopover();
  document.body.append(dialog);
  dialog.addEventListener("close", () => {
    dialog.remove();
    const stopped = dialog.querySelector("[data-stopped]");
    if (stopped) sessionStorage.stopped = stopped.getAttribute("data-stopped");
    // A reload would lose the ID of the upload that is being created. The form reloads after it has aborted that.
    if (dialog.querySelector("[data-creating]")) return;
    void abortUpload(dialog);
    if (dialog.querySelector("[data-changed]")) location.reload();
  });
  dialog.showModal();
  // Enter must not destroy anything by accident.
  const first = dialog.querySelector(".fields :is(input:not([type=hidden]), select, textarea)");
  const safe = dialog.querySelector(".buttons .primary:not(.danger)") ?? find("[data-close]", dialog);
  /** @type {HTMLElement} */ (first ?? safe).focus();
  dialog.querySelector("form")?.dispatchEvent(new Event("input", { bubbles: true }));
}

document.addEventListener("click", ({ target }) => {
  const button = /** @type {Element} */ (target).closest("button");
  const template = button?.nextElementSibling;
  if (template instanceof HTMLTemplateElement) {
    open(/** @type {HTMLDialogElement} */ (find("dialog", document.importNode(template.content, true))));
  } else if (button?.matches("[data-close]")) {
    button.closest("dialog")?.close();
  }
});

if (sessionStorage.stopped) {
  const notice = { className: "notice warn", textContent: sessionStorage.stopped };
  document.querySelector("#message")?.append(Object.assign(document.createElement("p"), notice));
  sessionStorage.removeItem("stopped");
}
