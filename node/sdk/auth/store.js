// The query and the mutation that carry out the adapter's operations. Each operation is one transaction.

import { fault, mutation, query } from "@flower/sdk";
import { editor } from "./edits.js";
import { uncalledRule } from "./organizations.js";
import { declareRows } from "./rows.js";
import { column } from "./tables.js";
import { find } from "./where.js";

/** @import { Row, Tx } from "@flower/sdk" */
/** @import { Change, Origin, Rows } from "./rows.js" */
/** @import { Model } from "./tables.js" */
/** @import { Clause, Search, Unchecked } from "./where.js" */

/**
 * What one of Flower's features adds to the store.
 * @typedef {object} Extension
 * @property {Record<string, (db: Unchecked, args: Unchecked) => unknown>} [reads] Further operations of the query.
 * @property {Record<string, (tx: Tx, args: Unchecked) => unknown>} [writes] Further operations of the mutation.
 * @property {(tx: Tx, change: Change) => void} [observe] Follows each change of a row. It undoes the operation by throwing.
 * @property {(tx: Tx, model: Model, before: Row) => void} [correctEdit] Corrects a row that an administrator has edited, or throws, before that is observed.
 * @property {(db: Unchecked, model: Model, clause: Clause) => Clause} [rewrite] Replaces one of better-auth's conditions.
 * @property {(db: Unchecked, model: Model, origin: Origin) => Search["filter"]} [filter] Selects the rows that better-auth can see.
 * @property {(db: Unchecked, model: Model, found: Row[], search: Search, origin: Origin) => Row[]} [prune] Likewise, among the rows that the query has found.
 * @property {(db: Unchecked, model: Model, search: Search) => number | undefined} [count] Counts without reading the rows, where it can.
 * @property {(model: Model, search: Search) => number | undefined} [maxDeleted] Limits a deletion that can be left unfinished.
 * @property {(tx: Tx, model: Model, row: Row) => boolean} [retains] Returns true in place of a deletion.
 */

/** Receipts hold session tokens. This outlasts an action's retries. */
const RETENTION_MS = 60_000;

/** @type {(model: Model, row: Row) => Record<string, unknown>} */
const toRecord = (model, row) => Object.fromEntries(model.fields.map((field) => [field, row[column(field)] ?? null]));

/**
 * Declares the tables of a schema, and the functions that read and write them.
 * @param {import("@better-auth/core/db").BetterAuthDBSchema} schema
 * @param {(rows: Rows) => Extension[]} [extend]
 */
export function declareStore(schema, extend = () => []) {
  /** @type {Rows} */
  const rows = declareRows(schema, (tx, change) => {
    for (const { observe } of extensions) observe?.(tx, change);
  });
  const extensions = extend(rows);
  const otherReads = Object.assign({}, ...extensions.map(({ reads }) => reads));
  const otherWrites = Object.assign({}, ...extensions.map(({ writes }) => writes));

  /** @type {(db: Unchecked, model: Model, search: Search, origin: Origin) => Row[]} */
  function visible(db, model, search, origin) {
    const filters = extensions.flatMap(({ filter }) => filter?.(db, model, origin) ?? []);
    const where = search.where?.map((given) => extensions.reduce((clause, { rewrite }) => rewrite?.(db, model, clause) ?? clause, given));
    return find(db, model, { ...search, where, filter: (row) => filters.every((filter) => filter(row)) });
  }

  /** @type {typeof visible} */
  const read = (db, model, search, origin) => extensions.reduce((found, { prune }) => prune?.(db, model, found, search, origin) ?? found, visible(db, model, search, origin));

  /** @type {(tx: Tx, model: Model, row: Row, origin: Origin) => void} */
  function remove(tx, model, row, origin) {
    if (!extensions.some(({ retains }) => retains?.(tx, model, row))) rows.remove(tx, model, row.id, origin);
  }

  /** @type {(tx: Tx, model: Model, args: Unchecked, origin: Origin) => unknown[]} */
  const updateAll = (tx, model, { where, set }, origin) =>
    visible(tx, model, { where }, origin).flatMap(({ id }) => (tx[model.table].get(id) ? toRecord(model, rows.update(tx, model, id, set, origin)) : []));

  /** @type {Record<string, (tx: Tx, model: Model, args: Unchecked, origin: Origin) => unknown>} */
  const writes = {
    create: (tx, model, { data }, origin) => toRecord(model, rows.insert(tx, model, data, origin)),
    update: (...args) => updateAll(...args)[0] ?? null,
    updateMany: (...args) => updateAll(...args).length,
    deleteMany(tx, model, { where, limit }, origin) {
      const [max = limit] = extensions.flatMap(({ maxDeleted }) => maxDeleted?.(model, { where }) ?? []);
      // Without a secret, so that going back to an earlier one cannot revive a session that was ended.
      const found = visible(tx, model, { where, limit: max }, { roles: origin.roles });
      for (const row of found) remove(tx, model, row, origin);
      return found.length;
    },
    consumeOne(tx, model, { where }, origin) {
      const [row] = visible(tx, model, { where, limit: 1 }, origin);
      if (!row) return null;
      rows.remove(tx, model, row.id, origin);
      return toRecord(model, row);
    },
    incrementOne(tx, model, { where, increment, set }, origin) {
      const [row] = visible(tx, model, { where, limit: 1 }, origin);
      if (!row) return null;
      const sums = Object.entries(increment).map(([field, by]) => [field, (row[column(field)] ?? 0) + by]);
      return toRecord(model, rows.update(tx, model, row.id, { ...Object.fromEntries(sums), ...set }, origin));
    },
  };

  /** @type {(db: Unchecked, args: Unchecked) => unknown} */
  const answer = (db, args) => {
    if (Object.hasOwn(otherReads, args.op)) return otherReads[args.op](db, args);
    const { op, model: name, joins = [], origin = {}, ...search } = args;
    const model = rows.modelOf(name);
    if (op === "count") {
      if (!search.where?.length) return db[model.table].count();
      return extensions.flatMap(({ count }) => count?.(db, model, search) ?? [])[0] ?? read(db, model, search, origin).length;
    }
    return read(db, model, search, origin).map((row) => {
      const record = toRecord(model, row);
      for (const { model: joined, from, to, limit, isSingle } of joins) {
        const other = rows.modelOf(joined);
        const value = row[column(from)];
        const found = value === undefined ? [] : read(db, other, { where: [{ field: to, value }], limit }, origin);
        const records = found.map((related) => toRecord(other, related));
        record[joined] = isSingle ? (records[0] ?? null) : records;
      }
      return record;
    });
  };
  const authRead = query({ internal: true }, Object.assign(answer, { [Symbol.for("flower.uncalledRule")]: uncalledRule }));

  /** @type {(tx: Tx, args: Unchecked) => unknown} */
  const write = (tx, args) => {
    if (Object.hasOwn(otherWrites, args.op)) return otherWrites[args.op](tx, args);
    try {
      return writes[args.op](tx, rows.modelOf(args.model), args, args.origin ?? {});
    } catch (error) {
      throw error instanceof Error && error.name === "UniqueError" ? fault("conflict", `a unique constraint of ${args.model} failed`) : error;
    }
  };
  // The console tells by the last code that its edits have the effects of the routes.
  const definition = { internal: true, retentionMs: RETENTION_MS, errors: { conflict: 409, refused: 403, "follows-edits": 500 } };
  const authWrite = mutation(definition, Object.assign(write, { [Symbol.for("flower.edit")]: editor(rows, extensions, remove) }));

  return { authRead, authWrite, rows };
}
