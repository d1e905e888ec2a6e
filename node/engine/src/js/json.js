// Returns `encode`, a JSON.stringify that throws instead of losing data. Everything that
// leaves a handler goes through it: rows, results, keys, range bounds and fault data.
// The client applies the same rules to arguments.
(/** @type {(value: unknown) => string | undefined} */ encodePlain) => {
  const { stringify } = JSON;
  const { getPrototypeOf, keys, prototype: plain } = Object;
  const { isArray } = Array;

  /** Carries the reason out of `stringify`, so that `encode` can add the context. */
  class Loss extends Error {}

  /**
   * Describes a class instance that JSON would not preserve.
   * @param {object} value
   * @returns {string | undefined}
   */
  function instanceLoss(value) {
    if (value instanceof Promise) return "a promise; functions must be synchronous";
    if (value instanceof Set) return "a Set; convert it with [...set]";
    if (value instanceof Map) return "a Map; convert it with Object.fromEntries(map)";
    if (value instanceof Error) return "an Error; throw it, or use its message";
    if (value instanceof String || value instanceof Boolean) return undefined;
    if (value instanceof Number && Number.isFinite(+value)) return undefined;
    if (/^(\w+Array|DataView)$/.test(/** @type {Uint8Array} */ (value)[Symbol.toStringTag])) {
      return "binary data; convert it with bytes.toBase64()";
    }
    if (keys(value).length > 0) return undefined;
    if (Symbol.iterator in value) return "an iterator; convert it with [...iterator]";
    return `an instance of ${value.constructor?.name} that would become {}; convert it to plain data`;
  }

  /**
   * The replacer. It runs for every value, after `toJSON`, so the common cases come first.
   * @this {Record<string, unknown>}
   * @param {string} key
   * @param {unknown} value
   */
  function check(key, value) {
    if (typeof value === "string") return value;
    let loss;
    if (typeof value === "number") {
      if (value - value === 0) return value;
      loss = `${value}; numbers must be finite`;
    } else if (value === null) {
      if (this[key] instanceof Date) loss = "an invalid Date";
    } else if (typeof value === "object") {
      const prototype = getPrototypeOf(value);
      if (prototype === plain || prototype === null || isArray(value)) return value;
      loss = instanceLoss(value);
    } else if (typeof value !== "boolean" && value !== undefined) {
      loss = `a ${typeof value}, which JSON cannot represent`;
    }
    if (loss === undefined) return value;
    const place = isArray(this) ? `element ${key}` : key === "" ? "the value" : `'${key}'`;
    throw new Loss(`${place} is ${loss}`);
  }

  /**
   * @param {unknown} value
   * @param {string} context Prefix of the error message, such as "orders.insert".
   */
  function encode(value, context) {
    if (value === undefined) return "null";
    try {
      return encodePlain(value) ?? stringify(value, check) ?? "null";
    } catch (error) {
      throw error instanceof Loss ? new TypeError(`${context}: ${error.message}`) : error;
    }
  }
  encode.plain = encodePlain;
  return encode;
};
