// An editor for a row, a key or a function's arguments, with one input per declared field.
/** @import { Context, Fields, FieldType, Row, Values } from "./types.js" */
import { call } from "./api.js";
import { h, show } from "./dom.js";
import { clip } from "./format.js";
import { describe, example, isOmissible, unwrap } from "./schema.js";
import { parse, parseObject, print } from "./values.js";
import { muted } from "./widgets.js";

let nextId = 0;

/**
 * @param {Context} context
 * @param {Fields | undefined} fields Without them, the value is edited only as JSON.
 * @param {Values} [initial]
 * @param {{ isStored?: boolean }} options Whether `initial` is a stored row, whose unchanged fields are not sent.
 */
export function editor(context, fields, initial, { isStored = false } = {}) {
  const stored = new Map(Object.entries(isStored && initial ? initial : {}));
  /**
   * Why the inputs would hide or drop a part of what is sent, if they would.
   * @param {Values} values
   */
  function obstacle(values) {
    const types = new Map(fields);
    for (const [name, value] of Object.entries(values)) {
      const type = types.get(name);
      if (!type) return `There is no field '${name}'.`;
      if (stored.get(name) !== value && !isVisible(type, value)) return `Only JSON can show that ${name} is ${clip(JSON.stringify(value), 40)}.`;
    }
    return undefined;
  }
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
        const current = read();
        const why = asJson && obstacle(current);
        if (why) show(problem, why);
        else render(!asJson, current);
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
  render(obstacle(initial ?? {}) !== undefined, initial);
  /** `read` throws if an input cannot be parsed. The node checks everything else. */
  return { element, read: () => read() };
}

/** @param {FieldType} type */
const choicesOf = (type) => (type.type === "bool" ? ["true", "false"] : type.type === "oneOf" && type.values);

/**
 * Whether an input can show the value. An empty one stands for an omitted field.
 * @param {FieldType} declared
 * @param {unknown} value
 */
function isVisible(declared, value) {
  const type = unwrap(declared);
  if (value === null) return type.type === "json" || type.type === "union";
  const text = print(type, value);
  if (text === "") return !isOmissible(declared);
  const choices = choicesOf(type);
  return !choices || choices.includes(text);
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
  input.value = initial === undefined ? "" : print(type, initial);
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
  const choices = choicesOf(type);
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
