// The methods of text indexes. Evaluated only for a bundle that declares one.

/**
 * @typedef {{ rows: readonly object[], cursor: string | null }} Page
 * @typedef {(cursor: string, end: string, size: number) => Page} Fetch
 * @typedef {object} Helpers The helpers of runtime.js.
 * @property {{ search(table: string, index: string, request: string[], size: number, any: boolean): string }} host
 * @property {(json: string) => Page} fromText
 * @property {(value: unknown, context: string) => string} encode
 * @property {(options: unknown) => void} checkPageOptions
 * @property {(cursor: unknown, name: string) => string} cursorText
 * @property {(n: unknown, what: string) => number} wholeNumber
 */

(/** @type {Helpers} */ { host, fromText, encode, checkPageOptions, cursorText, wholeNumber }) => {
  const CHUNK = 256;

  class Search {
    #fetch;
    #limit;
    #growth;
    /**
     * @param {Fetch} fetch
     * @param {number} limit
     * @param {number} growth The factor by which the pages of a loop grow.
     */
    constructor(fetch, limit, growth) {
      this.#fetch = fetch;
      this.#limit = limit;
      this.#growth = growth;
      Object.preventExtensions(this);
    }
    get length() {
      throw new TypeError("a search has no length; call .take(n).all() or .page()");
    }
    toJSON() {
      throw new TypeError("a search cannot be returned or stored; call .take(n).all() or .page()");
    }
    /** @param {number} n */
    take(n) {
      return new Search(this.#fetch, Math.min(this.#limit, wholeNumber(n, "take(n)")), this.#growth);
    }
    first() {
      return this.take(1).all()[0] ?? null;
    }
    all() {
      return [...this];
    }
    /** @param {{ cursor?: unknown, endCursor?: unknown, size?: unknown }} options */
    page(options = {}) {
      checkPageOptions(options);
      const size = Math.min(this.#limit, wholeNumber(options.size ?? 50, "page({ size })"));
      return this.#fetch(cursorText(options.cursor, "cursor"), cursorText(options.endCursor, "endCursor"), size);
    }
    *[Symbol.iterator]() {
      /** @type {string | null} */
      let cursor = "";
      for (let left = this.#limit, size = CHUNK; left > 0 && cursor !== null; size *= this.#growth) {
        const page = this.#fetch(cursor, "", Math.min(left, size));
        yield* page.rows;
        left -= page.rows.length;
        cursor = page.cursor;
      }
    }
  }
  Object.freeze(Search.prototype);
  Object.freeze(Search);

  /** @type {(table: string, index: string, any: boolean) => (text: unknown, where?: unknown, extra?: unknown) => Search} */
  const method =
    (table, index, any) =>
    (text, where = {}, extra = undefined) => {
      const label = `${table}.${index}.${any ? "searchAny" : "search"}`;
      if (typeof text !== "string" || typeof where !== "object" || where === null || extra !== undefined) {
        throw new TypeError(`${label}() takes a string, and an object of the values that fields must have`);
      }
      for (const [field, value] of Object.entries(where)) {
        if (value === undefined) {
          throw new TypeError(`${label}: '${field}' is undefined; omit it, or use null to match rows without the field`);
        }
      }
      const request = [text.toWellFormed(), encode(where, label)];
      /** @type {Fetch} */
      const fetch = (cursor, end, size) => fromText(host.search(table, index, [...request, cursor, end], size, any));
      // Each page of a search for any word ranks all rows again, so a loop asks for ever larger ones.
      return new Search(fetch, Infinity, any ? 8 : 1);
    };
  /** @type {(table: string, index: string) => object} */
  const methods = (table, index) => ({ search: method(table, index, false), searchAny: method(table, index, true) });
  return methods;
};
