// Uploads files and folders into the open folder. Large files go in parts, and each part has its SHA-256.

import { refresh } from "./live.js";
import { find, parse, problem, token } from "./request.js";

const PART_BYTES = 8 << 20;
const PARTS_MAX = 10_000;
const FILES_AT_ONCE = 4;
const ATTEMPTS = 3;
const REASONS_SHOWN = 10;
const NAMES_SHOWN = 5;
/** The speed is that of the last few seconds. */
const SPEED_WINDOW_MS = 5000;

/** @typedef {{path: string, file: File}} Item */
/** @typedef {Record<string, string>} Fields */
/** @typedef {{signal: AbortSignal, advance: (bytes: number) => void}} Run */

const page = new URLSearchParams(location.search);
const bar = /** @type {HTMLProgressElement} */ (find("#uploading progress"));
const replaces = /** @type {HTMLInputElement} */ (find("#drop [name=replace]"));
const [report, cancel, dismiss, failures] = ["#uploading span", "#cancel", "#dismiss", "#failures"].map((part) => find(part));
/** @type {Map<string, string[]>} The paths of the files that have failed, by reason. */
const failed = new Map();

/**
 * Unlike `fetch`, this reports the progress of the body.
 * @param {string} url
 * @param {XMLHttpRequestBodyInit} body
 * @param {Run} [run]
 * @returns {Promise<XMLHttpRequest>}
 */
function transmit(url, body, run) {
  return new Promise((resolve) => {
    const request = new XMLHttpRequest();
    const abort = () => request.abort();
    let sent = 0;
    run?.signal.addEventListener("abort", abort);
    request.upload.onprogress = ({ loaded }) => {
      run?.advance(loaded - sent);
      sent = loaded;
    };
    request.onloadend = () => {
      run?.signal.removeEventListener("abort", abort);
      if (request.status !== 200) run?.advance(-sent);
      resolve(request);
    };
    request.open("POST", url);
    request.setRequestHeader("x-token", token);
    request.send(body);
  });
}

/**
 * @param {string} action
 * @param {Fields} fields
 * @param {XMLHttpRequestBodyInit} body
 * @param {Run} [run]
 * @returns {Promise<string>}
 */
async function post(action, fields, body, run) {
  for (let attempt = 1; ; attempt++) {
    run?.signal.throwIfAborted();
    const { status, responseText } = await transmit(`${action}?${new URLSearchParams(fields)}`, body, run);
    if (status === 200) return responseText;
    if (status === 412) throw new Error("Existing objects are kept unless you select “Replace existing objects” under Upload.");
    if (attempt === ATTEMPTS || ![0, 500, 502, 503, 504].includes(status)) {
      throw new Error(parse(responseText).textContent || "The connection was closed.");
    }
    await new Promise((resolve) => setTimeout(resolve, 1000 * attempt));
  }
}

/**
 * @param {Fields} fields
 * @param {Blob} blob
 * @param {Run} run
 * @returns {Promise<string>} The ETag.
 */
async function put(fields, blob, run) {
  const bytes = await blob.arrayBuffer();
  const sha256 = btoa(String.fromCharCode(...new Uint8Array(await crypto.subtle.digest("SHA-256", bytes))));
  return post("upload", { ...fields, sha256 }, bytes, run);
}

/**
 * @param {Item} item
 * @param {Run} run
 * @returns {Promise<unknown>}
 */
async function uploadFile({ path, file }, run) {
  const key = (page.get("prefix") ?? "") + path;
  const object = { bucket: page.get("bucket") ?? "", key, type: file.type, replace: replaces.checked ? "on" : "" };
  if (file.size <= PART_BYTES) return put(object, file, run);
  const fields = { ...object, upload: await post("upload-begin", object, "") };
  const [size, etags] = [Math.max(PART_BYTES, Math.ceil(file.size / PARTS_MAX)), new URLSearchParams()];
  try {
    for (let part = 0; part * size < file.size; part++) {
      const blob = file.slice(part * size, (part + 1) * size);
      etags.append("etag", await put({ ...fields, part: String(part + 1) }, blob, run));
    }
    return await post("upload-complete", fields, etags);
  } catch (error) {
    await post("upload-abort", fields, "").catch(console.warn);
    throw error;
  }
}

/**
 * @param {number} perSecond
 * @param {number} left
 * @returns {string}
 */
function pace(perSecond, left) {
  if (perSecond <= 0) return "Waiting for the node";
  const [rate, unit] = perSecond < 1 << 20 ? [perSecond / 1024, "KiB"] : [perSecond / (1 << 20), "MiB"];
  const seconds = Math.ceil(left / perSecond);
  return `${rate.toFixed(1)} ${unit}/s, ${seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`} left`;
}

/** @returns {() => void} Stops showing the speed and the time left. */
function showSpeed() {
  const samples = [[performance.now(), 0]];
  const timer = setInterval(() => {
    const now = performance.now();
    while (samples.length > 1 && samples[0][0] < now - SPEED_WINDOW_MS) samples.shift();
    const [since, before] = samples[0];
    find("#speed").textContent = pace(((bar.value - before) * 1000) / (now - since), bar.max - bar.value);
    samples.push([now, bar.value]);
  }, 500);
  return () => {
    clearInterval(timer);
    find("#speed").textContent = "";
  };
}

/**
 * Files that fail for the same reason share one notice.
 * @param {string} path
 * @param {string} reason
 */
function showFailure(path, reason) {
  if (!failed.has(reason)) failed.set(reason, []);
  failed.get(reason)?.push(path);
  const notices = [...failed].slice(0, REASONS_SHOWN).map(([text, paths]) => {
    const more = paths.length > NAMES_SHOWN ? ` and ${paths.length - NAMES_SHOWN} more` : "";
    return problem(`Not uploaded: ${paths.slice(0, NAMES_SHOWN).join(", ")}${more}\n${text}`);
  });
  failures.replaceChildren(...notices);
}

/**
 * @param {Item[]} items
 * @returns {Promise<void>}
 */
async function uploadAll(items) {
  const [control, waiting] = [new AbortController(), items.values()];
  let [done, sent] = [0, 0];
  /** @type {Run} */
  const run = { signal: control.signal, advance: (bytes) => (bar.value = sent += bytes) };
  const count = () => `${done} of ${items.length} ${items.length === 1 ? "file" : "files"}`;
  const work = async () => {
    for (const item of waiting) {
      report.textContent = `Uploading: ${count()} done`;
      try {
        await uploadFile(item, run);
        done++;
      } catch (error) {
        if (run.signal.aborted) return;
        showFailure(item.path, error instanceof Error ? error.message : String(error));
      }
    }
  };
  Object.assign(bar, { value: 0, max: items.reduce((sum, { file }) => sum + file.size, 0) || 1 });
  find("#uploading").hidden = cancel.hidden = bar.hidden = false;
  dismiss.hidden = true;
  cancel.onclick = () => control.abort();
  window.onbeforeunload = (event) => event.preventDefault();
  const hideSpeed = showSpeed();
  await Promise.all(Array.from({ length: FILES_AT_ONCE }, work));
  hideSpeed();
  window.onbeforeunload = null;
  cancel.hidden = bar.hidden = true;
  dismiss.hidden = false;
  await refresh("#listing");
  report.textContent = `${run.signal.aborted ? "Cancelled. " : ""}Uploaded ${count()}.`;
}

/**
 * @param {FileSystemEntry} entry
 * @returns {Promise<Item[]>}
 */
async function walk(entry) {
  if (entry.isFile) {
    const file = await new Promise((resolve, reject) => /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject));
    return [{ path: entry.fullPath.slice(1), file }];
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  const found = [];
  for (;;) {
    /** @type {FileSystemEntry[]} Browsers return at most 100 at a time. */
    const entries = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (entries.length === 0) return found.flat();
    for (const child of entries) found.push(await walk(child));
  }
}

let queue = Promise.resolve();

/** @param {Item[] | Promise<Item[]>} items */
function enqueue(items) {
  if (cancel.hidden) {
    failed.clear();
    failures.replaceChildren();
  }
  find("#uploading").hidden = false;
  queue = queue.then(async () => uploadAll(await items)).catch((error) => failures.append(problem(String(error))));
}

dismiss.addEventListener("click", () => {
  find("#uploading").hidden = true;
  find("#drop").closest(".main-menu")?.querySelector("button")?.focus();
});

find("#drop").addEventListener("change", ({ target }) => {
  if (!(target instanceof HTMLInputElement && target.files)) return;
  enqueue([...target.files].map((file) => ({ path: file.webkitRelativePath || file.name, file })));
  target.value = "";
  /** @type {HTMLElement | null} */ (target.closest(":popover-open"))?.hidePopover();
});

for (const kind of ["dragover", "dragleave", "drop"]) {
  document.addEventListener(kind, (event) => {
    event.preventDefault();
    find("#listing").classList.toggle("over", kind === "dragover");
  });
}

document.addEventListener("drop", ({ dataTransfer }) => {
  const entries = [...(dataTransfer?.items ?? [])].flatMap((item) => item.webkitGetAsEntry() ?? []);
  if (entries.length > 0) enqueue(Promise.all(entries.map(walk)).then((found) => found.flat()));
});
