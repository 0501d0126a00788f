// Menus, and the buttons that act only in the browser.

import { find } from "./request.js";

const MARGIN = 8;

/**
 * Below its button, or above it if there is no room, and always on the screen.
 * @param {HTMLElement} menu
 * @param {DOMRect} button
 */
function place(menu, button) {
  const { width, height } = menu.getBoundingClientRect();
  const fits = button.bottom + height + MARGIN < innerHeight;
  menu.style.left = `${Math.max(MARGIN, Math.min(button.right, innerWidth - MARGIN) - width)}px`;
  menu.style.top = `${Math.max(MARGIN, fits ? button.bottom + 4 : button.top - height - 4)}px`;
}

/** @param {HTMLButtonElement} button */
async function copy(button) {
  const code = find("code", button.parentElement ?? button);
  getSelection()?.selectAllChildren(code);
  await navigator.clipboard.writeText(code.innerText);
  button.lastChild?.replaceWith("Copied");
}

function switchTheme() {
  const isDark = (localStorage.theme ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "")) === "dark";
  document.documentElement.style.colorScheme = localStorage.theme = isDark ? "light" : "dark";
}

function follow() {
  const menu = document.querySelector(".menu:popover-open");
  if (menu instanceof HTMLElement) place(menu, (menu.previousElementSibling ?? menu).getBoundingClientRect());
}

for (const change of ["scroll", "resize", "toggle"]) addEventListener(change, follow, { capture: true });

document.addEventListener("click", ({ target }) => {
  const button = /** @type {Element} */ (target).closest("button");
  const menu = button?.nextElementSibling;
  if (button?.matches("[data-menu]") && menu instanceof HTMLElement) {
    // The browser toggles the menu after this handler, and then the next frame places it.
    button.popoverTargetElement = menu;
    requestAnimationFrame(() => place(menu, button.getBoundingClientRect()));
  } else if (button?.matches("[data-copy]")) {
    copy(button).catch(console.warn);
  } else if (button?.matches("[data-theme]")) {
    switchTheme();
  }
});
