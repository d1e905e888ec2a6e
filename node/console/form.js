// An editor for a row, a key or a function's arguments, with one input per declared field.
/** @import { Context, Fields, FieldType, Row, Values } from "./types.js" */
import { call } from "./api.js";
import { h, show } from "./dom.js";
import { clip, iso } from "./format.js";
import { describe, example, isOmissible, unwrap } from "./schema.js";
import { muted } from "./widgets.js";

let nextId = 0;

/**
 * @param {Context} context
 * @param {Fields | undefined} fields Without them, the value is edited only as JSON.
 * @param {Values} [initial]
 */
export function editor(context, fields, initial) {
  const element = h("div", { class: "editor" });
  element.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) {
      event.preventDefault();
      element.closest("form")?.requestSubmit();
    }
  });
  const problem = h("span", { class: "error", role: "alert" });
  /** @type {() => Values} */
  let read = () => ({});

  /**
   * @param {boolean} asJson
   * @param {Values | undefined} values
   */
  function render(asJson, values) {
    const toggle = h("button", { type: "button", class: "link", onclick }, asJson ? "Edit as fields" : "Edit as JSON");
    function onclick() {
      try {
        render(!asJson, read());
      } catch (error) {
        show(problem, /** @type {Error} */ (error).message);
      }
    }
    show(problem);
    const footer = fields && fields.length > 0 && h("div", { class: "toggle" }, toggle, problem);
    if (asJson || !fields) {
      const text = h("textarea", { "aria-label": "JSON", spellcheck: "false", rows: 4 }, JSON.stringify(values ?? {}, null, 2));
      read = () => parseObject(text.value);
      show(element, text, footer);
    } else {
      const inputs = fields.map(([name, type]) => field(context, name, type, values));
      read = () => Object.fromEntries(inputs.map((input) => [input.name, input.read()]).filter(([, value]) => value !== undefined));
      show(element, inputs.map((input) => input.element), footer);
    }
  }
  render(false, initial);
  /** `read` throws if an input cannot be parsed. The node checks everything else. */
  return { element, read: () => read() };
}

/**
 * @param {Context} context
 * @param {string} name
 * @param {FieldType} declared
 * @param {Values | undefined} values
 */
function field(context, name, declared, values) {
  const type = unwrap(declared);
  const id = `field-${nextId++}`;
  const blank = type.type === "id" ? undefined : example(declared);
  const initial = values ? new Map(Object.entries(values)).get(name) : blank;
  const input = control(type, isOmissible(declared) || initial === undefined);
  input.id = id;
  input.value = initial === undefined || (initial === null && isOmissible(declared)) ? "" : print(type, initial);
  const original = input.value;
  const suggestions = type.type === "id" && suggestRows(context, type.table, input);
  const hint = h("small", { title: describe(declared) }, describe(declared));
  return {
    name,
    element: h("div", { class: "field" }, h("div", {}, h("label", { for: id }, name), muted(hint)), input, suggestions),
    read() {
      // An input cannot represent every value exactly, such as an empty optional text or a CR.
      if (input.value === original) return initial;
      if (input.value === "" && (type.type !== "text" || isOmissible(declared))) return undefined;
      return parse(name, type, input.value);
    },
  };
}

/**
 * @param {FieldType} type
 * @param {boolean} blank Whether a list of choices includes "no value".
 */
function control(type, blank) {
  const choices = type.type === "bool" ? ["true", "false"] : type.type === "oneOf" && type.values;
  if (choices) return h("select", {}, [...(blank ? [""] : []), ...choices].map((value) => h("option", { value }, value)));
  if (["id", "int", "number", "time"].includes(type.type)) return h("input", { autocomplete: "off", spellcheck: "false" });
  return h("textarea", { rows: 1, spellcheck: "false" });
}

/**
 * Offers the ids of a table's newest rows.
 * @param {Context} context
 * @param {string} table
 * @param {HTMLElement} input
 */
function suggestRows({ partition }, table, input) {
  const list = h("datalist", { id: `${input.id}-rows` });
  input.setAttribute("list", list.id);
  call(partition, "q", "__tables.page", { table, size: 20, desc: true }).then(
    ({ value }) => {
      const { rows } = /** @type {{ rows: Row[] }} */ (value);
      show(list, rows.map(({ id, ...rest }) => h("option", { value: id }, clip(JSON.stringify(rest), 80))));
    },
    // The id can still be typed.
    () => {},
  );
  return list;
}

/**
 * @param {FieldType} type
 * @param {unknown} value
 */
function print(type, value) {
  if (type.type === "time" && typeof value === "number") return iso(value);
  if (["id", "text", "oneOf"].includes(type.type) && typeof value === "string") return value;
  const line = JSON.stringify(value);
  return line.length > 60 ? JSON.stringify(value, null, 2) : line;
}

/**
 * @param {string} name
 * @param {FieldType} type
 * @param {string} text
 */
export function parse(name, type, text) {
  switch (type.type) {
    case "text":
    case "oneOf":
      return text;
    case "id":
      return text.trim();
    case "int":
      if (text.trim() && Number.isSafeInteger(Number(text))) return Number(text);
      throw new Error(`${name} must be an integer within ±(2^53 − 1).`);
    case "number":
      if (text.trim() && Number.isFinite(Number(text))) return Number(text);
      throw new Error(`${name} must be a number.`);
    case "time": {
      const zoned = /^\d{4}-\d\d-\d\d([T ][\d:.]+(Z|[+-]\d\d:\d\d))?$/.test(text.trim());
      const ms = zoned ? Date.parse(text.trim().replace(" ", "T")) : Number(text.trim() || Number.NaN);
      if (Number.isSafeInteger(ms)) return ms;
      throw new Error(`${name} must be a time such as 2030-01-31T12:00:00Z, or milliseconds since 1970.`);
    }
    default:
      return parseJson(name, text);
  }
}

/**
 * @param {string} name
 * @param {string} text
 * @returns {unknown}
 */
function parseJson(name, text) {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new Error(`${name} is not valid JSON: ${/** @type {Error} */ (error).message}`);
  }
}

/**
 * @param {string} text
 * @param {string} name
 */
export function parseObject(text, name = "The text") {
  const value = parseJson(name, text);
  if (typeof value !== "object" || value === null || Array.isArray(value)) throw new Error("The JSON must be an object.");
  return /** @type {Values} */ (value);
}
