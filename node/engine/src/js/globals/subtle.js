// The digest, HMAC and signature parts of crypto.subtle. The node does the computing.

(/** @type {import("./tools").Tools} */ { hide, actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  const HASHES = ["SHA-1", "SHA-256", "SHA-384", "SHA-512"];
  const ALGORITHMS = ["HMAC", "RSASSA-PKCS1-v1_5", "RSA-PSS", "ECDSA", "Ed25519"];

  /** @type {(algorithm: Unchecked, known: string[]) => string} */
  function nameOf(algorithm, known) {
    const given = `${algorithm?.name ?? algorithm}`;
    const name = known.find((one) => one.toUpperCase() === given.toUpperCase());
    if (name !== undefined) return name;
    throw new DOMException(`'${given}' is not supported here; use one of ${known.join(", ")}`, "NotSupportedError");
  }

  /** @type {(data: unknown) => string} */
  function base64(data) {
    if (data instanceof ArrayBuffer) return base64(new Uint8Array(data));
    if (!ArrayBuffer.isView(data)) throw new TypeError("expected bytes; convert a string with new TextEncoder().encode()");
    return /** @type {Unchecked} */ (new Uint8Array(data.buffer, data.byteOffset, data.byteLength)).toBase64();
  }

  /** @type {(text: string) => ArrayBuffer} */
  const buffer = (text) => /** @type {Unchecked} */ (Uint8Array).fromBase64(text).buffer;

  /** @type {(operation: object) => Promise<Unchecked>} */
  const compute = (operation) =>
    actions.request({ op: "crypto", ...operation }).catch((error) => {
      throw new DOMException(error.message, error.name);
    });

  /** @type {(key: unknown) => { format: string, data: Unchecked }} */
  let materialOf;

  class CryptoKey {
    #material;
    static {
      materialOf = (key) => {
        if (!(key instanceof CryptoKey)) throw new TypeError("expected a CryptoKey from crypto.subtle.importKey()");
        return key.#material;
      };
    }
    /**
     * @param {{ format: string, data: unknown }} material
     * @param {{ type: string, algorithm: Unchecked, extractable: boolean, usages: string[] }} properties
     */
    constructor(material, { type, algorithm, extractable, usages }) {
      this.#material = material;
      this.type = type;
      this.algorithm = algorithm;
      this.extractable = extractable;
      this.usages = usages;
      Object.freeze(this);
    }
  }

  /** @type {(usage: string, algorithm: Unchecked, key: CryptoKey, data: unknown) => object} */
  function signing(usage, algorithm, key, data) {
    const material = materialOf(key);
    const { name, namedCurve, hash } = key.algorithm;
    if (nameOf(algorithm, ALGORITHMS) !== name || !key.usages.includes(usage)) {
      throw new DOMException(`the key is for ${name}, with the usages ${key.usages.join(", ")}`, "InvalidAccessError");
    }
    const digest = name === "ECDSA" ? nameOf(algorithm.hash, HASHES) : hash?.name;
    const { saltLength } = algorithm;
    return { method: usage, name, namedCurve, hash: digest, saltLength, key: material, data: base64(data) };
  }

  const subtle = {
    /** @type {(algorithm: unknown, data: unknown) => Promise<ArrayBuffer>} */
    async digest(algorithm, data) {
      return buffer(await compute({ method: "digest", hash: nameOf(algorithm, HASHES), data: base64(data) }));
    },
    /** @type {(format: string, data: unknown, options: Unchecked, extractable: boolean, usages: string[]) => Promise<CryptoKey>} */
    async importKey(format, data, options, extractable, usages) {
      const name = nameOf(options, ALGORITHMS);
      const hash = name === "HMAC" || name.startsWith("RSA") ? nameOf(options.hash, HASHES) : undefined;
      const namedCurve = name === "ECDSA" ? nameOf(options.namedCurve, ["P-256", "P-384"]) : undefined;
      const key = { format, data: format === "jwk" ? JSON.parse(JSON.stringify(data)) : base64(data) };
      const { type, bits } = await compute({ method: "import", name, hash, namedCurve, key });
      const size = name === "HMAC" ? { length: bits } : hash && { modulusLength: bits };
      const algorithm = Object.freeze({ name, ...(hash && { hash: { name: hash } }), ...(namedCurve && { namedCurve }), ...size });
      return new CryptoKey(key, { type, algorithm, extractable: !!extractable, usages: [...usages] });
    },
    /** @type {(options: Unchecked, extractable: boolean, usages: string[]) => Promise<CryptoKey>} */
    async generateKey(options, extractable, usages) {
      nameOf(options, ["HMAC"]);
      const bits = options.length ?? (HASHES.indexOf(nameOf(options.hash, HASHES)) < 2 ? 512 : 1024);
      return subtle.importKey("raw", crypto.getRandomValues(new Uint8Array(bits / 8)), options, extractable, usages);
    },
    /** @type {(format: string, key: CryptoKey) => Promise<unknown>} */
    async exportKey(format, key) {
      const material = materialOf(key);
      if (!key.extractable) throw new DOMException("the key is not extractable", "InvalidAccessError");
      if (format !== material.format) {
        throw new DOMException(`this key can be exported only as ${material.format}`, "NotSupportedError");
      }
      return format === "jwk" ? structuredClone(material.data) : buffer(material.data);
    },
    /** @type {(algorithm: unknown, key: CryptoKey, data: unknown) => Promise<ArrayBuffer>} */
    async sign(algorithm, key, data) {
      return buffer(await compute(signing("sign", algorithm, key, data)));
    },
    /** @type {(algorithm: unknown, key: CryptoKey, signature: unknown, data: unknown) => Promise<boolean>} */
    async verify(algorithm, key, signature, data) {
      return compute({ ...signing("verify", algorithm, key, data), signature: base64(signature) });
    },
  };

  hide(CryptoKey.prototype, Symbol.toStringTag, "CryptoKey");
  hide(globalThis, "CryptoKey", CryptoKey);
  hide(crypto, "subtle", subtle);
};
