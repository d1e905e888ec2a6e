// Ranges: the entries of an index, or of a table by id, between bounds. An entry is
// `{ sort: [values…], row }`; `source()` answers all of them in order, anew at each call, so
// that a range sees what was written before it is read.

import { compare, compareLists } from "./order.js";

const OPS = {
  gt: (value, bound) => compare(value, bound) > 0,
  gte: (value, bound) => compare(value, bound) >= 0,
  lt: (value, bound) => compare(value, bound) < 0,
  lte: (value, bound) => compare(value, bound) <= 0,
};

function isOps(wanted) {
  return typeof wanted === "object" && wanted !== null;
}

/** Checks `{ field: value or bounds }` against the fields in order; answers a test of `sort`. */
function matcher(fields, where, name) {
  const tests = [];
  let open = true;
  for (const field of fields) {
    if (!(field in where)) open = false;
    else if (!open) throw new TypeError(`${name}: fields are given in order, at most one range, the last`);
    else {
      const wanted = where[field];
      const at = tests.length;
      if (isOps(wanted)) {
        open = false;
        if (Object.keys(wanted).length === 0) throw new TypeError(`${name}: '${field}' is an empty object`);
        for (const op of Object.keys(wanted)) {
          if (OPS[op] === undefined) throw new TypeError(`${name}: '${field}' does not know '${op}'`);
          tests.push((sort) => OPS[op](sort[at], wanted[op]));
        }
        if (!Object.values(wanted).includes(null)) tests.push((sort) => sort[at] !== null);
      } else {
        tests.push((sort) => compare(sort[at], wanted) === 0);
      }
    }
  }
  for (const field of Object.keys(where)) {
    if (!fields.includes(field)) throw new TypeError(`${name}: '${field}' is not a field here`);
  }
  return (sort) => tests.every((test) => test(sort));
}

function whole(n, what) {
  if (!Number.isInteger(n) || n < 0) throw new TypeError(`${what} must be an integer`);
  return n;
}

export class Range {
  #at;
  constructor(at) {
    this.#at = at;
    Object.freeze(this);
  }
  #with(change) {
    return new Range({ ...this.#at, ...change });
  }
  // All entries within the bounds, in the order asked for, without the limit.
  #entries() {
    const found = this.#at.select(this.#at.source());
    // A row has an entry for each item of a list, and counts at the first.
    const seen = new Set();
    return (this.#at.descending ? found.reverse() : found).filter(({ row }) => !seen.has(row) && seen.add(row));
  }
  #matching() {
    return this.#entries().filter(({ row }) => this.#at.keep?.(row) ?? true);
  }
  #limited() {
    return this.#matching().slice(this.#at.skip).slice(0, this.#at.limit);
  }
  // A read also passes the keys of the `skip` entries before it.
  #note(visited, skip = this.#at.limit === 0 ? 0 : this.#at.skip) {
    if (this.#at.note === undefined) return;
    const skipped = skip === 0 ? [] : this.#entries().slice(0, skip).map(({ sort }) => ({ sort }));
    this.#at.note(this.#at.keep ? this.#entries() : [...skipped, ...visited]);
  }
  skip(n) {
    return this.#with({ skip: this.#at.skip + whole(n, "skip(n)"), limit: Math.max(this.#at.limit - n, 0) });
  }
  filter(predicate) {
    const { keep = () => true } = this.#at;
    return this.#with({ keep: (row) => Boolean(keep(row) && predicate(row)) });
  }
  desc() {
    return this.#with({ descending: !this.#at.descending });
  }
  take(n) {
    return this.#with({ limit: Math.min(this.#at.limit, whole(n, "take(n)")) });
  }
  first() {
    const [entry] = this.#limited();
    this.#note(entry === undefined ? [] : [entry]);
    return entry === undefined ? null : entry.row;
  }
  all() {
    const found = this.#limited();
    this.#note(found);
    return found.map(({ row }) => row);
  }
  count() {
    const found = this.#limited();
    this.#note(found.map(({ sort }) => ({ sort })));
    return found.length;
  }
  sum(what) {
    if (typeof what === "string" && this.#at.numeric?.(what) !== true) {
      throw new TypeError(`${this.#at.name}: '${what}' is not a numeric field`);
    }
    const of = typeof what === "string" ? (row) => row[what] ?? 0 : what;
    return this.all().reduce((total, row) => total + of(row), 0);
  }
  // A cursor is the sort key of the last row. The node's cursors have another format.
  page({ cursor, endCursor, size = 50 } = {}) {
    const most = Math.min(this.#at.limit, whole(size, "page({ size })"));
    const sign = this.#at.descending ? -1 : 1;
    const follows = ({ sort }, text) => sign * compareLists(sort, JSON.parse(text)) > 0;
    const skip = cursor ? 0 : this.#at.skip;
    const rest = this.#matching().slice(skip).filter((entry) => !cursor || follows(entry, cursor));
    const page = endCursor ? rest.filter((entry) => !follows(entry, endCursor)) : rest.slice(0, most);
    this.#note(endCursor ? page : rest.slice(0, most + 1), skip);
    const last = page.at(-1) && JSON.stringify(page.at(-1).sort);
    const more = last && page.length === most && this.#entries().some((entry) => follows(entry, last));
    const next = endCursor || (more ? last : null);
    return Object.freeze({ rows: Object.freeze(page.map(({ row }) => row)), cursor: next });
  }
  *[Symbol.iterator]() {
    const visited = [];
    try {
      for (const entry of this.#limited()) {
        visited.push(entry);
        yield entry.row;
      }
    } finally {
      this.#note(visited);
    }
  }
}

/** The entries of several ranges, each once, sorted by the fields for which they give no value. */
function merged(name, fields, wheres, tests) {
  const given = wheres.map((where) => fields.findIndex((field) => field === "id" || !(field in where) || isOps(where[field])));
  if (given.some((count) => count !== given[0])) {
    throw new TypeError(`${name}.merge: all ranges must give values for the same fields`);
  }
  return (entries) =>
    entries
      .filter(({ sort }) => tests.some((test) => test(sort)))
      .map(({ sort, row }) => ({ sort: sort.slice(given[0]), row }))
      .sort((a, b) => compareLists(a.sort, b.sort))
      .filter(({ sort }, at, all) => at === 0 || compareLists(all[at - 1].sort, sort) !== 0);
}

/**
 * A range over `source`, or the merge of several if `where` is a list. `fields` name the parts of
 * `sort`, the last being the id or the key; `note` gets the entries that were visited, for what
 * tracks its reads.
 */
export function range({ name, source, fields, where = {}, numeric, note }) {
  const dateless = JSON.stringify(where, function (key, value) {
    return this[key] instanceof Date ? this[key].getTime() : value;
  });
  const wheres = [JSON.parse(dateless)].flat();
  const tests = wheres.map((one) => matcher(fields, one, name));
  const select = Array.isArray(where) ? merged(name, fields, wheres, tests) : (entries) => entries.filter(({ sort }) => tests[0](sort));
  const spanning = [where].flat().some((one) => !(fields[0] in one) || isOps(one[fields[0]]));
  return new Range({
    name,
    source,
    select,
    numeric,
    note: note && ((visited) => note(visited, spanning)),
    descending: false,
    skip: 0,
    limit: Infinity,
  });
}
