// TextEncoderStream, TextDecoderStream and DecompressionStream.

(/** @type {import("./tools").Tools} */ { actions }) => {
  const { bytesOf, choice, expose } = actions.interfaces;

  /**
   * Turns each chunk, and then the end, into a chunk of the output. An empty one is left out.
   * @typedef {{ convert(chunk: unknown): string | Uint8Array, end(): string | Uint8Array }} Conversion
   */

  /** @type {(output: string | Uint8Array, controller: { enqueue(chunk: unknown): void }) => boolean} */
  function emit(output, controller) {
    if (output.length === 0) return false;
    controller.enqueue(output);
    return true;
  }

  /** @type {(conversion: Conversion) => ReadableWritablePair} */
  const pushing = ({ convert, end }) =>
    new TransformStream({
      transform: (chunk, controller) => void emit(convert(chunk), controller),
      flush: (controller) => void emit(end(), controller),
    });

  /**
   * Acts like `pushing` with `source` piped to it, and also reads one chunk ahead. A chunk passes
   * one queue instead of three.
   * @type {(conversion: Conversion, source: ReadableStream) => ReadableWritablePair}
   */
  function pulling({ convert, end }, source) {
    const [reader, writable] = [source.getReader(), new WritableStream()];
    writable.getWriter();
    /** @param {unknown} reason */
    const cancel = (reason) => reader.cancel(reason).catch(() => {}).finally(() => reader.releaseLock());
    /** @param {ReadableStreamDefaultController} controller */
    async function pull(controller) {
      try {
        for (let next = await reader.read(); !next.done; next = await reader.read()) {
          if (emit(convert(next.value), controller)) return;
        }
        emit(end(), controller);
        controller.close();
        reader.releaseLock();
      } catch (error) {
        void cancel(error);
        throw error;
      }
    }
    return { readable: new ReadableStream({ pull, cancel }), writable };
  }

  class Codec {
    /** @type {Conversion | ReadableWritablePair} A conversion gets its streams at its first use. */
    #state;
    /** @param {Conversion | ReadableWritablePair} state */
    constructor(state) {
      this.#state = state;
    }
    /** @param {ReadableStream} [source] */
    #streams(source) {
      const state = this.#state;
      if (!("convert" in state)) return state;
      const streams = source ? pulling(state, source) : pushing(state);
      this.#state = streams;
      return streams;
    }
    get readable() {
      return this.#streams().readable;
    }
    get writable() {
      return this.#streams().writable;
    }
    static {
      actions.pullThrough = (source, pair) => {
        if (typeof pair !== "object" || pair === null || !(#state in pair) || !("convert" in pair.#state)) return undefined;
        // A subclass may have other streams.
        /** @type {unknown[]} */
        const builtIn = [TextEncoderStream, TextDecoderStream];
        return builtIn.includes(pair.constructor) ? pair.#streams(source).readable : undefined;
      };
    }
  }

  class TextEncoderStream extends Codec {
    constructor() {
      const encoder = new TextEncoder();
      /** The first half of a surrogate pair that ended the last chunk. */
      let held = "";
      super({
        convert(chunk) {
          const text = `${held}${chunk}`;
          held = (text.charCodeAt(text.length - 1) & 0xfc00) === 0xd800 ? text.slice(-1) : "";
          return encoder.encode(held ? text.slice(0, -1) : text);
        },
        end: () => encoder.encode(held),
      });
    }
    get encoding() {
      return "utf-8";
    }
  }

  /** @param {unknown} chunk */
  function binary(chunk) {
    const bytes = bytesOf(chunk);
    if (!bytes) throw new TypeError("a chunk must be an ArrayBuffer, a typed array or a DataView");
    return bytes;
  }

  class TextDecoderStream extends Codec {
    #decoder;
    /** @param {TextDecoderOptions} [options] */
    constructor(label = "utf-8", options = undefined) {
      const decoder = new TextDecoder(label, options);
      super({ convert: (chunk) => decoder.decode(binary(chunk), { stream: true }), end: () => decoder.decode() });
      this.#decoder = decoder;
    }
    get encoding() {
      return this.#decoder.encoding;
    }
    get fatal() {
      return this.#decoder.fatal;
    }
    get ignoreBOM() {
      return this.#decoder.ignoreBOM;
    }
  }

  /** The node decompresses, so the data takes a pipe there and a source back. */
  class DecompressionStream extends Codec {
    /** @param {unknown} format */
    constructor(format) {
      const { pipes } = actions;
      const what = { op: "decompress", format: choice(format, ["gzip", "deflate", "deflate-raw"], "the format") };
      const pipe = pipes.open();
      const output = actions.request({ ...what, body: { pipe: pipe.number } }).then(({ stream }) => stream);
      const failure = new AbortController();
      const writable = new WritableStream({
        async write(chunk) {
          try {
            if (await pipe.write(binary(chunk))) return;
          } catch (error) {
            failure.abort(error);
            throw error;
          }
          throw new TypeError("the compressed data is invalid, or its reader has cancelled");
        },
        close: () => pipe.end(),
        abort: (reason) => failure.abort(reason),
      });
      super({ readable: pipes.fromNode(output, failure.signal), writable });
    }
  }

  expose(TextEncoderStream, TextDecoderStream, DecompressionStream);
};
