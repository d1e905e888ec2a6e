// Converts between a field's value and the text of its input. The node validates the value, so nothing here corrects it.
/** @import { FieldType, Values } from "./types.js" */
import { iso } from "./format.js";

const JSON_NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i;

/**
 * @param {FieldType} type
 * @param {unknown} value
 */
export function print(type, value) {
  if (type.type === "time" && typeof value === "number") return iso(value);
  if (["id", "text", "oneOf", "time"].includes(type.type) && typeof value === "string") return value;
  const line = JSON.stringify(value);
  return line.length > 60 ? JSON.stringify(value, null, 2) : line;
}

/**
 * Throws only for invalid JSON. Other text that does not fit the type stays a string, which the node refuses.
 * @param {string} name
 * @param {FieldType} type
 * @param {string} text
 */
export function parse(name, type, text) {
  const trimmed = text.trim();
  switch (type.type) {
    case "text":
    case "oneOf":
      return text;
    case "id":
      return trimmed;
    case "int":
    case "number":
      return JSON_NUMBER.test(trimmed) ? parseJson(name, trimmed) : trimmed;
    case "time":
      // The grid shows times with this suffix.
      return JSON_NUMBER.test(trimmed) ? parseJson(name, trimmed) : trimmed.replace(/ UTC$/, "Z");
    default:
      return parseJson(name, text);
  }
}

/**
 * A reviver that makes `JSON.stringify` write a number as it was typed, even if JavaScript would round it.
 * @type {(key: string, value: unknown, context?: { source?: string }) => unknown}
 */
function keepDigits(_key, value, context) {
  if (typeof value !== "number") return value;
  if (context?.source !== undefined) return context.source === String(value) ? value : JSON.rawJSON(context.source);
  if (Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value;
  throw new Error("this browser would round a number in it");
}

/**
 * @param {string} name
 * @param {string} text
 * @returns {unknown}
 */
function parseJson(name, text) {
  try {
    return JSON.parse(text, keepDigits);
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
  if (!text.trimStart().startsWith("{")) throw new Error(`${name} must be a JSON object.`);
  return /** @type {Values} */ (value);
}
