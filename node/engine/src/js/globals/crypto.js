// crypto.getRandomValues and crypto.randomUUID.

(/** @type {import("./tools").Tools} */ { cost, hide, note, native }) => {
  const Bytes = Uint8Array;
  const MAX_BYTES = 65_536;

  /** @param {number} length */
  function random(length) {
    note("random numbers");
    if (!(length >= 0 && length <= MAX_BYTES)) {
      throw new DOMException(`getRandomValues fills at most ${MAX_BYTES} bytes per call`, "QuotaExceededError");
    }
    cost(length);
    return new Bytes(native.random(length));
  }

  hide(globalThis, "crypto", {
    /** @param {Uint8Array} array */
    getRandomValues(array) {
      if (!ArrayBuffer.isView(array)) throw new TypeError("getRandomValues requires a typed array of integers");
      if (!/int/i.test(array[Symbol.toStringTag])) {
        throw new DOMException("getRandomValues requires a typed array of integers", "TypeMismatchError");
      }
      new Bytes(array.buffer, array.byteOffset).set(random(+array.byteLength));
      return array;
    },
    randomUUID() {
      const bytes = random(16);
      bytes[6] = (bytes[6] & 0x0f) | 0x40;
      bytes[8] = (bytes[8] & 0x3f) | 0x80;
      const hex = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
      return hex.replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
    },
  });
};
