// Loads a page into the empty frame that a navigation gets. Only a script of this origin has the session's token.

import { find, problem, token, TOKEN_NAME } from "./request.js";

/** @returns {Promise<void>} */
async function load() {
  const signedIn = document.querySelector("meta[name=token]");
  if (signedIn instanceof HTMLMetaElement) {
    localStorage.setItem(TOKEN_NAME, signedIn.content);
    return location.replace(signedIn.dataset.next ?? "./");
  }
  const response = await fetch(location.href, { headers: { "x-token": token, "x-page": "whole" } });
  const next = response.headers.get("x-location");
  if (next) return location.replace(next);
  // An object can be an SVG file with markup of its own.
  if (!response.headers.get("content-type")?.startsWith("text/html")) throw new Error(`status ${response.status}`);
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const scripts = [...page.scripts].map((script) => script.src);
  document.title = page.title;
  // No form is shown before its script runs.
  document.body.classList.add("loading");
  document.body.replaceChildren(...page.body.childNodes);
  await Promise.all(scripts.map((script) => import(script)));
  document.body.classList.remove("loading");
  document.getElementById(location.hash.slice(1))?.scrollIntoView();
}

document.documentElement.style.colorScheme = localStorage.getItem("theme") ?? "";

load().catch((error) => {
  document.body.classList.remove("loading");
  find("main").replaceChildren(problem(`This page cannot be loaded: ${error}`));
});
