// Blob and File. Their bytes are in the heap.

(/** @type {import("./tools").Tools} */ { actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  const { bytesOf, choice, concat, expose, need, options: optionsOf } = actions.interfaces;

  /** @param {unknown} type */
  function mediaType(type = "") {
    const text = `${type}`;
    return /[^ -~]/.test(text) ? "" : text.toLowerCase();
  }

  /** @param {Unchecked} parts */
  function partsOf(parts) {
    if (Object(parts) !== parts || typeof parts[Symbol.iterator] !== "function") throw new TypeError("the parts of a Blob must be an array");
    return Array.from(parts, (part) => (part instanceof Blob ? actions.blobBytes(part) : (bytesOf(part) ?? `${part}`)));
  }

  /** Rounds half to even, as Web IDL's `[Clamp]` does. */
  function position(/** @type {unknown} */ value) {
    const number = Number(value) || 0;
    return Math.abs(number % 1) === 0.5 ? 2 * Math.round(number / 2) : Math.round(number);
  }

  class Blob {
    #bytes;
    #type;
    static {
      actions.blobBytes = (blob) => /** @type {Blob} */ (blob).#bytes;
    }
    /**
     * @param {unknown} [parts]
     * @param {unknown} [options]
     */
    constructor(parts = [], options = undefined) {
      const all = partsOf(parts);
      const given = optionsOf(options, "a Blob");
      const { endings = "transparent" } = given;
      const isNative = choice(endings, ["transparent", "native"], "endings") === "native";
      this.#type = mediaType(given.type);
      /** @param {string} text */
      const encode = (text) => new TextEncoder().encode(isNative ? text.replace(/\r\n?/g, "\n") : text);
      this.#bytes = concat(all.map((part) => (typeof part === "string" ? encode(part) : part)));
    }
    get size() {
      return this.#bytes.length;
    }
    get type() {
      return this.#type;
    }
    /** @type {(start?: unknown, end?: unknown, type?: unknown) => Blob} */
    slice(start = 0, end = this.size, type = "") {
      const blob = new Blob([], { type });
      blob.#bytes = this.#bytes.subarray(position(start), position(end));
      return blob;
    }
    stream() {
      return actions.pipes.fromBytes(() => this.#bytes);
    }
    async text() {
      return new TextDecoder().decode(this.#bytes);
    }
    async bytes() {
      return this.#bytes.slice();
    }
    async arrayBuffer() {
      return this.#bytes.slice().buffer;
    }
  }

  class File extends Blob {
    #name;
    #lastModified;
    /** @param {Unchecked[]} args */
    constructor(...args) {
      need(args, 2, "File");
      const [parts = null, name, options] = args;
      super(parts, options);
      this.#name = `${name}`.toWellFormed();
      const given = options?.lastModified;
      this.#lastModified = given === undefined ? Date.now() : Math.trunc(Number(given)) || 0;
    }
    get name() {
      return this.#name;
    }
    get lastModified() {
      return this.#lastModified;
    }
  }

  expose(Blob, File);
};
