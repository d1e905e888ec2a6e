// TextEncoder and TextDecoder, backed by encoding_rs.

(/** @type {import("./tools").Tools} */ { cost, hide, native }) => {
  const Bytes = Uint8Array;

  /** @param {string} text */
  function encode(text) {
    cost(text.length);
    return new Bytes(native.encode(text.toWellFormed()));
  }

  class TextEncoder {
    get encoding() {
      return "utf-8";
    }
    encode(text = "") {
      return encode(`${text}`);
    }
    /** @type {(text: string, target: Uint8Array) => { read: number, written: number }} */
    encodeInto(text, target) {
      const bytes = encode(`${text}`.substring(0, target.length + 1));
      let written = Math.min(bytes.length, target.length);
      while ((bytes[written] & 0xc0) === 0x80) written--;
      const fitting = bytes.slice(0, written);
      target.set(fitting);
      return { read: native.decode("utf-8", fitting.buffer, false)?.length ?? 0, written };
    }
  }

  /** @param {unknown} input */
  function bytesOf(input) {
    if (ArrayBuffer.isView(input)) return new Bytes(input.buffer, input.byteOffset, input.byteLength);
    if (input instanceof ArrayBuffer) return new Bytes(input);
    throw new TypeError("decode() takes an ArrayBuffer, a typed array or a DataView");
  }

  /**
   * The length of UTF-8 data without an incomplete character at its end.
   * @param {Uint8Array} bytes
   */
  function completeLength(bytes) {
    for (const [back, lead] of [[1, 0xc0], [2, 0xe0], [3, 0xf0]]) {
      const byte = bytes[bytes.length - back];
      if (byte >= lead) return bytes.length - back;
      if ((byte & 0xc0) !== 0x80) break;
    }
    return bytes.length;
  }

  class TextDecoder {
    #encoding;
    #fatal;
    #ignoreBOM;
    #pending = new Bytes();
    #started = false;

    constructor(label = "utf-8", { fatal = false, ignoreBOM = false } = {}) {
      const name = `${label}`.substring(0, 100).toWellFormed();
      const encoding = native.encoding(name);
      if (encoding === undefined) throw new RangeError(`the encoding '${name}' is not supported`);
      this.#encoding = encoding;
      this.#fatal = !!fatal;
      this.#ignoreBOM = !!ignoreBOM;
    }
    get encoding() {
      return this.#encoding;
    }
    get fatal() {
      return this.#fatal;
    }
    get ignoreBOM() {
      return this.#ignoreBOM;
    }
    decode(input = new Bytes(), { stream = false } = {}) {
      if (stream && this.#encoding !== "utf-8") {
        throw new RangeError("only UTF-8 can be decoded as a stream; decode the whole input at once");
      }
      const chunk = bytesOf(input);
      const bytes = new Bytes(this.#pending.length + chunk.length);
      bytes.set(this.#pending);
      bytes.set(chunk, this.#pending.length);
      const end = stream ? completeLength(bytes) : bytes.length;
      const stripBOM = !this.#started && !this.#ignoreBOM;
      this.#pending = bytes.slice(end);
      this.#started = stream && (this.#started || end > 0);
      const text = native.decode(this.#encoding, stream ? bytes.buffer.slice(0, end) : bytes.buffer, this.#fatal);
      if (text === undefined) throw new TypeError(`the data is not valid ${this.#encoding}`);
      return stripBOM && text[0] === "\ufeff" ? text.substring(1) : text;
    }
  }

  for (const type of [TextEncoder, TextDecoder]) {
    hide(type.prototype, Symbol.toStringTag, type.name);
    hide(globalThis, type.name, type);
  }
};
