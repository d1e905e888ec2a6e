// Calls the admin API of the node that served the page.
/** @import { Claims, Problem } from "./types.js" */

const BASE = new URL("../v1/admin/", location.href);
const TOKEN = "flower-admin-token";
/** Longer than the node's own limit for an admin call. */
const TIMEOUT_MS = 40_000;
/** A healthy watch sends something at least every 15 seconds. */
const SILENCE_MS = 40_000;

export class ApiError extends Error {
  /** @param {Problem} problem */
  constructor(problem) {
    super(problem.detail);
    this.problem = problem;
  }
}

/** The token lasts as long as the browser tab. */
export const token = {
  get: () => sessionStorage.getItem(TOKEN),
  /** @param {string} value */
  set: (value) => sessionStorage.setItem(TOKEN, value),
  clear: () => sessionStorage.removeItem(TOKEN),
};

/**
 * @param {string} path
 * @param {unknown} body Posted as JSON; `undefined` makes a GET request.
 * @param {AbortSignal} signal
 * @param {{ user?: Claims, key?: string }} options The user to act as, and an idempotency key.
 */
async function send(path, body, signal, { user, key } = {}) {
  const headers = new Headers();
  if (key) headers.set("idempotency-key", key);
  if (user) headers.set("flower-as-user", encodeURIComponent(JSON.stringify(user)));
  if (token.get()) headers.set("authorization", `Bearer ${token.get()}`);
  const init = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
  const response = await fetch(new URL(path, BASE), { ...init, headers, signal, cache: "no-store" }).catch(() => {
    const detail = "The node does not respond. Check that it and any port forward are running.";
    throw new ApiError({ code: "unreachable", detail, retryable: true, outcome: "unknown" });
  });
  if (response.ok) return response;
  const detail = `The node or a proxy responded with status ${response.status}.`;
  const fallback = { code: "unexpected-response", detail, retryable: response.status >= 500, outcome: "unknown" };
  throw new ApiError({ ...(await response.json().catch(() => fallback)), status: response.status });
}

/**
 * @template T
 * @param {string} path Relative to `/v1/admin/`.
 * @param {unknown} [body]
 * @returns {Promise<T>}
 */
export async function admin(path, body) {
  return (await send(path, body, AbortSignal.timeout(TIMEOUT_MS))).json();
}

/**
 * The path of an admin route for one partition.
 * @param {string} partition
 * @param {string} path
 */
export const scoped = (partition, path) => `p/${encodeURIComponent(partition)}/${path}`;

/**
 * Calls a query (`q`), a mutation (`m`) or an action (`a`).
 * @param {string} partition
 * @param {"q" | "m" | "a"} kind
 * @param {string} name
 * @param {unknown} args
 * @param {{ user?: Claims, key?: string, runMs?: number }} options `runMs` is the time limit of an action.
 * @returns {Promise<{ value: unknown, revision: number }>}
 */
export async function call(partition, kind, name, args, { user, key, runMs = 0 } = {}) {
  const path = `call/v1/${scoped(partition, `${kind}/${encodeURIComponent(name)}`)}`;
  const response = await send(path, args, AbortSignal.timeout(TIMEOUT_MS + runMs), { user, key });
  return { value: await response.json(), revision: Number(response.headers.get("flower-revision")) };
}

/** `crypto.randomUUID` is missing from a page that is served over plain HTTP. */
export const randomId = () => crypto.getRandomValues(new Uint32Array(4)).join("-");

/**
 * Returns a function that calls a mutation. Until a response tells what became of a call, the next
 * one has the same idempotency key, so that the mutation cannot run twice.
 * @param {string} partition
 * @param {string} name
 */
export function mutator(partition, name) {
  let key = randomId();
  return async (/** @type {unknown} */ args, /** @type {Claims | undefined} */ user = undefined) => {
    try {
      const result = await call(partition, "m", name, args, { user, key });
      key = randomId();
      return result;
    } catch (error) {
      const code = error instanceof ApiError ? error.problem.code : "";
      if (code.startsWith("fault:") || code === "key-reused") key = randomId();
      throw error;
    }
  };
}

/**
 * Resolves after `ms`, or later if the tab is hidden then.
 * @param {number} ms
 */
export async function pause(ms) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  while (document.hidden) await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
}

/**
 * @template T
 * @typedef {object} Watcher
 * @property {(value: T, revision: number) => void} value
 * @property {(error: unknown) => void} error
 */

/**
 * Reports a query's results until `signal` aborts, and reconnects after failures. A hidden tab
 * gives up its connection, because a browser opens only six to one host.
 * @template T
 * @param {string} partition
 * @param {{ name: string, args: unknown, user?: Claims }} query
 * @param {AbortSignal} signal
 * @param {Watcher<T>} watcher
 */
export async function watch(partition, { user, ...query }, signal, watcher) {
  while (!signal.aborted) {
    const attempt = new AbortController();
    const stop = () => attempt.abort();
    signal.addEventListener("abort", stop, { signal: attempt.signal });
    document.addEventListener("visibilitychange", stop, { signal: attempt.signal });
    let silence = setTimeout(stop, SILENCE_MS);
    try {
      const response = await send(`call/v1/${scoped(partition, "watch")}`, { queries: [query] }, attempt.signal, { user });
      for await (const { event, data } of events(response)) {
        if (signal.aborted) return;
        clearTimeout(silence);
        silence = setTimeout(stop, SILENCE_MS);
        if (event === "step" && data.changes.length > 0) watcher.value(data.changes[0].value, data.to);
        if (event === "error") watcher.error(new ApiError(data.problem));
      }
    } catch (error) {
      // A broken stream is reported only if the next attempt fails too.
      if (!attempt.signal.aborted && error instanceof ApiError) {
        watcher.error(error);
        if ([400, 403, 413].includes(error.problem.status ?? 0)) return;
      }
    } finally {
      clearTimeout(silence);
      stop();
    }
    await pause(1000);
  }
}

/**
 * Parses a stream of server-sent events. `EventSource` can send neither a token nor a body.
 * @param {Response} response
 */
async function* events(response) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let buffer = "";
  while (reader) {
    const { value, done } = await reader.read();
    if (done) return;
    const frames = (buffer + value).split("\n\n");
    buffer = frames.pop() ?? "";
    for (const frame of frames) {
      const lines = frame.split("\n");
      /** @param {string} name */
      const field = (name) => lines.filter((line) => line.startsWith(name)).map((line) => line.slice(name.length)).join("\n").trim();
      const data = field("data:");
      if (data) yield { event: field("event:"), data: JSON.parse(data) };
    }
  }
}
