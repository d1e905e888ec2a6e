// Charges for the typed array operations that QuickJS does not interrupt. The heap limit bounds
// each of them. Methods that take a callback need no wrapper, because every call is counted.

(/** @type {import("./tools").Tools} */ { charge, cost, hide, replace, heritable, arrayLikes }) => {
  /** @typedef {import("./tools").Method} Method */
  /** @typedef {import("./tools").Unchecked} Unchecked */

  const { apply, construct, getPrototypeOf, getOwnPropertyDescriptor } = Reflect;
  const { isView } = ArrayBuffer;
  const { isArray } = Array;
  const { max, min, log2 } = Math;
  const TypedArray = /** @type {Unchecked} */ (getPrototypeOf(Uint8Array));
  const shared = TypedArray.prototype;

  /** @type {(prototype: object, key: string) => (value: unknown) => number} */
  const intrinsic = (prototype, key) => {
    const get = /** @type {Method} */ (getOwnPropertyDescriptor(prototype, key)?.get);
    return (value) => apply(get, value, []);
  };
  const length = intrinsic(shared, "length");
  const byteLength = intrinsic(ArrayBuffer.prototype, "byteLength");

  /** @type {(n: unknown) => number} */
  const count = (n) => (typeof n === "number" && n > 0 ? min(n, 2 ** 32) : 0);

  /** @type {(at: unknown, all: number, otherwise: number) => number} */
  const position = (at, all, otherwise) =>
    typeof at === "number" ? min(all, count(at <= -1 ? all + at : at)) : otherwise;

  /**
   * An upper bound of the number of elements between two positions.
   * @type {(array: unknown, from: unknown, to: unknown) => number}
   */
  const span = (array, from, to) => {
    const all = length(array);
    return max(0, position(to, all, all) - position(from, all, 0));
  };

  /** @type {(owner: object, names: string[], price: Method) => void} */
  const chargeBefore = (owner, names, price) => {
    for (const name of names) {
      replace(owner, name, (original) => function (...args) {
        cost(price(this, args));
        return apply(original, this, args);
      });
    }
  };

  chargeBefore(shared, ["reverse", "toReversed", "with", "includes", "lastIndexOf"], (array) => length(array) / 4);
  chargeBefore(shared, ["fill", "copyWithin"], (array, args) => span(array, args[1], args[2]) / 4);
  chargeBefore(shared, ["slice"], (array, args) => span(array, args[0], args[1]) / 4);
  chargeBefore(shared, ["join", "toLocaleString"], (array) => length(array) * 32);
  chargeBefore(shared, ["sort", "toSorted"], (array) => 2 * length(array) * log2(length(array) + 1));
  chargeBefore(shared, ["set"], (array, { 0: source }) => {
    if (isView(source)) return length(source);
    // Any other object could report a different length the next time.
    return 4 * (isArray(source) ? count(source.length) : length(array));
  });
  // Parsers search a long buffer piece by piece, so only the distance covered is charged.
  replace(shared, "indexOf", (original) => function (value, from) {
    // Catching the error of the last charge must not buy another long search.
    if (length(this) > 4096) charge(0);
    const found = apply(original, this, [value, from]);
    cost(span(this, from, found) / 4);
    return found;
  });
  /** @type {Method} */
  const textLength = (_, { 0: text }) => (typeof text === "string" ? text.length : 0);
  chargeBefore(Uint8Array, ["fromBase64", "fromHex"], textLength);
  chargeBefore(Uint8Array.prototype, ["setFromBase64", "setFromHex"], textLength);
  chargeBefore(Uint8Array.prototype, ["toBase64", "toHex"], length);
  chargeBefore(
    ArrayBuffer.prototype,
    ["resize", "transfer", "transferToFixedLength", "transferToImmutable", "sliceToImmutable"],
    (buffer, args) => max(byteLength(buffer), count(args[0])) / 8,
  );

  const types = "Int8 Uint8 Uint8Clamped Int16 Uint16 Int32 Uint32 BigInt64 BigUint64 Float16 Float32 Float64";
  for (const name of ["ArrayBuffer", ...types.split(" ").map((type) => `${type}Array`)]) {
    const Native = Reflect.get(globalThis, name);
    /** @param {Unchecked[]} args */
    function Metered(...args) {
      if (new.target === undefined) throw new TypeError(`${name} must be called with new`);
      // Large allocations also check the deadline, which covers sizes that are not plain numbers.
      cost(typeof args[0] === "object" ? count(args[0]?.length) * 4 : count(args[0]) / 8);
      return construct(Native, args, new.target);
    }
    Object.defineProperties(Metered, Object.getOwnPropertyDescriptors(Native));
    Object.setPrototypeOf(Metered, getPrototypeOf(Native));
    hide(Native.prototype, "constructor", Metered);
    hide(globalThis, name, Metered);
    if (name !== "ArrayBuffer") arrayLikes.add(Native.prototype);
  }

  // Buffer polyfills override these by assignment.
  for (const key of ["slice", "fill", "includes", "indexOf", "lastIndexOf", "toString", "toLocaleString"]) {
    heritable(shared, key);
  }
  heritable(TypedArray, "from");
};
