// Reads and changes the rows of better-auth's models, and tells observers of each change in its transaction.

import { fault } from "@flower/sdk";
import { column, declareTables, fieldName, indexName } from "./tables.js";
import { checkField, find } from "./where.js";

/** @import { Row, Tx } from "@flower/sdk" */
/** @import { Model } from "./tables.js" */
/** @import { Unchecked } from "./where.js" */

/**
 * What the store knows of the request that an operation belongs to.
 * @typedef {object} Origin
 * @property {string} [id]
 * @property {boolean} [isEdit] Whether it is an administrator's edit of a table, and no request to better-auth.
 * @property {string} [path] The route, as better-auth names it.
 * @property {string} [email] The address in its body.
 * @property {string} [since] Rows with a higher id were created after it began.
 * @property {string[]} [sessions] The ids of the sessions that it has created.
 * @property {string} [secret] A fingerprint of the current secret.
 * @property {boolean} [isRotated] Whether that is from `BETTER_AUTH_SECRETS`.
 * @property {string} [token] That of its caller's session.
 * @property {import("./member-rules.js").Roles} [roles]
 * @property {number} [membershipLimit] That of the organization to which the operation adds a member.
 * @property {string} [keyCreator] The user for whom the operation creates an organization's API key.
 */

/**
 * A row under the default names of its fields, with Flower's id in `rowId`.
 * @typedef {Record<string, Unchecked>} Entity
 * @typedef {{ key: string, before: Entity | null, after: Entity | null, origin: Origin }} Change
 * @typedef {ReturnType<typeof declareRows>} Rows
 */

/** An expired row stays this long, so that better-auth can tell it from one that never existed. */
export const GRACE_MS = 3_600_000;
/** The rows in each transaction of a task that may be too large for one. */
export const BATCH_SIZE = 250;

/**
 * Undoes an operation, and becomes the error of its request.
 * @type {(status: string, code: string, message: string) => Error}
 */
export const refusal = (status, code, message) => fault("refused", { message, data: { status, code } });

/** @type {(model: Model, data: Record<string, Unchecked>) => Record<string, unknown>} */
function toColumns(model, data) {
  for (const field of Object.keys(data)) checkField(model, field);
  const columns = Object.fromEntries(Object.entries(data).map(([field, value]) => [column(field), value ?? null]));
  if (model.expires && model.expires in data) columns.deleteAt = data[model.expires] + GRACE_MS;
  return columns;
}

/**
 * Declares the tables of a schema. A change without an origin is not observed.
 * @param {import("@better-auth/core/db").BetterAuthDBSchema} schema
 * @param {(tx: Tx, change: Change) => void} observe
 */
export function declareRows(schema, observe) {
  const models = declareTables(schema);

  /** @param {string} name */
  function modelOf(name) {
    const model = models.get(name);
    if (model) return model;
    throw new TypeError(`there is no table for the model '${name}'; give flowerAuth() its plugin directly, not only through configure`);
  }

  /** @type {(key: string, row: Row) => Entity} */
  function toEntity(key, row) {
    const fields = Object.keys(schema[key].fields).map((field) => [field, row[fieldName(schema, key, field)]]);
    return { ...Object.fromEntries(fields), id: row.authId, rowId: row.id };
  }

  /** @type {(tx: Tx, model: Model, id: string, before: Row | null, origin?: Origin) => Row} */
  function changed(tx, { key, table }, id, before, origin) {
    const after = tx[table].get(id);
    if (!origin) return after;
    observe(tx, { key, before: before && toEntity(key, before), after: after && toEntity(key, after), origin });
    return tx[table].get(id) ?? after;
  }

  /** @type {(tx: Tx, model: Model, data: Record<string, unknown>, origin?: Origin) => Row} */
  const insert = (tx, model, data, origin) => changed(tx, model, tx[model.table].insert(toColumns(model, data)), null, origin);

  /** @type {(tx: Tx, model: Model, id: string, changes: Record<string, unknown>, origin?: Origin) => Row} */
  function update(tx, model, id, changes, origin) {
    const before = tx[model.table].get(id);
    tx[model.table].patch(id, toColumns(model, changes));
    return changed(tx, model, id, before, origin);
  }

  /**
   * Deletes a row, and does to the rows that refer to it what a foreign key would.
   * @type {(tx: Tx, model: Model, id: string, origin?: Origin) => void}
   */
  function remove(tx, model, id, origin) {
    const row = tx[model.table].get(id);
    if (!row) return;
    tx[model.table].delete(id);
    for (const { model: name, field, to, onDelete } of model.referrers) {
      const other = modelOf(name);
      const value = row[column(to)];
      for (const referrer of value === undefined ? [] : find(tx, other, { where: [{ field, value }] })) {
        if (onDelete === "cascade") remove(tx, other, referrer.id, origin);
        else if (onDelete.startsWith("set")) update(tx, other, referrer.id, { [field]: null }, origin);
        else throw fault("conflict", `a row of ${other.table} still refers to this row of ${model.table}`);
      }
    }
    changed(tx, model, id, row, origin);
  }

  /**
   * Deletes the rows that depend on a row, and then that, until the budget is spent. Returns whether it is gone.
   * @type {(tx: Tx, model: Model, row: Row, origin: Origin, budget: { rows: number }) => boolean}
   */
  function removeGradually(tx, model, row, origin, budget) {
    for (const { model: name, field, to, onDelete } of model.referrers) {
      const other = modelOf(name);
      const value = row[column(to)];
      // Rows of one table may refer to each other in a cycle.
      if (onDelete !== "cascade" || value === undefined || other === model) continue;
      for (const referrer of find(tx, other, { where: [{ field, value }], limit: budget.rows })) {
        if (!removeGradually(tx, other, referrer, origin, budget)) return false;
      }
    }
    if (budget.rows === 0) return false;
    budget.rows--;
    remove(tx, model, row.id, origin);
    return true;
  }

  /**
   * A model by its default name, whatever the application calls it and its fields.
   * @param {string} key
   */
  function entities(key) {
    const model = modelOf(schema[key].modelName);
    /** @type {(fields: Entity) => [string, Unchecked][]} */
    const renamed = (fields) => Object.entries(fields).map(([field, value]) => [fieldName(schema, key, field), value]);
    /**
     * A range of the index on exactly these fields.
     * @type {(db: Unchecked, bounds: Entity) => Unchecked}
     */
    function range(db, bounds) {
      const columns = Object.fromEntries(renamed(bounds).map(([field, value]) => [column(field), value]));
      return db[model.table][indexName(Object.keys(columns))].range(columns);
    }
    return {
      table: model.table,
      field: (/** @type {string} */ name) => fieldName(schema, key, name),
      range,
      /** @type {(db: Unchecked, bounds: Entity) => Entity[]} */
      batch: (db, bounds) => Array.from(range(db, bounds).take(BATCH_SIZE).all(), (row) => toEntity(key, row)),
      /** @type {(row: Row) => Entity} */
      of: (row) => toEntity(key, row),
      /** @type {(db: Unchecked, equal: Entity, limit?: number) => Entity[]} */
      find(db, equal, limit) {
        const where = renamed(equal).map(([field, value]) => ({ field, value }));
        return find(db, model, { where, limit }).map((row) => toEntity(key, row));
      },
      /** @type {(tx: Tx, fields: Entity) => string} */
      insert: (tx, fields) => insert(tx, model, Object.fromEntries(renamed(fields))).id,
      /** @type {(tx: Tx, entity: Entity, fields: Entity, origin?: Origin) => Row} */
      update: (tx, { rowId }, fields, origin) => update(tx, model, rowId, Object.fromEntries(renamed(fields)), origin),
      /** @type {(tx: Tx, entity: Entity, origin?: Origin) => void} */
      remove: (tx, { rowId }, origin) => remove(tx, model, rowId, origin),
      /** @type {(tx: Tx, entity: Entity, origin: Origin) => boolean} */
      removeGradually: (tx, { rowId }, origin) => removeGradually(tx, model, tx[model.table].get(rowId), origin, { rows: BATCH_SIZE }),
    };
  }

  /** @type {(key: string, field?: string) => boolean} */
  const has = (key, field) => Boolean(field ? schema[key]?.fields[field] : schema[key]);
  const modelOfTable = (/** @type {string} */ name) => [...models.values()].find(({ table }) => table === name);

  return { models: [...models.values()], has, modelOf, modelOfTable, changed, insert, update, remove, entities };
}
