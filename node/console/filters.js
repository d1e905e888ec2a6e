// The conditions that select the rows of the table browser.
/** @import { Condition, Fields, FieldType } from "./types.js" */
import { h, show } from "./dom.js";
import { parse } from "./form.js";
import { clip } from "./format.js";
import { unwrap } from "./schema.js";

/** The limit of `__tables.page`. */
const MAX_CONDITIONS = 16;
/** @type {Record<string, Condition["op"]>} */
const COMPARISONS = { "=": "eq", "≠": "ne", ">": "gt", "≥": "gte", "<": "lt", "≤": "lte", contains: "contains" };
/** @type {Record<string, Condition["op"]>} These compare with `null`, and take no value. */
const PRESENCE = { "is absent": "eq", "is present": "ne" };

/**
 * @param {string} field
 * @param {FieldType} type
 * @param {string} operator
 * @param {string} text
 * @returns {Condition}
 */
function condition(field, type, operator, text) {
  if (operator in PRESENCE) return { field, op: PRESENCE[operator] };
  const op = COMPARISONS[operator];
  if (op !== "contains") return { field, op, value: parse(field, type, text) };
  return { field, op, value: type.type === "list" ? parse(field, unwrap(type.item), text) : text };
}

/**
 * A form that adds conditions, followed by a button to remove each.
 * @param {Fields} fields
 * @param {() => void} onChange
 */
export function rowFilters(fields, onChange) {
  /** @type {Map<string, Condition>} By description. */
  const conditions = new Map();
  /** @type {(label: string, values: string[]) => HTMLSelectElement} */
  const select = (label, values) => h("select", { "aria-label": label }, values.map((value) => h("option", { value }, value)));
  const field = select("Filter field", fields.map(([name]) => name));
  const operator = select("Filter operator", Object.keys({ ...COMPARISONS, ...PRESENCE }));
  const value = h("input", { "aria-label": "Filter value", placeholder: "Value", autocomplete: "off", spellcheck: "false" });
  const add = h("button", { disabled: fields.length === 0 }, "Add filter");
  const [chips, problem] = [h("div", { class: "actions" }), h("div", { class: "error" })];
  operator.addEventListener("change", () => value.toggleAttribute("disabled", operator.value in PRESENCE));

  /** @param {string} description */
  function chip(description) {
    function onclick() {
      conditions.delete(description);
      changed();
    }
    return h("button", { type: "button", class: "chip", "aria-label": `Remove filter ${description}`, onclick }, `${clip(description, 60)} ×`);
  }

  function changed() {
    show(problem);
    show(chips, [...conditions.keys()].map(chip));
    add.disabled = conditions.size >= MAX_CONDITIONS;
    onChange();
  }

  /** @param {Event} event */
  function onsubmit(event) {
    event.preventDefault();
    const [name, type] = fields[field.selectedIndex];
    const text = value.disabled ? "" : value.value;
    try {
      conditions.set(`${name} ${operator.value} ${text}`.trimEnd(), condition(name, unwrap(type), operator.value, text));
    } catch (error) {
      return show(problem, h("span", { role: "alert" }, /** @type {Error} */ (error).message));
    }
    value.value = "";
    changed();
  }

  return {
    element: h("form", { class: "actions", "aria-label": "Filters", onsubmit }, field, operator, value, add, chips, problem),
    read: () => [...conditions.values()],
  };
}
