// Finds the rows that match better-auth's conditions, through an index where there is one.

import { column, indexName } from "./tables.js";

/** @import { Model } from "./tables.js" */
/** @import { Range, Row } from "@flower/sdk" */

/**
 * @typedef {import("@flower/sdk").Db[string]} Unchecked
 * @typedef {{ field: string, value: Unchecked, operator?: string, connector?: string, mode?: string }} Clause
 * @typedef {{ where?: Clause[], sortBy?: { field: string, direction: string }, offset?: number, limit?: number, filter?: (row: Row) => boolean }} Search
 */

/** @type {(a: unknown, b: unknown) => boolean} */
const equal = (a, b) => a === b || (typeof a === "object" && typeof b === "object" && JSON.stringify(a) === JSON.stringify(b));

/** @type {Record<string, (stored: Unchecked, value: Unchecked) => boolean>} */
const OPERATORS = {
  eq: equal,
  ne: (stored, value) => !equal(stored, value),
  in: (stored, values) => values.includes(stored),
  not_in: (stored, values) => !values.includes(stored),
  lt: (stored, value) => stored !== null && value !== null && stored < value,
  lte: (stored, value) => stored !== null && value !== null && stored <= value,
  gt: (stored, value) => stored !== null && value !== null && stored > value,
  gte: (stored, value) => stored !== null && value !== null && stored >= value,
  contains: (stored, value) => stored?.includes?.(value) === true,
  starts_with: (stored, value) => stored?.startsWith?.(value) === true,
  ends_with: (stored, value) => stored?.endsWith?.(value) === true,
};

/** @type {(value: unknown) => unknown} */
const lowercase = (value) => (Array.isArray(value) ? value.map(lowercase) : typeof value === "string" ? value.toLowerCase() : value);

/** @type {(row: Row, clause: Clause) => boolean} */
function holds(row, { field, value, operator = "eq", mode }) {
  const stored = row[column(field)] ?? null;
  return mode === "insensitive" ? OPERATORS[operator](lowercase(stored), lowercase(value)) : OPERATORS[operator](stored, value);
}

/** @type {(model: Model, field: string) => void} */
export function checkField(model, field) {
  if (!model.fields.includes(field)) {
    throw new TypeError(`${model.table} has no field '${field}'; give flowerAuth() its plugins and fields directly, not only through configure`);
  }
}

/**
 * The index ranges that contain every row for which all clauses hold; null if no index applies.
 * @type {(rows: Unchecked, model: Model, clauses: Clause[]) => Range[] | null}
 */
function ranges(rows, model, clauses) {
  /** @type {(field: string, ...operators: string[]) => Clause | undefined} */
  const on = (field, ...operators) =>
    clauses.find((clause) => clause.field === field && clause.mode !== "insensitive" && operators.includes(clause.operator ?? "eq"));
  let best = { score: 0, name: "", keys: [{}] };
  for (const { name, on: fields, unique } of model.indexes) {
    let [keys, length] = [[{}], 0];
    for (const field of fields) {
      const clause = on(field, "eq") ?? (keys.length === 1 ? on(field, "in") : undefined);
      if (!clause) break;
      // No indexed field holds an object, and a range would take one for bounds.
      const values = [...new Set(clause.operator === "in" ? clause.value : [clause.value])].filter((value) => Object(value) !== value);
      keys = keys.flatMap((key) => values.map((value) => ({ ...key, [column(field)]: value })));
      length++;
    }
    let score = unique && length === fields.length ? 100 : 2 * length;
    const bound = length < fields.length && on(fields[length], "lt", "lte", "gt", "gte");
    if (bound && typeof bound.value === "number") {
      // Rows without a value sort before all numbers.
      const bounds = { ...(bound.operator?.startsWith("lt") && { gte: -Number.MAX_VALUE }), [String(bound.operator)]: bound.value };
      keys = keys.map((key) => ({ ...key, [column(bound.field)]: bounds }));
      score++;
    }
    if (score > best.score) best = { score, name, keys };
  }
  return best.score > 0 ? best.keys.map((key) => rows[best.name].range(key)) : null;
}

/**
 * The first spelling of a lowercase text that sorts after another text, if there is one. Capitals sort first.
 * @type {(text: string, other: string) => string | undefined}
 */
function nextSpelling(text, other) {
  let shared = 0;
  while (shared < text.length - 1 && [text[shared], text[shared].toUpperCase()].includes(other[shared])) shared++;
  for (let at = shared; at >= 0; at--) {
    const letter = [text[at].toUpperCase(), text[at]].find((candidate) => candidate > (other[at] ?? ""));
    if (letter) return other.slice(0, at) + letter + text.slice(at + 1).toUpperCase();
  }
  return undefined;
}

/**
 * For a lowercase value that no row has in an indexed field, the spelling with capitals that one has. Otherwise
 * the value. Each read of the index skips all spellings before the row that it finds, so a few are enough.
 * @type {(db: Unchecked, model: Model, clause: Clause) => unknown}
 */
export function findSpelling(db, model, { field, value }) {
  if (typeof value !== "string" || !/^[!-~]{1,254}$/.test(value) || value !== value.toLowerCase()) return value;
  /** @type {(bounds: unknown) => string | undefined} */
  const first = (bounds) => db[model.table][indexName([field])].range({ [field]: bounds }).first()?.[field];
  /** @type {string | undefined} */
  let from = first(value) ? undefined : value.toUpperCase();
  while (from && from !== value) {
    const stored = first({ gte: from, lt: value });
    // Some letters outside ASCII have a lowercase form within it.
    if (stored?.replace(/[A-Z]/g, (letter) => letter.toLowerCase()) === value) return stored;
    from = stored && nextSpelling(value, stored);
  }
  return value;
}

/** @type {(a: Unchecked, b: Unchecked) => number} */
const compare = (a, b) => (a === b ? 0 : a === undefined ? -1 : b === undefined ? 1 : a < b ? -1 : 1);

/**
 * The rows for which every AND clause holds, and one of the OR clauses, as in better-auth's SQL adapters.
 * @type {(db: Unchecked, model: Model, search: Search) => Row[]}
 */
export function find(db, model, { where = [], sortBy, offset = 0, limit = Number.POSITIVE_INFINITY, filter }) {
  for (const { field, operator = "eq" } of where) {
    checkField(model, field);
    if (!Object.hasOwn(OPERATORS, operator)) throw new TypeError(`the operator '${operator}' is not supported`);
  }
  if (sortBy) checkField(model, sortBy.field);
  const rows = db[model.table];
  const all = where.filter(({ connector }) => connector !== "OR");
  const any = where.filter(({ connector }) => connector === "OR");
  const alternatives = (any.length > 0 ? any.map((clause) => [...all, clause]) : [all]).map((clauses) => ranges(rows, model, clauses));
  let sources = alternatives.includes(null) ? null : /** @type {Range[]} */ (alternatives.flat());
  const order = sources ? undefined : model.indexes.find(({ on }) => on[0] === sortBy?.field);
  if (order) sources = [sortBy?.direction === "desc" ? rows[order.name].range().desc() : rows[order.name].range()];

  const needed = sortBy && !order ? Number.POSITIVE_INFINITY : offset + limit;
  /** @type {Map<string, Row>} */
  const found = new Map();
  for (const source of sources ?? [rows.range()]) {
    if (found.size >= needed) break;
    for (const row of source) {
      if (filter?.(row) === false) continue;
      if (all.every((clause) => holds(row, clause)) && (any.length === 0 || any.some((clause) => holds(row, clause)))) found.set(row.id, row);
      if (found.size >= needed) break;
    }
  }
  const result = [...found.values()];
  if (sortBy && !order) {
    const [field, sign] = [column(sortBy.field), sortBy.direction === "desc" ? -1 : 1];
    result.sort((a, b) => sign * (compare(a[field], b[field]) || compare(a.id, b.id)));
  }
  return result.slice(offset, offset + limit);
}
