// The parts of a table's declaration that go beyond types: text indexes, expiry, onDelete rules and
// former field names. The public types are in index.d.ts.

/**
 * @typedef {object} Spec
 * @property {string} type
 * @property {string} [onDelete]
 * @property {string} [renamedFrom]
 * @property {Spec} [inner]
 * @property {Spec} [item]
 * @property {Spec[]} [members]
 * @property {[string, Spec][]} [fields]
 */

const MAX_WEIGHT = 100;

/**
 * The manifest form of `{ search, on, tokenizer }`.
 * @param {{ search: unknown, on?: unknown, tokenizer?: unknown }} declared
 * @param {string} where
 */
export function textIndex({ search, on = [], tokenizer }, where) {
  const fields = Array.isArray(search) ? search.map((field) => [field, 1]) : Object.entries(Object(search));
  const valid = fields.every(
    ([field, weight]) => typeof field === "string" && Number.isInteger(weight) && weight >= 1 && weight <= MAX_WEIGHT,
  );
  if (!valid || !Array.isArray(on)) {
    throw new TypeError(
      `${where}: search must be an array of field names, or an object of weights from 1 to ${MAX_WEIGHT}, ` +
        "and on an array of field names",
    );
  }
  if (tokenizer !== undefined && tokenizer !== 2) throw new TypeError(`${where}: tokenizer must be 2, or be left out`);
  return { on: [...on], search: { fields, version: tokenizer ?? 1 } };
}

/**
 * The field at which a table's rows expire, if any. The node checks its type.
 * @param {string} table
 * @param {{ expires?: unknown }} options
 */
export function expiryField(table, { expires }) {
  if (expires === undefined || typeof expires === "string") return expires;
  throw new TypeError(`table ${table}: expires must be the name of a time field, as in { expires: "expiresAt" }`);
}

/**
 * Whether a type, or one within it, has a rule.
 * @param {Spec} spec
 * @returns {boolean}
 */
function hasRule(spec) {
  if (spec.onDelete !== undefined || spec.renamedFrom !== undefined) return true;
  const nested = [spec.inner, spec.item, ...(spec.members ?? []), ...(spec.fields ?? []).map(([, type]) => type)];
  return nested.some((type) => type !== undefined && hasRule(type));
}

/**
 * Collects the onDelete rules and former names of a table's fields.
 * @param {string} table
 * @param {[string, Spec][]} fields
 * @param {string[]} problems Receives the misplaced rules.
 */
export function fieldRules(table, fields, problems) {
  /** @type {Record<"onDelete" | "renamed", Record<string, string>>} */
  const rules = { onDelete: {}, renamed: {} };
  for (const [field, spec] of fields) {
    const required = spec.inner ?? spec;
    const { onDelete, ...rest } = required.item ?? required;
    if (onDelete !== undefined) rules.onDelete[field] = onDelete;
    if (spec.renamedFrom !== undefined) rules.renamed[field] = spec.renamedFrom;
    if (hasRule(required.item ? rest : { ...rest, renamedFrom: undefined })) {
      problems.push(
        `${table}.${field}: onDelete and renamedFrom apply only to the fields of a table, not within records or unions`,
      );
    }
  }
  return rules;
}
