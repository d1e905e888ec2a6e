// A live page of a table. Once it is full it keeps its last position, and grows and shrinks, so that no row moves to another page.
/** @import { Condition, Row } from "./types.js" */
import { ApiError, watch } from "./api.js";

const PAGE_SIZE = 50;
/** A page that outgrows this passes its last rows on to the next. */
const MAX_PAGE_SIZE = 400;

/**
 * @typedef {object} Page
 * @property {string} [cursor] The position before its first row.
 * @property {{ id: string, cursor: string }} [end] The last row that it had when it became full, and the position after that.
 */

/**
 * @typedef {object} Contents
 * @property {Row[]} rows
 * @property {string | null} next The cursor of the following page.
 * @property {boolean} isCutShort Whether a search stopped before the page was full.
 */

/** @param {unknown} error */
const isTooMuch = (error) => error instanceof ApiError && ["too-large", "budget"].includes(error.problem.code);

/**
 * Reports the page's contents until `signal` aborts, and keeps `page.end` up to date.
 * @param {string} partition
 * @param {{ table: string, where: Condition[], desc: boolean }} selection
 * @param {Page} page
 * @param {AbortSignal} signal
 * @param {{ value(contents: Contents): void, error(error: unknown): void }} watcher
 */
export function watchPage(partition, selection, page, signal, watcher) {
  let maxSize = MAX_PAGE_SIZE;
  /** @type {(id: string, other: string) => boolean} */
  const precedes = (id, other) => (selection.desc ? id > other : id < other);

  /** @param {number} size */
  function subscribe(size) {
    const replaced = new AbortController();
    /** @param {number} newSize */
    function resize(newSize) {
      replaced.abort();
      subscribe(newSize);
    }
    const args = { ...selection, cursor: page.cursor, size };
    watch(partition, { name: "__tables.page", args }, AbortSignal.any([signal, replaced.signal]), {
      /** @param {{ rows: Row[], cursor: string | null }} result */
      value({ rows, cursor }) {
        const { end } = page;
        if (end && (cursor === null || rows.some(({ id }) => !precedes(id, end.id)))) {
          const own = rows.filter(({ id }) => !precedes(end.id, id));
          return watcher.value({ rows: own, next: cursor === null && own.length === rows.length ? null : end.cursor, isCutShort: false });
        }
        const isFull = rows.length === size;
        if (end && isFull && size < maxSize) return resize(Math.min(size * 2, maxSize));
        page.end = isFull && cursor !== null ? { id: rows[size - 1].id, cursor } : undefined;
        watcher.value({ rows, next: cursor, isCutShort: !isFull && cursor !== null });
      },
      error(error) {
        if (!isTooMuch(error) || size === 1) return watcher.error(error);
        maxSize = Math.floor(size / 2);
        resize(maxSize);
      },
    });
  }
  subscribe(PAGE_SIZE);
}
