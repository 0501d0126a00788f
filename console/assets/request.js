// Requests to the console. Its answers are HTML that the server has escaped.

/**
 * @param {string} selector
 * @param {ParentNode} [within]
 * @returns {HTMLElement}
 */
export function find(selector, within = document) {
  const found = within.querySelector(selector);
  if (!(found instanceof HTMLElement)) throw new Error(`the page has no ${selector}`);
  return found;
}

// Unlike cookies, the storage is not shared with other ports. A proxy may serve several consoles in its folders.
export const TOKEN_NAME = `token ${new URL(".", location.href).pathname}`;
export const token = localStorage.getItem(TOKEN_NAME) ?? "none";

/**
 * @param {string} text
 * @returns {HTMLElement}
 */
export function problem(text) {
  return Object.assign(document.createElement("p"), { className: "notice bad", textContent: text });
}

/**
 * @param {string} html
 * @returns {HTMLElement}
 */
export function parse(html) {
  return new DOMParser().parseFromString(html, "text/html").body;
}

/**
 * A GET, or with a form a POST. A failure of the network or a proxy becomes a notice.
 * @param {string} url
 * @param {URLSearchParams} [form]
 * @returns {Promise<{ok: boolean, body: HTMLElement, next: string | null}>}
 */
export async function request(url, form) {
  let reason = "The node does not answer.";
  try {
    const options = form ? { method: "POST", body: form } : { signal: AbortSignal.timeout(30_000) };
    const response = await fetch(url, { ...options, headers: { "x-token": token } });
    const body = parse(await response.text());
    if (response.ok || body.querySelector(".notice, #main")) {
      return { ok: response.ok, body, next: response.headers.get("x-location") };
    }
    reason = `The proxy answered with status ${response.status}.`;
  } catch (error) {
    console.warn(error);
  }
  const body = parse("");
  body.append(problem(form ? `${reason} Reload the page to see whether the change took effect.` : reason));
  return { ok: false, body, next: null };
}
