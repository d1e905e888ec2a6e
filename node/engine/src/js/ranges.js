// Ranges of tables and indexes, and the methods that create them. The node reads them in txn/cursor.rs.

/**
 * @typedef {Record<string, unknown>} Row
 * @typedef {{ rows: readonly Row[], cursor: string | null }} RangePage
 * @typedef {(row: Row) => unknown} Test
 * @typedef {{ table: string, index: string, values: boolean }} Source With `values`, the index of a derived value.
 * @typedef {{ desc: boolean, skip: number, limit: number, test: Test | undefined }} Scan A limit of -1 means unlimited.
 * @typedef {[table: string, index: string, request: string]} Target
 * @typedef {object} RangeHost The functions of host.rs.
 * @property {(...args: [...Target, desc: boolean, limit: number]) => number} open
 * @property {(cursor: number, size: number) => unknown[]} next
 * @property {(cursor: number) => void} close
 * @property {(...args: [...Target, desc: boolean, limit: number]) => unknown} first
 * @property {(...args: [...Target, limit: number]) => number} count
 * @property {(...args: [...Target, desc: boolean, limit: number, field: string]) => number} sum
 * @property {(...args: [...Target, desc: boolean, cursor: string, size: number]) => string} page
 * @property {RangeHost["page"]} pageToFilter
 * @property {(...args: Target) => string} totals
 * @property {(...args: [...Target, desc: boolean, cursor: string, end: string]) => string} between
 * @typedef {object} RangeHelpers The helpers of runtime.js.
 * @property {RangeHost} host
 * @property {((value: unknown, context: string) => string) & { plain(value: unknown): string | undefined }} encode
 * @property {<T>(json: string) => T} fromText
 * @property {(row: unknown) => Row} fromRow
 * @property {<T>(value: T) => T} deepFreeze
 * @property {(extra: unknown, method: string, takes: string) => void} noExtra
 * @property {(item: unknown, key: unknown, items: unknown) => boolean} isCallback
 * @property {(options: unknown) => void} checkPageOptions
 * @property {(cursor: unknown, name: string) => string} cursorText
 * @property {(n: unknown, what: string) => number} wholeNumber
 * @property {(handler: unknown) => string} unfit
 * @property {string} FILTER
 * @property {() => void} refresh Brings the stored derived values up to date.
 */

(/** @type {RangeHelpers} */ helpers) => {
  const { host, encode, fromText, fromRow, deepFreeze, noExtra, isCallback } = helpers;
  const { checkPageOptions, cursorText, wholeNumber, unfit, FILTER, refresh } = helpers;
  const { freeze, preventExtensions, keys: keysOf } = Object;
  const { isArray } = Array;
  const CHUNK = 64;
  const BOUNDS = ["gt", "gte", "lt", "lte"];

  /**
   * JSON has neither undefined nor NaN: it would drop the one and turn the other into null.
   * @param {unknown} value
   * @param {string} where
   */
  function checkBound(value, where) {
    if (value === undefined) {
      throw new TypeError(`${where} is undefined; omit it, or use null to match rows without the field`);
    }
    if (typeof value === "number" && !(value - value === 0)) {
      throw new TypeError(`${where} is ${value}; range bounds must be finite`);
    }
  }

  /** @param {unknown} value @returns {value is Row} */
  const isObject = (value) => typeof value === "object" && value !== null;

  /**
   * @param {unknown} where
   * @param {string} method
   * @param {string} takes
   * @param {boolean} write Whether the caller is a mutation, which might delete everything that it finds.
   */
  function whereText(where, method, takes, write) {
    if (typeof where !== "object" || where === null || isArray(where)) {
      throw new TypeError(`${method}() takes ${takes}: { field: value or { gt, gte, lt, lte } }`);
    }
    // Plain data has no invalid bounds.
    const text = encode.plain(where);
    if (text !== undefined) return text;
    let bounded = where;
    for (const [field, value] of Object.entries(where)) {
      checkBound(value, `${method}: '${field}'`);
      if (!isObject(value)) continue;
      const ops = keysOf(value);
      // JSON would leave an empty object, which is no range.
      if (ops.length > 0 && ops.every((op) => value[op] === undefined)) bounded = { ...bounded, [field]: undefined };
      for (const op of ops) {
        if (value[op] !== undefined || !BOUNDS.includes(op)) checkBound(value[op], `${method}: '${field}.${op}'`);
        else if (write) throw new TypeError(`${method}: '${field}.${op}' is undefined; in a mutation, omit a bound that does not apply`);
      }
    }
    return encode(bounded, method);
  }

  /** @type {Scan} */
  const ASCENDING = freeze({ desc: false, skip: 0, limit: -1, test: undefined });

  // It has few fields because QuickJS reallocates an object as they are added.
  class Range {
    #source;
    /** The JSON of the conditions, or of a list of them to merge. */
    #where;
    #scan;
    /**
     * @param {Source} source
     * @param {string} where
     * @param {Scan} scan
     */
    constructor(source, where, scan) {
      this.#source = source;
      this.#where = where;
      this.#scan = scan;
      preventExtensions(this);
    }
    /** Prepares a read, and returns the range for the node. That cannot skip the rows of a filtered range. */
    #request() {
      if (this.#source.values) refresh();
      const skip = this.#scan.test === undefined ? this.#scan.skip : 0;
      return skip === 0 && this.#where[0] !== "[" ? this.#where : `[${skip},${this.#where}]`;
    }
    /** @param {number} limit */
    #open(limit) {
      const { table, index } = this.#source;
      return host.open(table, index, this.#request(), this.#scan.desc, limit);
    }
    /** @param {number} n */
    #least(n) {
      return this.#scan.limit < 0 || n < this.#scan.limit ? n : this.#scan.limit;
    }
    get length() {
      throw new TypeError("a range has no length; call .count() or .all()");
    }
    get 0() {
      throw new TypeError("a range is not an array; call .first() or .all()");
    }
    toJSON() {
      throw new TypeError("a range cannot be returned or stored; call .all(), .first() or .page()");
    }
    /** @param {unknown} extra */
    desc(extra) {
      if (extra !== true) noExtra(extra, "desc", "no arguments; it reverses the order of the index");
      const { desc, skip, limit, test } = this.#scan;
      return new Range(this.#source, this.#where, { desc: !desc, skip, limit, test });
    }
    /**
     * @param {number} n
     * @param {unknown} [extra]
     */
    take(n, extra) {
      noExtra(extra, "take", "one argument");
      const { desc, skip, test } = this.#scan;
      return new Range(this.#source, this.#where, { desc, skip, limit: this.#least(wholeNumber(n, "take(n)")), test });
    }
    /**
     * @param {number} n
     * @param {unknown} extra
     */
    skip(n, extra) {
      noExtra(extra, "skip", "one argument");
      const { desc, limit, test } = this.#scan;
      const skip = Math.min(this.#scan.skip + wholeNumber(n, "skip(n)"), Number.MAX_SAFE_INTEGER);
      return new Range(this.#source, this.#where, { desc, skip, limit: limit < 0 ? limit : Math.max(limit - n, 0), test });
    }
    /**
     * @param {Test} predicate
     * @param {unknown} extra
     */
    filter(predicate, extra) {
      noExtra(extra, "filter", "one argument");
      if (typeof predicate !== "function" || unfit(predicate) !== "") {
        throw new TypeError("filter() takes a synchronous function of a row");
      }
      const { desc, skip, limit, test: before } = this.#scan;
      if (limit >= 0) throw new TypeError("call filter() before take(), which limits the matching rows");
      if (skip > 0) throw new TypeError("call filter() before skip(), which skips matching rows");
      /** @type {Test} */
      const test = (row) => (before === undefined || before(row)) && predicate(row);
      return new Range(this.#source, this.#where, { desc, skip, limit, test });
    }
    /**
     * @param {unknown} extra
     * @returns {Row | null}
     */
    first(extra) {
      noExtra(extra, "first", FILTER);
      if (this.#scan.test !== undefined) return this.take(1).all()[0] ?? null;
      const { table, index } = this.#source;
      return fromRow(host.first(table, index, this.#request(), this.#scan.desc, this.#scan.limit));
    }
    /** @param {unknown} [extra] */
    all(extra) {
      noExtra(extra, "all", FILTER);
      if (this.#scan.test !== undefined) return [...this];
      // The same as iterating, without the cost of a generator.
      /** @type {Row[]} */
      const all = [];
      const cursor = this.#open(this.#scan.limit);
      try {
        for (let rows = host.next(cursor, CHUNK); rows.length > 0; rows = host.next(cursor, CHUNK)) {
          for (let i = 0; i < rows.length; i++) all[all.length] = fromRow(rows[i]);
        }
      } finally {
        host.close(cursor);
      }
      return all;
    }
    /** @param {unknown} extra */
    count(extra) {
      noExtra(extra, "count", FILTER);
      if (this.#scan.test !== undefined) return this.sum(() => 1);
      const { table, index } = this.#source;
      return host.count(table, index, this.#request(), this.#scan.limit);
    }
    /**
     * @param {string | ((row: Row) => number)} what
     * @param {unknown} [extra]
     * @returns {number}
     */
    sum(what, extra) {
      if (extra !== 0) noExtra(extra, "sum", "one argument");
      if (typeof what === "string") {
        // For a filtered range, the node only validates the field.
        const limit = this.#scan.test === undefined ? this.#scan.limit : 0;
        const { table, index } = this.#source;
        const total = host.sum(table, index, this.#request(), this.#scan.desc, limit, what);
        return this.#scan.test === undefined ? total : this.sum((row) => /** @type {number} */ (row[what] ?? 0));
      }
      if (typeof what !== "function") throw new TypeError("sum() takes a field name or a function");
      let total = 0;
      for (const row of this) total += what(row);
      if (typeof total !== "number" || Number.isNaN(total)) {
        throw new TypeError("sum(): the function must return a number for every row");
      }
      return total;
    }
    /**
     * @param {{ cursor?: unknown, endCursor?: unknown, size?: unknown, maxScanned?: unknown }} options
     * @param {unknown} [extra]
     */
    page(options = {}, extra = undefined) {
      noExtra(extra, "page", "one argument: { cursor, size }");
      checkPageOptions(options);
      const cursor = cursorText(options.cursor, "cursor");
      const end = cursorText(options.endCursor, "endCursor");
      const size = this.#least(wholeNumber(options.size ?? 50, "page({ size })"));
      const most = (options.maxScanned ?? null) === null ? Infinity : wholeNumber(options.maxScanned, "page({ maxScanned })");
      if (most === 0) throw new TypeError("page({ maxScanned }) must be at least 1");
      const { desc, test } = this.#scan;
      // A cursor already lies beyond the skipped rows.
      const skip = cursor === "" ? this.#scan.skip : 0;
      if (end === "") return test === undefined ? this.#page(cursor, Math.min(size, most)) : this.#filteredPage(test, cursor, skip, size, most);
      const { table, index } = this.#source;
      /** @type {Row[]} */
      const rows = fromText(host.between(table, index, this.#request(), desc, cursor, end));
      return deepFreeze({ rows: test === undefined ? rows : rows.filter(test).slice(skip), cursor: end });
    }
    /**
     * @param {string} cursor
     * @param {number} size
     * @returns {RangePage}
     */
    #page(cursor, size) {
      const { table, index } = this.#source;
      const read = this.#scan.test === undefined ? host.page : host.pageToFilter;
      return fromText(read(table, index, this.#request(), this.#scan.desc, cursor, size));
    }
    /**
     * @param {Test} test
     * @param {string | null} cursor
     * @param {number} skip
     * @param {number} size
     * @param {number} left The rows to examine before the page may end early.
     */
    #filteredPage(test, cursor, skip, size, left) {
      const rows = [];
      while (size > 0 && cursor !== null) {
        // A cursor cannot carry the rest of an offset, so the page does not end within that.
        const wanted = Math.min(Math.max(skip + size - rows.length, CHUNK), skip > 0 ? Infinity : left);
        /** @type {RangePage} */
        const chunk = this.#page(cursor, wanted);
        left -= chunk.rows.length;
        let read = 0;
        for (; read < chunk.rows.length && rows.length < size; read++) {
          if (!test(chunk.rows[read])) continue;
          if (skip > 0) skip--;
          else rows.push(chunk.rows[read]);
        }
        // A page that fills within a chunk needs the cursor of its last row.
        cursor = (read < chunk.rows.length ? this.#page(cursor, read) : chunk).cursor;
        if (rows.length === size || (left <= 0 && skip === 0)) return deepFreeze({ rows, cursor });
      }
      return deepFreeze({ rows, cursor: null });
    }
    // Yields the rows that exist when the loop starts, whatever the loop writes.
    *[Symbol.iterator]() {
      const { test, limit } = this.#scan;
      let skip = test === undefined ? 0 : this.#scan.skip;
      const cursor = this.#open(test === undefined ? limit : -1);
      try {
        for (let size = 8, left = limit; left !== 0; size = Math.min(size * 8, CHUNK)) {
          const rows = host.next(cursor, size);
          if (rows.length === 0) return;
          for (let i = 0; i < rows.length && left !== 0; i++) {
            const row = fromRow(rows[i]);
            if (test !== undefined && (!test(row) || skip-- > 0)) continue;
            left--;
            yield row;
          }
        }
      } finally {
        host.close(cursor);
      }
    }
  }
  freeze(Range.prototype);
  freeze(Range);

  const ONE_ARGUMENT = "one argument; use .desc() and .take(n) for order and limit";

  /** @type {(table: string, index: string, values: boolean, write: boolean) => (where?: unknown, extra?: unknown, items?: unknown) => Range} */
  function rangeMethod(table, index, values, write) {
    const method = index === "" ? `${table}.range` : `${table}.${index}.range`;
    const source = { table, index, values };
    return (where, extra, items) => {
      if (extra !== undefined && !isCallback(where, extra, items)) noExtra(extra, method, ONE_ARGUMENT);
      return new Range(source, where === undefined ? "{}" : whereText(where, method, "an object", write), ASCENDING);
    };
  }

  /** @type {(table: string, index: string, write: boolean) => object} */
  const indexMethods = (table, index, write) => ({
    range: rangeMethod(table, index, false, write),
    /** @type {(ranges: unknown, extra?: unknown) => Range} */
    merge: (ranges, extra) => {
      const method = `${table}.${index}.merge`;
      noExtra(extra, method, ONE_ARGUMENT);
      const texts = Array.from(isArray(ranges) ? ranges : [null], (where) => {
        // It has no fields, so it would select the whole index.
        return whereText(where instanceof Range ? null : where, method, "an array of objects", write);
      });
      return new Range({ table, index, values: false }, `[${texts.join(",")}]`, ASCENDING);
    },
    /** @type {(where?: unknown, extra?: unknown) => unknown[]} */
    totals: (where = {}, extra = undefined) => {
      const method = `${table}.${index}.totals`;
      noExtra(extra, method, "one argument");
      return [...fromText(host.totals(table, index, whereText(where, method, "an object", write)))];
    },
  });

  return { rangeMethod, indexMethods };
};
