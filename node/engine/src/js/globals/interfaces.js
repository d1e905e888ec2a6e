// The conventions of Web IDL that the classes of actions share.

(/** @type {import("./tools").Tools} */ { hide, heritable, actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  const { defineProperty, getOwnPropertyNames, getPrototypeOf } = Object;
  const ITERATOR = getPrototypeOf(getPrototypeOf([].values()));

  /** @type {import("./tools").Interfaces["need"]} */
  function need(given, count, method) {
    if (given.length < count) throw new TypeError(`${method}() takes ${count === 1 ? "an argument" : `${count} arguments`}`);
  }

  /** @type {import("./tools").Interfaces["overridable"]} */
  function overridable({ prototype }) {
    for (const key of Reflect.ownKeys(prototype)) if (key !== Symbol.toStringTag) heritable(prototype, key);
  }

  actions.interfaces = {
    need,
    overridable,
    expose(...types) {
      for (const type of types) {
        for (const key of getOwnPropertyNames(type.prototype)) {
          if (key !== "constructor") defineProperty(type.prototype, key, { enumerable: true });
        }
        defineProperty(type.prototype, Symbol.toStringTag, { value: type.name, configurable: true });
        overridable(type);
        hide(globalThis, type.name, type);
      }
    },
    options(value, what) {
      if (value !== undefined && value !== null && Object(value) !== value) throw new TypeError(`the options of ${what} must be an object`);
      return value ?? {};
    },
    choice(value, allowed, option) {
      const text = `${value}`;
      if (!allowed.includes(text)) throw new TypeError(`${option} must be one of "${allowed.join('", "')}"`);
      return text;
    },
    bytesOf(value) {
      if (!(ArrayBuffer.isView(value) || value instanceof ArrayBuffer)) return undefined;
      const buffer = /** @type {ArrayBuffer} */ (ArrayBuffer.isView(value) ? value.buffer : value);
      if (buffer.detached) return new Uint8Array();
      return ArrayBuffer.isView(value) ? new Uint8Array(buffer, value.byteOffset, value.byteLength) : new Uint8Array(buffer);
    },
    concat(chunks) {
      const all = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.length, 0));
      let at = 0;
      for (const chunk of chunks) {
        all.set(chunk, at);
        at += chunk.length;
      }
      return all;
    },
    iterable(type, pairsOf) {
      class Cursor {
        #step;
        /** @param {() => IteratorResult<unknown>} step */
        constructor(step) {
          this.#step = step;
        }
        next() {
          return this.#step();
        }
      }
      Object.setPrototypeOf(Cursor.prototype, ITERATOR);
      Reflect.deleteProperty(Cursor.prototype, "constructor");
      defineProperty(Cursor.prototype, "next", { enumerable: true });
      defineProperty(Cursor.prototype, Symbol.toStringTag, { value: `${type.name} Iterator`, configurable: true });
      /** @type {(owner: unknown, pick: (pair: [string, unknown]) => unknown) => Unchecked} */
      function iterate(owner, pick) {
        let index = 0;
        return new Cursor(() => {
          const pair = pairsOf(owner)[index];
          if (pair === undefined) return { value: undefined, done: true };
          index++;
          return { value: pick(pair), done: false };
        });
      }
      const methods = {
        entries() {
          return iterate(this, ([name, value]) => [name, value]);
        },
        keys() {
          return iterate(this, ([name]) => name);
        },
        values() {
          return iterate(this, ([, value]) => value);
        },
        /** @type {(callback: import("./tools").Method, self?: unknown) => void} */
        forEach(callback, self = undefined) {
          if (typeof callback !== "function") throw new TypeError("forEach() takes a function");
          for (const [name, value] of iterate(this, (pair) => pair)) callback.call(self, value, name, this);
        },
      };
      Object.assign(type.prototype, methods);
      hide(type.prototype, Symbol.iterator, methods.entries);
    },
  };
};
