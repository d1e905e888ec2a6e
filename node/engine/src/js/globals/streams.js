// Installs the classes of web-streams-polyfill, and connects them to the bodies that the node reads
// and writes.

(/** @type {import("./tools").Tools} */ { hide, actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  /** The most bytes in one write to the node, and in one chunk of a body that is in the heap. */
  const CHUNK_BYTES = 64 << 10;

  for (const [name, type] of Object.entries(actions.streams)) hide(globalThis, name, type);

  /** @type {(method: string, fields: object, signal?: AbortSignal) => Promise<Unchecked>} */
  const call = (method, fields, signal) => actions.request({ op: "stream", method, ...fields }, signal);
  const readerGone = () => new DOMException("the receiver has closed the body", "AbortError");
  let lastPipe = 0;

  /** @param {ReadableByteStreamController} controller */
  function close(controller) {
    controller.close();
    controller.byobRequest?.respond(0);
  }

  /** @type {(pipe: number, bytes: Uint8Array, signal?: AbortSignal) => Promise<boolean>} */
  async function write(pipe, bytes, signal) {
    // The producer may reuse its buffer while a long chunk is being written.
    const whole = bytes.length > CHUNK_BYTES ? bytes.slice() : bytes;
    for (let at = 0; at < whole.length; at += CHUNK_BYTES) {
      const base64 = /** @type {Unchecked} */ (whole.subarray(at, at + CHUNK_BYTES)).toBase64();
      if (!(await call("write", { pipe, body: { base64 } }, signal))) return false;
    }
    return true;
  }

  actions.pipes = {
    open: () => ++lastPipe,
    write,
    end: (pipe, error) => call("end", { pipe, error }),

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
          const { chunk, done } = await call("read", { stream: await number }, cancelled.signal).catch((error) => {
            throw new TypeError(error.message);
          });
          if (chunk) controller.enqueue(actions.bodies.bytesOf(chunk));
          if (done) close(controller);
        },
        async cancel() {
          cancelled.abort();
          await call("discard", { stream: await number });
        },
      });
    },

    async pump(stream, send) {
      const [reader, pipe, stopped] = [stream.getReader(), ++lastPipe, new AbortController()];
      /** @type {Promise<void> | undefined} */
      let cancelling;
      /** @param {unknown} reason */
      function stop(reason) {
        if (stopped.signal.aborted) return;
        stopped.abort();
        cancelling = reader.cancel(reason).catch(() => {});
      }
      send({ pipe }).catch(stop);
      call("closed", { pipe }, stopped.signal).then(() => stop(readerGone()), () => {});
      try {
        for (let next = await reader.read(); !next.done; next = await reader.read()) {
          if (!(next.value instanceof Uint8Array)) {
            throw new TypeError("the chunks of a body must be Uint8Arrays; pipe text through a TextEncoderStream");
          }
          if (!(await write(pipe, next.value, stopped.signal))) stop(readerGone());
        }
      } catch (error) {
        if (!cancelling) {
          stop(error);
          // Not awaited, so that the caller learns of this error before the node reports its own.
          call("end", { pipe, error: "the stream of the body failed" });
          throw error;
        }
      }
      // A cancelled stream also reads as done, and must not pass for a complete one.
      stopped.abort();
      await Promise.all([call("end", { pipe, error: cancelling && "the body was cancelled" }), cancelling]);
    },
  };
};
