// Declares a Flower table for each of better-auth's models.

import { t, table } from "@flower/sdk";

/** @import { BetterAuthDBSchema, DBFieldAttribute } from "@better-auth/core/db" */

/**
 * @typedef {object} Model
 * @property {string} key Its default name.
 * @property {string} table
 * @property {string[]} fields As better-auth names them in its calls, including `id`.
 * @property {{ name: string, on: string[], unique: boolean }[]} indexes
 * @property {string | undefined} expires The field that holds a row's expiry.
 * @property {{ model: string, field: string, to: string, onDelete: string }[]} referrers
 */

/** The models whose rows are useless once they have expired. */
const EXPIRING = ["session", "verification"];
/**
 * The indexes that better-auth's schema lacks, by model.
 * @type {Record<string, string[]>}
 */
const FURTHER_INDEXES = {
  apikey: ["expiresAt"],
  invitation: ["inviterId", "organizationId", "status"],
  member: ["organizationId", "userId"],
  session: ["impersonatedBy"],
};

/** @param {string} name */
const capitalized = (name) => name[0].toUpperCase() + name.slice(1);

/**
 * Flower's row ids are predictable and cannot be chosen, so better-auth's id has a field of its own.
 * @param {string} field
 */
export const column = (field) => (field === "id" ? "authId" : field);

/** @type {(schema: BetterAuthDBSchema, key: string, field: string) => string} */
export const fieldName = (schema, key, field) => schema[key].fields[field]?.fieldName || field;

/** @param {string[]} fields */
export const indexName = (fields) => `by${fields.map(column).map(capitalized).join("")}`;

/** @param {DBFieldAttribute} field */
function typeOf({ type, required = true, defaultValue }) {
  /** @type {Record<string, import("@flower/sdk").Type<unknown>>} */
  const types = {
    number: t.number(),
    boolean: t.bool(),
    date: t.time(),
    json: t.json(),
    "string[]": t.list(t.text()),
    "number[]": t.list(t.number()),
  };
  const base = (typeof type === "string" && types[type]) || t.text();
  if (required && defaultValue === undefined) return base;
  // A field with a default can be added to a table that has rows.
  return required && defaultValue !== null && typeof defaultValue !== "function" ? base.default(defaultValue) : base.optional();
}

/** @type {(schema: BetterAuthDBSchema, key: string) => Model["indexes"]} */
function indexesOf(schema, key) {
  const wanted = [{ fields: ["id"], unique: true }];
  for (const [name, { unique = false, index, references, type }] of Object.entries(schema[key].fields)) {
    const isScalar = type !== "json" && type !== "string[]" && type !== "number[]";
    if (isScalar && (unique || index || references)) wanted.push({ fields: [name], unique });
  }
  if (key === "account") wanted.push({ fields: ["providerId", "accountId"], unique: true });
  for (const { fields, unique = false } of schema[key].indexes ?? []) wanted.push({ fields: [...fields], unique });
  if (FURTHER_INDEXES[key]?.every((field) => field in schema[key].fields)) wanted.push({ fields: FURTHER_INDEXES[key], unique: false });
  // A search takes the first of equally good indexes, and most keys have the same configuration.
  if (key === "apikey") wanted.sort((a, b) => Number(a.fields[0] === "configId") - Number(b.fields[0] === "configId"));
  /** @type {Map<string, Model["indexes"][number]>} */
  const indexes = new Map();
  for (const { fields, unique } of wanted) {
    const on = fields.map((field) => fieldName(schema, key, field));
    const name = indexName(on);
    indexes.set(name, { name, on, unique: unique || indexes.get(name)?.unique === true });
  }
  return [...indexes.values()];
}

/** @type {(schema: BetterAuthDBSchema, key: string) => Model["referrers"]} */
function referrersOf(schema, key) {
  const isTarget = (/** @type {string} */ model) => (Object.hasOwn(schema, model) ? model === key : model === schema[key].modelName);
  return Object.entries(schema).flatMap(([other, { modelName, fields }]) =>
    Object.entries(fields).flatMap(([name, { references }]) => {
      if (!references || !isTarget(references.model)) return [];
      const { field, onDelete = "cascade" } = references;
      return { model: modelName, field: fieldName(schema, other, name), to: fieldName(schema, key, field), onDelete };
    }),
  );
}

/**
 * Returns the models by the names that better-auth passes to an adapter.
 * @param {BetterAuthDBSchema} schema
 */
export function declareTables(schema) {
  /** @type {Map<string, Model>} */
  const models = new Map();
  for (const [key, { modelName, fields }] of Object.entries(schema)) {
    const own = Object.entries(fields).filter(([name]) => name !== "id");
    const types = Object.fromEntries(own.map(([name, field]) => [fieldName(schema, key, name), typeOf(field)]));
    /** @type {Model} */
    const model = {
      key,
      table: `auth${capitalized(modelName)}`,
      fields: ["id", ...Object.keys(types)],
      indexes: indexesOf(schema, key),
      expires: EXPIRING.includes(key) ? fieldName(schema, key, "expiresAt") : undefined,
      referrers: referrersOf(schema, key),
    };
    // Counting makes concurrent inserts conflict, which only sign-ups are rare enough for.
    const count = (/** @type {string[]} */ on) => key === "user" && on[0] === "id";
    const indexes = Object.fromEntries(model.indexes.map(({ name, on, unique }) => [name, { on: on.map(column), unique, count: count(on) }]));
    /** @type {import("@flower/sdk").Fields} */
    const columns = { authId: t.text(), ...types, ...(model.expires && { deleteAt: t.time() }) };
    table(model.table, columns, { indexes, ...(model.expires && { expires: "deleteAt" }) });
    models.set(modelName, model);
  }
  return models;
}
