// crypto.subtle. It only converts arguments and results; the node validates them and computes, in
// actions/crypto.rs.

(/** @type {import("./tools").Tools} */ { hide, actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  /** Each method's parameters, by the names that the node knows. */
  const METHODS = {
    encrypt: "algorithm key data",
    decrypt: "algorithm key data",
    sign: "algorithm key data",
    verify: "algorithm key signature data",
    digest: "algorithm data",
    generateKey: "algorithm extractable usages",
    deriveKey: "algorithm key keyAlgorithm extractable usages",
    deriveBits: "algorithm key length",
    importKey: "format keyData keyAlgorithm extractable usages",
    exportKey: "format subject",
    wrapKey: "format subject key algorithm",
    unwrapKey: "format data key algorithm keyAlgorithm extractable usages",
  };
  const NUMBERS = ["length", "tagLength", "saltLength", "iterations", "modulusLength"];
  const BYTES = ["iv", "counter", "additionalData", "salt", "info", "publicExponent"];
  const TOKEN = Symbol();

  /** @type {(text: string) => Uint8Array} */
  const bytesOf = (text) => /** @type {Unchecked} */ (Uint8Array).fromBase64(text);

  /** @type {(data: Unchecked) => string | undefined} */
  function base64(data) {
    const isView = ArrayBuffer.isView(data);
    if (!isView && !(data instanceof ArrayBuffer)) return undefined;
    const buffer = /** @type {Unchecked} */ (isView ? data.buffer : data);
    if (buffer.detached) return "";
    return /** @type {Unchecked} */ (new Uint8Array(buffer, isView ? data.byteOffset : 0, data.byteLength)).toBase64();
  }

  /** @type {(key: unknown) => object | undefined} */
  let materialOf;

  class CryptoKey {
    #material;
    #algorithm;
    #usages;
    static {
      materialOf = (key) => (typeof key === "object" && key !== null && #material in key ? key.#material : undefined);
    }
    /** @param {Unchecked[]} args */
    constructor(...args) {
      if (args[0] !== TOKEN) throw new TypeError("Illegal constructor; use crypto.subtle.importKey() or generateKey()");
      const { key, algorithm } = args[1];
      if (algorithm.publicExponent) algorithm.publicExponent = bytesOf(algorithm.publicExponent);
      this.#material = key;
      this.#algorithm = algorithm;
      this.#usages = [...key.usages];
    }
    get type() {
      return this.#material.type;
    }
    get extractable() {
      return this.#material.extractable;
    }
    get algorithm() {
      return this.#algorithm;
    }
    get usages() {
      return this.#usages;
    }
  }

  /**
   * A member of the wrong type becomes null, which is an error only if the algorithm has that member.
   * @param {Unchecked} given
   */
  function algorithmOf(given) {
    if (Object(given) !== given) return { name: `${given}` };
    /** @type {Record<string, unknown>} */
    const members = {};
    /** @type {(name: string, convert: (value: Unchecked) => unknown) => void} */
    const add = (name, convert) => {
      const value = given[name];
      if (value !== undefined) members[name] = convert(value) ?? null;
    };
    add("name", String);
    add("namedCurve", String);
    add("hash", (hash) => (Object(hash) === hash ? hash.name?.toString() : `${hash}`));
    add("public", materialOf);
    for (const name of NUMBERS) add(name, (value) => Math.trunc(Number(value)));
    for (const name of BYTES) add(name, base64);
    return members;
  }

  /** @type {(why: string) => never} */
  function refuse(why) {
    throw new TypeError(why);
  }

  /** @type {(name: string, value: Unchecked, format: unknown) => [string, unknown]} */
  function argument(name, value, format) {
    if (name === "algorithm" || name === "keyAlgorithm") return [name, algorithmOf(value)];
    if (name === "key" || name === "subject") return [name, materialOf(value) ?? refuse("expected a CryptoKey")];
    if (name === "format") return [name, `${value}`];
    if (name === "extractable") return [name, Boolean(value)];
    if (name === "usages") return [name, Object(value) === value ? [...value].map(String) : refuse("the usages must be an array")];
    if (name === "length") return [name, value === undefined || value === null ? null : value >>> 0];
    const bytes = base64(value);
    if (name === "keyData" && format === "jwk") {
      if (bytes !== undefined || Object(value) !== value) refuse("the format 'jwk' takes an object");
      return ["data", JSON.stringify(value)];
    }
    return [name === "keyData" ? "data" : name, bytes ?? refuse("expected bytes; convert a string with new TextEncoder().encode()")];
  }

  /** @type {(method: string, parameters: string) => (...args: unknown[]) => Promise<unknown>} */
  const methodOf = (method, parameters) => async (...args) => {
    const names = parameters.split(" ");
    if (args.length < names.length && method !== "deriveBits") refuse(`crypto.subtle.${method}() takes ${names.length} arguments`);
    const operation = Object.fromEntries(names.map((name, at) => argument(name, args[at], `${names[0] === "format" && args[0]}`)));
    const result = await actions.request({ op: "crypto", method, ...operation }).catch(({ name, message }) => {
      throw name === "TypeError" ? new TypeError(message) : new DOMException(message, name);
    });
    if (typeof result === "string") return bytesOf(result).buffer;
    if (result.warning) console.warn(result.warning);
    if (result.key) return new CryptoKey(TOKEN, result);
    return result.publicKey ? { privateKey: new CryptoKey(TOKEN, result.privateKey), publicKey: new CryptoKey(TOKEN, result.publicKey) } : result;
  };

  class SubtleCrypto {
    constructor() {
      refuse("Illegal constructor; use crypto.subtle");
    }
  }
  for (const [method, parameters] of Object.entries(METHODS)) {
    hide(SubtleCrypto.prototype, method, methodOf(method, parameters));
  }
  for (const type of [CryptoKey, SubtleCrypto]) {
    hide(type.prototype, Symbol.toStringTag, type.name);
    hide(globalThis, type.name, type);
  }
  hide(crypto, "subtle", Object.create(SubtleCrypto.prototype));
};
