// structuredClone. It is ordinary JavaScript, so the gas, heap and stack limits apply.

(/** @type {import("./tools").Tools} */ { hide }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  const ERRORS = [EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];
  const UNCLONEABLE = ["Function", "Symbol", "Promise", "WeakMap", "WeakSet", "Generator", "URL", "URLSearchParams"];
  const WEB_TYPES = /^(Abort.*|Blob|CryptoKey|.*Event|EventTarget|File|FormData|Headers|MessageChannel|MessagePort|Request|Response|.*Stream)$/;

  /**
   * Copies a value that cannot contain itself; returns undefined for containers.
   * @type {(value: Unchecked, type: string, seen: Map<unknown, unknown>) => unknown}
   */
  function cloneLeaf(value, type, seen) {
    if (UNCLONEABLE.includes(type) || WEB_TYPES.test(type) || type.endsWith(" Iterator")) {
      throw new DOMException(`a value of type ${type} cannot be cloned`, "DataCloneError");
    }
    if (type === "Date") return new Date(value.getTime());
    if (type === "RegExp") return new RegExp(value.source, value.flags);
    if (type === "ArrayBuffer") return value.slice(0);
    if (["Boolean", "Number", "String", "BigInt"].includes(type)) return Object(value.valueOf());
    const length = ArrayBuffer.isView(value) && Reflect.get(value, type === "DataView" ? "byteLength" : "length");
    if (length === false) return undefined;
    const View = Reflect.get(globalThis, type);
    return new View(clone(value.buffer, seen), value.byteOffset, length);
  }

  /** @type {(value: Unchecked, seen: Map<unknown, unknown>) => unknown} */
  function clone(value, seen) {
    if (Object(value) !== value && typeof value !== "symbol") return value;
    if (seen.has(value)) return seen.get(value);
    const type = typeof value === "function" ? "Function" : Object.prototype.toString.call(value).slice(8, -1);
    /** @type {<T>(copy: T) => T} */
    const remember = (copy) => {
      seen.set(value, copy);
      return copy;
    };
    const leaf = type === "Object" || type === "Array" ? undefined : cloneLeaf(value, type, seen);
    if (leaf !== undefined) return remember(leaf);
    if (type === "Map") {
      const copy = remember(new Map());
      for (const [key, item] of value) copy.set(clone(key, seen), clone(item, seen));
    } else if (type === "Set") {
      const copy = remember(new Set());
      for (const item of value) copy.add(clone(item, seen));
    } else if (value instanceof Error) {
      const copy = remember(new (ERRORS.find(({ name }) => name === value.name) ?? Error)(value.message));
      hide(copy, "stack", value.stack);
      if ("cause" in value) hide(copy, "cause", clone(value.cause, seen));
    } else {
      const copy = remember(Array.isArray(value) ? new Array(value.length) : {});
      for (const key of Object.keys(value)) {
        const item = clone(value[key], seen);
        Object.defineProperty(copy, key, { value: item, writable: true, enumerable: true, configurable: true });
      }
    }
    return seen.get(value);
  }

  /** @type {(value: unknown, options?: { transfer?: ArrayBuffer[] }) => unknown} */
  const structuredClone = (value, options) => {
    const copy = clone(value, new Map());
    for (const buffer of options?.transfer ?? []) buffer.transfer(0);
    return copy;
  };
  hide(globalThis, "structuredClone", structuredClone);
};
