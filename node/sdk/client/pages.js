// Live pagination. Every page but the last ends where the next begins, so no row is lost or repeated.

/** @import { Client, FlowerError, Seen } from "./client.js" */
/** @import { List } from "./pages.js" */
/** @typedef {{ rows: unknown[], cursor: string | null }} Result */
/** @typedef {{ cursor?: string, result?: Result, error?: FlowerError, stop: () => void }} Page */

/**
 * Whether an error comes from an outage and says nothing about the data or the right to see it.
 * @param {FlowerError} error
 */
export const isTemporary = ({ code, problem }) => (problem ? problem.retryable : code !== "user-changed");

/**
 * Whether a cursor belongs to another range than the one that the query now reads.
 * @param {FlowerError} error
 */
const isStaleCursor = ({ code, problem }) => code === "invalid-args" && Boolean(problem?.detail.includes("invalid cursor"));

/**
 * @param {Client} client
 * @param {string} name
 * @param {object} args
 * @param {(list: List<unknown>) => void} onChange
 */
export function watchPages(client, name, args, onChange) {
  /** @type {unknown[]} */
  let rows = [];
  let scheduled = false;
  /** Whether an optimistic update has changed a page during an outage. */
  let edited = false;
  const pages = [open()];

  /** @type {(cursor?: string, endCursor?: string) => Page} */
  function open(cursor, endCursor) {
    /** @type {(result?: Result, error?: FlowerError) => void} */
    const update = (result, error) => {
      Object.assign(page, { result, error });
      schedule();
    };
    /** @type {(result: Result, seen?: Seen) => void} */
    const onValue = (result, seen) => {
      if (!Array.isArray(result?.rows)) throw new TypeError(`${name} must return { rows, cursor }, as page() does`);
      edited ||= seen?.error !== undefined;
      update(result, seen?.error);
    };
    const stop = client.watch(name, { ...args, cursor, endCursor }, onValue, {
      onError: (error) => update(isTemporary(error) ? page.result : undefined, error),
    });
    /** @type {Page} */
    const page = { cursor, stop };
    return page;
  }

  // The pages of one revision arrive in one task, and are published together.
  function schedule() {
    if (!scheduled) queueMicrotask(publish);
    scheduled = true;
  }

  function publish() {
    scheduled = false;
    if (pages.length === 0) return;
    if (pages.length > 1 && pages.some(({ error }) => error && isStaleCursor(error))) {
      for (const page of pages.splice(0, pages.length, open())) page.stop();
    }
    const errors = pages.flatMap((page) => page.error ?? []);
    const failure = errors.find((error) => !isTemporary(error));
    const error = failure ?? errors[0];
    const complete = pages.every((page) => page.result);
    const loading = !error && !complete;
    if (failure) rows = [];
    else if (complete && (!error || edited)) rows = pages.flatMap((page) => page.result?.rows ?? []);
    edited = false;
    onChange({ rows, loading, error, hasMore: loading || Boolean(pages.at(-1)?.result?.cursor), loadMore });
  }

  function loadMore() {
    const last = pages.at(-1);
    const end = last?.result?.cursor;
    if (!end) return;
    last.stop();
    pages.splice(-1, 1, open(last.cursor, end), open(end));
    schedule();
  }

  return () => {
    for (const page of pages.splice(0)) page.stop();
  };
}
