// Installs the classes of web-streams-polyfill, and connects them to the bodies that the node reads
// and writes.

(/** @type {import("./tools").Tools} */ { cost, hide, actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  /** The most bytes in one write to the node, and in one chunk of a body that is in the heap. */
  const CHUNK_BYTES = 64 << 10;
  /** Counted for each chunk, so that a producer of tiny ones also waits now and then. */
  const CHUNK_OVERHEAD = 256;
  /** The operations charged for a byte that passes to the node, and for one that comes from it. */
  const WRITE_COST = 7 / 6;
  const READ_COST = 2;

  const readable = /** @type {ReadableStream} */ (actions.streams.ReadableStream.prototype);
  const { pipeThrough } = readable;
  readable.pipeThrough = {
    /** @type {(this: ReadableStream, pair: ReadableWritablePair, options?: StreamPipeOptions) => ReadableStream} */
    pipeThrough(pair, options = undefined) {
      return (options === undefined && actions.pullThrough(this, pair)) || pipeThrough.call(this, pair, options);
    },
  }.pipeThrough;

  for (const [name, type] of Object.entries(actions.streams)) {
    actions.interfaces.overridable(type);
    hide(globalThis, name, type);
  }

  /** @type {(method: string, fields: object, signal?: AbortSignal) => Promise<Unchecked>} */
  const call = (method, fields, signal) => actions.request({ op: "stream", method, ...fields }, signal);
  const readerGone = () => new DOMException("the receiver has closed the body", "AbortError");
  let lastPipe = 0;

  /** @param {ReadableByteStreamController} controller */
  function close(controller) {
    controller.close();
    controller.byobRequest?.respond(0);
  }

  /** The chunks that an action writes about one event reach the node together. */
  class Pipe {
    number = ++lastPipe;
    /** @type {Uint8Array[]} */
    #chunks = [];
    /** The bytes written since the node last had room. */
    #bytes = 0;

    /** @param {object} [fields] */
    #flush(fields) {
      if (this.#chunks.length === 0 && !fields) return;
      const { buffer, length } = actions.interfaces.concat(this.#chunks.splice(0));
      cost(length * WRITE_COST);
      actions.notify({ op: "write", pipe: this.number, attachment: length > 0 ? actions.attach(buffer) : null, ...fields });
    }
    /** @type {import("./tools").Pipe["write"]} */
    async write(bytes, signal) {
      // The producer may reuse its buffer.
      const copy = new Uint8Array(bytes);
      for (let at = 0; at === 0 || at < copy.length; at += CHUNK_BYTES) {
        const chunk = copy.length > CHUNK_BYTES ? copy.subarray(at, at + CHUNK_BYTES) : copy;
        if (this.#chunks.push(chunk) === 1) actions.defer(() => this.#flush());
        this.#bytes += chunk.length + CHUNK_OVERHEAD;
        if (this.#bytes < CHUNK_BYTES) continue;
        this.#flush();
        this.#bytes = 0;
        if (!(await call("room", { pipe: this.number }, signal))) return false;
      }
      return true;
    }
    /** @param {string} [error] */
    end(error) {
      this.#flush({ end: true, error });
    }
  }

  actions.pipes = {
    open: () => new Pipe(),

    fromBytes(load) {
      /** @type {Uint8Array | undefined} */
      let bytes;
      let at = 0;
      return new ReadableStream({
        type: "bytes",
        pull(controller) {
          bytes ??= load();
          if (at < bytes.length) controller.enqueue(bytes.slice(at, at + CHUNK_BYTES));
          at += CHUNK_BYTES;
          if (at >= bytes.length) close(controller);
        },
      });
    },

    fromNode(number, signal) {
      const cancelled = new AbortController();
      return new ReadableStream({
        type: "bytes",
        start(controller) {
          const abort = () => controller.error(signal?.reason);
          if (signal?.aborted) abort();
          signal?.addEventListener("abort", abort);
        },
        async pull(controller) {
          const { attachment, done } = await call("read", { stream: await number }, cancelled.signal).catch((error) => {
            throw new TypeError(error.message);
          });
          if (attachment) {
            cost(attachment.byteLength * READ_COST);
            controller.enqueue(new Uint8Array(attachment));
          }
          if (done) close(controller);
        },
        async cancel() {
          cancelled.abort();
          await call("discard", { stream: await number });
        },
      });
    },

    async pump(stream, send) {
      const [reader, pipe, stopped] = [stream.getReader(), new Pipe(), new AbortController()];
      /** @type {Promise<void> | undefined} */
      let cancelling;
      /** @param {unknown} reason */
      function stop(reason) {
        if (stopped.signal.aborted) return;
        stopped.abort();
        cancelling = reader.cancel(reason).catch(() => {});
      }
      send({ pipe: pipe.number }).catch(stop);
      call("closed", { pipe: pipe.number }, stopped.signal).then(() => stop(readerGone()), () => {});
      try {
        for (let next = await reader.read(); !next.done; next = await reader.read()) {
          if (!(next.value instanceof Uint8Array)) {
            throw new TypeError("the chunks of a body must be Uint8Arrays; pipe text through a TextEncoderStream");
          }
          if (!(await pipe.write(next.value, stopped.signal))) stop(readerGone());
        }
      } catch (error) {
        if (!cancelling) {
          stop(error);
          pipe.end("the stream of the body failed");
          throw error;
        }
      }
      // A cancelled stream also reads as done, and must not pass for a complete one.
      stopped.abort();
      pipe.end(cancelling && "the body was cancelled");
      await cancelling;
    },
  };
};
