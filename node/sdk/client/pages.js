// Live pagination. Every page but the last ends where the next begins, so no row is lost or repeated.

/** @import { Client, FlowerError, Seen } from "./client.js" */
/** @import { List } from "./pages.js" */
/** @typedef {{ rows: unknown[], cursor: string | null }} Result */
/**
 * @typedef {object} Page
 * @property {string} [cursor]
 * @property {string} [endCursor]
 * @property {Result} [result]
 * @property {FlowerError} [error]
 * @property {number} most The weight at which it is split.
 * @property {"running" | "failed"} [split] The state of an attempt to split it.
 * @property {boolean} [isHalf] Whether it replaces a page that was up to date.
 * @property {() => void} stop
 */
/**
 * The state of a list that has lost its cursors. It shows its old rows until it has the new ones.
 * @typedef {object} Reload
 * @property {number} wanted The number of rows to load.
 * @property {number} attempts
 * @property {ReturnType<typeof setTimeout>} [pause]
 */

/** A page is split at this many rows, or at twice its first size. */
const SPLIT_ROWS = 500;
/** Large rows count once for each of this many characters. */
const ROW_CHARACTERS = 2_000;
/** The most pages of the query's own size that are read to find a place for a split. */
const SPLIT_STEPS = 16;
/** The pause before each attempt to load a list's rows again, in milliseconds. After the last, it stays at its first page. */
const RELOAD_PAUSES = [0, 250, 500, 1_000, 2_000];

/**
 * Whether an error comes from an outage and says nothing about the data or the right to see it.
 * @param {FlowerError} error
 */
export const isTemporary = ({ code, problem }) => (problem ? problem.retryable : code !== "user-changed");

/**
 * Whether the node cannot read a cursor, or it belongs to another range than the one that the query now reads.
 * @param {FlowerError} error
 */
const isStaleCursor = ({ code, problem }) => code === "invalid-args" && Boolean(problem?.detail.includes("invalid cursor"));

/** @param {Result | undefined} result */
const weightOf = (result) => (result ? Math.max(result.rows.length, JSON.stringify(result.rows).length / ROW_CHARACTERS) : 0);

/** @param {FlowerError | undefined} error */
const isTooLarge = (error) => error?.code === "budget" || error?.code === "too-large";

/**
 * A cursor within a page, if one is found. Cursors are opaque, so it reads ordinary pages from the
 * page's start, and then checks that it has not passed the end.
 * @param {(cursor?: string, endCursor?: string) => Promise<Result>} read
 * @param {Page} page
 */
async function findMiddle(read, { cursor, endCursor, result }) {
  /** @type {(cursor?: string, endCursor?: string) => Promise<number>} */
  const size = (from, to) => read(from, to).then(({ rows }) => rows.length, (error) => (isTooLarge(error) ? Infinity : Promise.reject(error)));
  const cursors = [];
  for (let left = (result?.rows.length ?? SPLIT_ROWS) / 2, from = cursor; left > 0 && cursors.length < SPLIT_STEPS; ) {
    const next = await read(from);
    if (!next.cursor || next.cursor === endCursor) break;
    from = next.cursor;
    left -= next.rows.length;
    cursors.push(from);
  }
  for (let steps = cursors.length; steps > 0; steps >>= 1) {
    const middle = cursors[steps - 1];
    if ((await size(middle, endCursor)) > 0) return middle;
    // A filter may leave the rest empty. A range that can be read is shorter than one that cannot.
    if (!result && (await size(cursor, middle)) < Infinity && (await size(cursor, endCursor)) === Infinity) return middle;
  }
  return undefined;
}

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
  /** Whether the last page was asked for, and its rows have not been shown. */
  let isGrowing = false;
  /** @type {Reload | undefined} */
  let reload;
  /** Whether the last reload has failed, so that only `loadMore` asks for another page. */
  let hasGivenUp = false;
  const pages = [open()];

  /** @type {(cursor?: string, endCursor?: string, most?: number) => Page} */
  function open(cursor, endCursor, most = SPLIT_ROWS) {
    /** @type {(result?: Result, error?: FlowerError) => void} */
    const update = (result, error) => {
      Object.assign(page, { result, error });
      if (page.split === "failed" && !isTooLarge(error)) page.split = undefined;
      if (endCursor && !page.split && (error ? isTooLarge(error) : weightOf(result) >= page.most)) split(page);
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
    const page = { cursor, endCursor, most, stop };
    return page;
  }

  /**
   * Replaces a page that has grown with two, before it reaches the limits of a query.
   * @param {Page} page
   */
  async function split(page) {
    page.split = "running";
    /** @type {(cursor?: string, endCursor?: string) => Promise<Result>} */
    const read = (cursor, endCursor) =>
      pages.includes(page) ? client.query(name, { ...args, cursor, endCursor }) : Promise.reject(new Error("the page has ended"));
    const middle = await findMiddle(read, page).catch(() => undefined);
    if (!pages.includes(page)) return;
    if (middle) {
      page.stop();
      const halves = [open(page.cursor, middle, page.most), open(middle, page.endCursor, page.most)];
      pages.splice(pages.indexOf(page), 1, ...halves.map((half) => Object.assign(half, { isHalf: Boolean(page.result) })));
    } else {
      page.split = "failed";
      page.most = Math.max(page.most, 2 * weightOf(page.result));
      schedule();
    }
  }

  // The pages of one revision arrive in one task, and are published together.
  function schedule() {
    if (!scheduled) queueMicrotask(publish);
    scheduled = true;
  }

  /** Goes back to the first page, which needs no cursor. */
  function restart() {
    for (const page of pages.splice(0, pages.length, open())) page.stop();
    const current = reload ?? { wanted: rows.length + Number(isGrowing), attempts: 0 };
    const resume = () => {
      current.pause = undefined;
      schedule();
    };
    const ms = RELOAD_PAUSES[current.attempts++];
    hasGivenUp = ms === undefined;
    reload = hasGivenUp ? undefined : Object.assign(current, { pause: setTimeout(resume, ms) });
  }

  /** Takes the next step of a reload, and ends it once there are enough rows. */
  function continueReload() {
    if (!reload || !pages.every(({ result, error }) => result && !error)) return;
    const count = pages.reduce((sum, { result }) => sum + (result?.rows.length ?? 0), 0);
    if (count < reload.wanted && pages.at(-1)?.result?.cursor) {
      if (!reload.pause) appendPage();
      return;
    }
    clearTimeout(reload.pause);
    reload = undefined;
  }

  function publish() {
    scheduled = false;
    if (pages.length === 0) return;
    if (pages.length > 1 && pages.some(({ error }) => error && isStaleCursor(error))) restart();
    continueReload();
    // A filter or a search can end a page before its first row.
    if (!hasGivenUp && pages.at(-1)?.result?.rows.length === 0) loadMore();
    const errors = pages.flatMap(({ error, split }) => (error && !(split === "running" && isTooLarge(error)) ? error : []));
    const failure = errors.find((error) => !isTemporary(error));
    const error = failure ?? errors[0];
    const complete = !reload && pages.every((page) => page.result);
    const loading = !error && (Boolean(reload) || pages.some(({ result, isHalf }) => !result && !isHalf));
    if (failure) rows = [];
    else if (complete && (!error || edited)) rows = pages.flatMap((page) => page.result?.rows ?? []);
    edited = false;
    if (complete) isGrowing = false;
    onChange({ rows, loading, error, hasMore: loading || Boolean(pages.at(-1)?.result?.cursor), loadMore });
  }

  function loadMore() {
    if (reload || !pages.at(-1)?.result?.cursor) return;
    hasGivenUp = false;
    isGrowing = true;
    appendPage();
  }

  function appendPage() {
    const last = pages.at(-1);
    const end = last?.result?.cursor;
    if (!end) return;
    last.stop();
    pages.splice(-1, 1, open(last.cursor, end, Math.max(SPLIT_ROWS, 2 * weightOf(last.result))), open(end));
    schedule();
  }

  return () => {
    clearTimeout(reload?.pause);
    for (const page of pages.splice(0)) page.stop();
  };
}
