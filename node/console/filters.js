// The filters of the table browser. A filter is a text such as `credit ≥ 10`, which the address holds too.
/** @import { Condition, Fields, FieldType } from "./types.js" */
import { h, show } from "./dom.js";
import { clip, iso } from "./format.js";
import { unwrap } from "./schema.js";
import { parse } from "./values.js";

/** The limit of `__tables.page`. */
const MAX_CONDITIONS = 16;
/** @type {Record<string, Condition["op"]>} */
const OPERATORS = { "=": "eq", "≠": "ne", ">": "gt", "≥": "gte", "<": "lt", "≤": "lte", contains: "contains", "is absent": "eq", "is present": "ne" };
/** These compare with `null`, and take no value. */
const PRESENCE = ["is absent", "is present"];
const ORDER = [">", "≥", "<", "≤"];
const FILTER = new RegExp(`^(\\S+) (${Object.keys(OPERATORS).join("|")})(?: (.*))?$`, "s");

/**
 * The operators that can match a value of this type.
 * @param {FieldType} type
 */
function operatorsOf({ type }) {
  const isOrdered = !["list", "record"].includes(type);
  const hasParts = !["int", "number", "time", "bool", "record"].includes(type);
  return Object.keys(OPERATORS).filter((name) => (name === "contains" ? hasParts : isOrdered || !ORDER.includes(name)));
}

/**
 * The milliseconds of a date, or of a time with a zone. `Date.parse` alone would turn 30 February into a day of March.
 * @param {string} text
 */
function milliseconds(text) {
  const [, day] = /^(\d{4}-\d\d-\d\d)([T ][\d:.]+(Z|[+-]\d\d:\d\d))?$/.exec(text) ?? [];
  return day && iso(Date.parse(day)).startsWith(day) ? Date.parse(text.replace(" ", "T")) : Number.NaN;
}

/**
 * The node compares a condition's value without knowing its type, so a value of another type would silently match nothing.
 * @param {string} field
 * @param {FieldType} type
 * @param {string} text
 */
function operand(field, type, text) {
  const value = parse(field, type, text);
  if (typeof value !== "string") return value;
  if (type.type === "int" || type.type === "number") throw new Error(`${field} must be ${type.type === "int" ? "an integer" : "a number"}.`);
  if (type.type !== "time") return value;
  const ms = milliseconds(value);
  if (Number.isNaN(ms)) throw new Error(`${field} must be a time such as 2030-01-31T12:00:00Z, or milliseconds since 1970.`);
  return ms;
}

/**
 * @param {Map<string, FieldType>} types
 * @param {string} filter
 * @returns {Condition}
 */
function condition(types, filter) {
  const [, field, operator, text = ""] = FILTER.exec(filter) ?? [];
  const type = types.get(field);
  if (!type || !operatorsOf(type).includes(operator)) throw new Error(`The filter '${filter}' does not apply to this table.`);
  const op = OPERATORS[operator];
  if (PRESENCE.includes(operator)) return { field, op };
  if (op !== "contains") return { field, op, value: operand(field, type, text) };
  return { field, op, value: type.type === "list" ? operand(field, unwrap(type.item), text) : text };
}

/** @param {string[]} values */
const options = (values) => values.map((value) => h("option", { value }, value));

/**
 * A form that adds filters, followed by a button to remove each.
 * @param {Fields} fields
 * @param {string[]} initial
 * @param {() => void} onChange
 */
export function rowFilters(fields, initial, onChange) {
  /** @type {Map<string, FieldType>} */
  const types = new Map([["id", { type: "id", table: "" }]]);
  for (const [name, type] of fields) types.set(name, unwrap(type));
  const filters = new Set(initial);
  const field = h("select", { "aria-label": "Filter field", onchange: offerOperators }, options([...types.keys()]));
  const operator = h("select", { "aria-label": "Filter operator", onchange: offerValue });
  const value = h("input", { "aria-label": "Filter value", placeholder: "Value", autocomplete: "off", spellcheck: "false" });
  const add = h("button", {}, "Add filter");
  const [chips, problem] = [h("div", { class: "actions" }), h("div", { class: "error" })];

  function offerOperators() {
    const chosen = operator.value;
    const offered = operatorsOf([...types.values()][field.selectedIndex]);
    show(operator, options(offered));
    if (offered.includes(chosen)) operator.value = chosen;
    offerValue();
  }

  function offerValue() {
    value.disabled = PRESENCE.includes(operator.value);
  }

  /** @param {string} filter */
  function chip(filter) {
    function onclick() {
      filters.delete(filter);
      showChips();
      onChange();
    }
    return h("button", { type: "button", class: "chip", "aria-label": `Remove filter ${filter}`, onclick }, `${clip(filter, 60)} ×`);
  }

  function showChips() {
    show(problem);
    show(chips, [...filters].map(chip));
    add.disabled = filters.size >= MAX_CONDITIONS;
  }

  /** @param {Event} event */
  function onsubmit(event) {
    event.preventDefault();
    const filter = [field.value, operator.value, !value.disabled && value.value].filter(Boolean).join(" ");
    try {
      condition(types, filter);
    } catch (error) {
      return show(problem, h("span", { role: "alert" }, /** @type {Error} */ (error).message));
    }
    filters.add(filter);
    value.value = "";
    showChips();
    onChange();
  }

  offerOperators();
  showChips();
  return {
    element: h("form", { class: "actions", "aria-label": "Filters", onsubmit }, field, operator, value, add, chips, problem),
    texts: () => [...filters],
    /** Throws if a filter from the address does not fit the table. */
    conditions: () => [...filters].map((filter) => condition(types, filter)),
  };
}
