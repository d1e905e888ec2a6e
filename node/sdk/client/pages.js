// Live pagination. Every page but the last ends where the next begins, so no row is lost or repeated.

/** @import { Client, FlowerError } from "./client.js" */
/** @import { List } from "./pages.js" */
/** @typedef {{ rows: unknown[], cursor: string | null }} Result */
/** @typedef {{ cursor?: string, result?: Result, error?: FlowerError, stop: () => void }} Page */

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
  const pages = [open()];

  /** @type {(cursor?: string, endCursor?: string) => Page} */
  function open(cursor, endCursor) {
    /** @type {(result?: Result, error?: FlowerError) => void} */
    const update = (result, error) => {
      Object.assign(page, { result, error });
      schedule();
    };
    /** @param {Result} result */
    const onValue = (result) => {
      if (!Array.isArray(result?.rows)) throw new TypeError(`${name} must return { rows, cursor }, as page() does`);
      update(result);
    };
    const stop = client.watch(name, { ...args, cursor, endCursor }, onValue, {
      onError: (error) => update(page.result, error),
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
    const error = pages.find((page) => page.error)?.error;
    const loading = !error && pages.some((page) => !page.result);
    if (!loading) rows = error ? [] : pages.flatMap((page) => page.result?.rows ?? []);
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
