// The parts of declarations that go beyond the node's types: text indexes, expiry, onDelete rules,
// former field names, null arguments and rules that check nothing. The public types are in index.d.ts.

/**
 * @typedef {object} Spec
 * @property {string} type
 * @property {string} [onDelete]
 * @property {string} [renamedFrom]
 * @property {boolean} [nullable]
 * @property {string[]} [values]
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

/**
 * The problems of derived values whose `onError: "reject"` checks no write, because none of their cells is stored.
 * @param {{ name: string, spec: { materialize: unknown, onError: string }, handler: Function }[]} values
 */
export function idleRules(values) {
  const stored = values.filter(({ spec }) => spec.materialize !== "demand");
  const idle = () => values.filter((value) => value.spec.onError === "reject" && !stored.includes(value));
  if (idle().length === 0) return [];
  for (const reader of stored) {
    const text = String(reader.handler);
    stored.push(...values.filter((value) => !stored.includes(value) && text.includes(value.name)));
  }
  return idle().map(({ name }) => `derived ${name}: onError "reject" checks only stored cells, and no stored value names this one; add materialize`);
}

/** @type {(spec: Spec) => boolean} */
const dropsNull = ({ type, inner, nullable }) => type === "optional" && !nullable && inner?.type !== "json";

/**
 * A function that deletes the null of each optional field that is not nullable from valid arguments, or
 * undefined if the type has no such field.
 * @param {Spec | undefined} spec
 * @returns {((value: unknown) => unknown) | undefined}
 */
export function argumentCleaner(spec) {
  if (spec?.inner) return argumentCleaner(spec.inner);
  if (spec?.item) {
    const clean = argumentCleaner(spec.item);
    return clean && ((value) => (Array.isArray(value) ? value.map(clean) : value));
  }
  if (spec?.members) {
    const cleaners = spec.members.map(argumentCleaner);
    const { members } = spec;
    return cleaners.some(Boolean) ? (value) => (cleaners[members.findIndex((member) => resembles(member, value))] ?? ((same) => same))(value) : undefined;
  }
  const fields = (spec?.fields ?? []).map(([name, type]) => ({ name, drops: dropsNull(type), clean: argumentCleaner(type) }));
  const affected = fields.filter(({ drops, clean }) => drops || clean);
  if (affected.length === 0) return undefined;
  return (value) => {
    if (value === null) return value;
    const given = Object(value);
    for (let i = 0; i < affected.length; i++) {
      const { name, drops, clean } = affected[i];
      if (drops && given[name] === null) delete given[name];
      else if (clean && Object.hasOwn(given, name)) given[name] = clean(given[name]);
    }
    return given;
  };
}

/**
 * Whether a value has the shape, the field names and the tags of a member of a union.
 * @type {(member: Spec, value: unknown) => boolean}
 */
function resembles({ item, fields }, value) {
  if (item || Array.isArray(value)) return Boolean(item) && Array.isArray(value);
  if (!fields || typeof value !== "object" || value === null) return false;
  const types = new Map(fields);
  return Object.entries(value).every(([name, given]) => types.has(name) && (types.get(name)?.values?.includes(given) ?? true));
}
