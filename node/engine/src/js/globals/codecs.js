// TextEncoderStream, TextDecoderStream and DecompressionStream.

(/** @type {import("./tools").Tools} */ { actions }) => {
  const { bytesOf, choice, expose } = actions.interfaces;

  class Codec {
    #pair;
    /** @param {ReadableWritablePair} pair */
    constructor(pair) {
      this.#pair = pair;
    }
    get readable() {
      return this.#pair.readable;
    }
    get writable() {
      return this.#pair.writable;
    }
  }

  class TextEncoderStream extends Codec {
    constructor() {
      const encoder = new TextEncoder();
      /** The first half of a surrogate pair that ended the last chunk. */
      let held = "";
      /** @type {Transformer} */
      const transformer = {
        transform(chunk, controller) {
          const text = `${held}${chunk}`;
          held = (text.charCodeAt(text.length - 1) & 0xfc00) === 0xd800 ? text.slice(-1) : "";
          if (text.length > held.length) controller.enqueue(encoder.encode(text.slice(0, text.length - held.length)));
        },
        flush(controller) {
          if (held) controller.enqueue(encoder.encode(held));
        },
      };
      super(new TransformStream(transformer));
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
      /** @type {(text: string, controller: TransformStreamDefaultController) => void} */
      const emit = (text, controller) => void (text && controller.enqueue(text));
      super(
        new TransformStream({
          transform: (chunk, controller) => emit(decoder.decode(binary(chunk), { stream: true }), controller),
          flush: (controller) => emit(decoder.decode(), controller),
        }),
      );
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
