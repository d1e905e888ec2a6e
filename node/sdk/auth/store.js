// The query and the mutation that carry out the adapter's operations. Each operation is one transaction.

import { fault, mutation, query } from "@flower/sdk";
import { column, declareTables } from "./tables.js";
import { checkField, find } from "./where.js";

/** @import { Row, Tx } from "@flower/sdk" */
/** @import { Model } from "./tables.js" */
/** @import { Unchecked } from "./where.js" */

/** An expired row stays this long, so that better-auth can tell it from one that never existed. */
const GRACE_MS = 3_600_000;
/** Receipts hold session tokens. This outlasts an action's retries. */
const RETENTION_MS = 60_000;

/** @type {(model: Model, row: Row) => Record<string, unknown>} */
const toRecord = (model, row) => Object.fromEntries(model.fields.map((field) => [field, row[column(field)] ?? null]));

/** @type {(model: Model, data: Record<string, Unchecked>) => Record<string, unknown>} */
function toColumns(model, data) {
  for (const field of Object.keys(data)) checkField(model, field);
  const columns = Object.fromEntries(Object.entries(data).map(([field, value]) => [column(field), value ?? undefined]));
  if (model.expires && model.expires in data) columns.deleteAt = data[model.expires] + GRACE_MS;
  return columns;
}

/**
 * Declares the tables of a schema, and the functions that read and write them.
 * @param {import("@better-auth/core/db").BetterAuthDBSchema} schema
 * @param {Record<string, (tx: Tx, args: Unchecked) => unknown>} [otherWrites] Further operations of the mutation.
 */
export function declareStore(schema, otherWrites = {}) {
  const models = declareTables(schema);

  /** @param {string} name */
  function modelOf(name) {
    const model = models.get(name);
    if (model) return model;
    throw new TypeError(`there is no table for the model '${name}'; give flowerAuth() its plugin directly, not only through configure`);
  }

  /** @type {(tx: Tx, model: Model, row: Row, changes: Record<string, unknown>) => Record<string, unknown>} */
  function update(tx, model, row, changes) {
    tx[model.table].patch(row.id, toColumns(model, changes));
    return toRecord(model, tx[model.table].get(row.id));
  }

  /**
   * Deletes a row, and does to the rows that refer to it what a foreign key would.
   * @type {(tx: Tx, model: Model, row: Row) => void}
   */
  function remove(tx, model, row) {
    if (!tx[model.table].delete(row.id)) return;
    for (const { model: name, field, to, onDelete } of model.referrers) {
      const [other, value] = [modelOf(name), row[column(to)]];
      for (const referrer of value === undefined ? [] : find(tx, other, { where: [{ field, value }] })) {
        if (onDelete === "cascade") remove(tx, other, referrer);
        else if (onDelete.startsWith("set")) update(tx, other, referrer, { [field]: null });
        else throw fault("conflict", `a row of ${other.table} still refers to this row of ${model.table}`);
      }
    }
  }

  /** @type {Record<string, (tx: Tx, model: Model, args: Unchecked) => unknown>} */
  const writes = {
    create: (tx, model, { data }) => toRecord(model, tx[model.table].get(tx[model.table].insert(toColumns(model, data)))),
    update: (tx, model, { where, set }) => find(tx, model, { where }).map((row) => update(tx, model, row, set))[0] ?? null,
    updateMany: (tx, model, { where, set }) => find(tx, model, { where }).map((row) => update(tx, model, row, set)).length,
    deleteMany: (tx, model, { where }) => find(tx, model, { where }).map((row) => remove(tx, model, row)).length,
    consumeOne(tx, model, { where }) {
      const [row] = find(tx, model, { where, limit: 1 });
      if (!row) return null;
      remove(tx, model, row);
      return toRecord(model, row);
    },
    incrementOne(tx, model, { where, increment, set }) {
      const [row] = find(tx, model, { where, limit: 1 });
      if (!row) return null;
      const sums = Object.entries(increment).map(([field, by]) => [field, (row[column(field)] ?? 0) + by]);
      return update(tx, model, row, { ...Object.fromEntries(sums), ...set });
    },
  };

  const authRead = query({ internal: true }, (db, /** @type {Unchecked} */ { op, model: name, joins = [], ...search }) => {
    const model = modelOf(name);
    if (op === "count") return search.where?.length ? find(db, model, search).length : db[model.table].count();
    return find(db, model, search).map((row) => {
      const record = toRecord(model, row);
      for (const { model: joined, from, to, limit, isSingle } of joins) {
        const [other, value] = [modelOf(joined), row[column(from)]];
        const rows = value === undefined ? [] : find(db, other, { where: [{ field: to, value }], limit });
        const records = rows.map((one) => toRecord(other, one));
        record[joined] = isSingle ? (records[0] ?? null) : records;
      }
      return record;
    });
  });

  const authWrite = mutation({ internal: true, retentionMs: RETENTION_MS, errors: { conflict: 409 } }, (tx, /** @type {Unchecked} */ args) => {
    if (Object.hasOwn(otherWrites, args.op)) return otherWrites[args.op](tx, args);
    try {
      return writes[args.op](tx, modelOf(args.model), args);
    } catch (error) {
      throw error instanceof Error && error.name === "UniqueError" ? fault("conflict", `a unique constraint of ${args.model} failed`) : error;
    }
  });

  return { authRead, authWrite, modelOf, remove };
}
