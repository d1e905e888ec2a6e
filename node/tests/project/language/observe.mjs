// Runs a program and records what it logs. This module runs both on a node and in Node.js.

/** Marks a value in place of which a node may have NaN. */
export const OPTIONAL = "optional ";

function showString(text) {
  if (text.length <= 80) return JSON.stringify(text);
  let hash = 0;
  for (let at = 0; at < text.length; at++) hash = (Math.imul(hash, 31) + text.charCodeAt(at)) | 0;
  return `${JSON.stringify(text.slice(0, 20))}… (length ${text.length}, hash ${hash})`;
}

/** Describes a value, with the differences that JSON would hide. Engines word their errors differently. */
function show(value, depth = 0) {
  if (typeof value === "string") return showString(value);
  if (typeof value === "bigint") return `${showString(String(value))}n`;
  if (typeof value === "function") return "function";
  if (Object(value) !== value) return Object.is(value, -0) ? "-0" : String(value);
  if (value instanceof Error) return value.name;
  if (value instanceof Date) return `Date ${value.getTime()}`;
  if (value instanceof RegExp) return `${value} at ${value.lastIndex}`;
  if (depth > 4) return "…";
  if (value instanceof Map || value instanceof Set) return `${value[Symbol.toStringTag]} ${show([...value], depth)}`;
  const keys = Object.keys(value);
  const entries = keys.slice(0, 40).map((key) => `${showString(key)}: ${show(value[key], depth + 1)}`);
  return `${Array.isArray(value) ? `Array(${value.length})` : `Object(${keys.length})`} {${entries.join(", ")}}`;
}

export async function observe(program) {
  const lines = [];
  const tools = {
    /** Returns its first argument, so that a program can log inside an expression. */
    log(...values) {
      lines.push(values.map((value) => show(value)).join(", "));
      return values[0];
    },
    logOptional: (value) => void lines.push(OPTIONAL + show(value)),
    /** The result of a function, or what it throws. */
    attempt(run) {
      try {
        return run();
      } catch (thrown) {
        return { thrown };
      }
    },
  };
  await program(tools);
  return lines;
}
