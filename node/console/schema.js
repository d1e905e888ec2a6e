// Interprets the manifest and its field types.
/** @import { FieldType, Index, Manifest } from "./types.js" */

/**
 * The application's own entries of a manifest section. Built-in ones start with "__".
 * @template T
 * @param {Record<string, T>} section
 */
export const declared = (section = {}) => Object.entries(section).filter(([name]) => !name.startsWith("__"));

/**
 * Whether the node keeps a table from readers, which it decides by the name alone.
 * @param {string} name
 */
export const needsAdmin = (name) => /^auth[^a-z]/.test(name);

/**
 * Whether a table is one of `@flower/auth`.
 * @param {Manifest} manifest
 * @param {string} name
 */
export const isLoginTable = (manifest, name) => needsAdmin(name) && Object.hasOwn(manifest.functions, "authWrite");

/**
 * The entry that the address names, or the first if it has no name.
 * @template T
 * @param {[string, T][]} entries
 * @param {string} item
 * @returns {[string, T] | undefined}
 */
export const choose = (entries, item) => (item ? entries.find(([name]) => name === item) : entries[0]);

/**
 * Whether a field may be left out.
 * @param {FieldType} type
 */
export const isOmissible = (type) => type.type === "optional" || type.type === "default";

/**
 * The type of a field's value when it is present.
 * @param {FieldType} type
 * @returns {FieldType}
 */
export const unwrap = (type) => ("inner" in type ? unwrap(type.inner) : type);

/**
 * A type in TypeScript-like notation.
 * @param {FieldType} type
 * @returns {string}
 */
export function describe(type) {
  switch (type.type) {
    case "id":
      return `id<${type.table}>`;
    case "oneOf":
      return type.values.map((value) => JSON.stringify(value)).join(" | ");
    case "union":
      return type.members.map(describe).join(" | ");
    case "list":
      return `list<${describe(type.item)}>`;
    case "record":
      return `{ ${type.fields.map(([name, field]) => `${name}: ${describe(field)}`).join(", ")} }`;
    case "optional":
      return `${describe(type.inner)}?`;
    case "default":
      return `${describe(type.inner)} = ${JSON.stringify(type.value)}`;
    default:
      return type.type;
  }
}

/**
 * A value of the right shape, as a starting point for editing.
 * @param {FieldType} type
 * @returns {unknown}
 */
export function example(type) {
  switch (type.type) {
    case "id":
    case "text":
      return "";
    case "int":
      return Math.min(Math.max(0, type.min ?? 0), type.max ?? Number.POSITIVE_INFINITY);
    case "number":
      return 0;
    case "bool":
      return false;
    case "time":
      return Date.now();
    case "oneOf":
      return type.values[0];
    case "union":
      return example(type.members[0]);
    case "list":
      return unwrap(type.item).type === "record" ? [example(unwrap(type.item))] : [];
    case "record":
      return Object.fromEntries(type.fields.map(([name, field]) => [name, example(field)]));
    case "json":
      return null;
    default:
      return undefined;
  }
}

/** @param {[string, Index]} entry */
export function describeIndex([name, { on, unique, count, sum = [], search }]) {
  if (search) return `${name}(${on.join(", ")}) · searches ${search.fields.map(([field]) => field).join(", ")}`;
  const sums = [sum].flat().map((field) => `sum of ${field}`);
  return [`${name}(${on.join(", ")})`, unique && "unique", (count || sums.length > 0) && "counted", ...sums].filter(Boolean).join(" · ");
}

/**
 * The derived values whose key is the id of a table's row, with the name of that key field.
 * @param {Manifest} manifest
 * @param {string} table
 */
export const derivedFrom = (manifest, table) =>
  declared(manifest.derived).flatMap(([name, { key }]) => {
    const [field, type] = key[0];
    return key.length === 1 && type.type === "id" && type.table === table ? [{ name, field }] : [];
  });
