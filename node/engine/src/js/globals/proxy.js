// Meters Proxy. A proxy can show one length to the prelude and another to the built-in method,
// whose loop QuickJS does not interrupt. Here every operation on a proxy, with or without a trap,
// runs a getter, so such a loop uses gas and can be interrupted.

(/** @type {import("./tools").Tools} */ { cost, hide }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  const Native = Proxy;
  const { apply } = Reflect;
  const { from } = Array;

  /**
   * QuickJS checks the result of `ownKeys` for duplicates in quadratic time.
   * @param {ArrayLike<unknown>} keys
   */
  function chargeKeys(keys) {
    if (Object(keys) !== keys) return keys;
    const length = Number(keys.length) || 0;
    cost(length ** 2 / 8);
    return from({ length }, (_, at) => keys[at]);
  }

  // Reflect has one function for each trap.
  const traps = Object.create(null);
  for (const name of Object.getOwnPropertyNames(Reflect)) {
    Object.defineProperty(traps, name, {
      get() {
        cost(16);
        const { handler } = this;
        const trap = handler[name];
        if (trap === undefined || trap === null) return undefined;
        return (/** @type {unknown[]} */ ...args) => {
          const result = /** @type {Unchecked} */ (apply(trap, handler, args));
          return name === "ownKeys" ? chargeKeys(result) : result;
        };
      },
    });
  }

  /** @type {(handler: unknown) => object} */
  const metered = (handler) => {
    if (Object(handler) !== handler) throw new TypeError("the handler of a Proxy must be an object");
    return { __proto__: traps, handler };
  };

  /**
   * @param {object} target
   * @param {unknown} handler
   */
  function Metered(target, handler) {
    if (new.target === undefined) throw new TypeError("Proxy must be called with new");
    return new Native(target, metered(handler));
  }
  /** @type {(target: object, handler: unknown) => object} */
  const revocable = (target, handler) => Native.revocable(target, metered(handler));
  hide(Metered, "name", "Proxy");
  hide(Metered, "revocable", revocable);
  hide(globalThis, "Proxy", Metered);
};
