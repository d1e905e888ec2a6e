// The bodies of requests and responses. One that no code has read as a stream stays in the form in
// which the node exchanges it, so that relaying it takes no JavaScript.

(/** @type {import("./tools").Tools} */ { actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */
  /** @typedef {import("./tools").Origin} Origin */
  /** @typedef {import("./tools").WireBody} WireBody */

  const { bytesOf: viewOf, concat } = actions.interfaces;
  /** @type {WeakMap<ReadableStream, Origin>} */
  const origins = new WeakMap();

  /** @type {(value: unknown, type: string) => boolean} */
  const isA = (value, type) => actions.pipes !== undefined && value instanceof Reflect.get(globalThis, type);
  /** @param {unknown} value @returns {value is ReadableStream} */
  const isStream = (value) => isA(value, "ReadableStream");
  /** The standard keeps this flag from applications, and so does the package. */
  const isDisturbed = (/** @type {Unchecked} */ stream) => stream._disturbed === true;

  /** @type {(wire: WireBody) => Uint8Array<ArrayBuffer>} */
  function bytesOf(wire) {
    if (wire === null) return new Uint8Array();
    return "text" in wire ? new TextEncoder().encode(wire.text) : /** @type {Unchecked} */ (Uint8Array).fromBase64(/** @type {Unchecked} */ (wire).base64);
  }

  /** @param {Origin} origin */
  function streamOf(origin) {
    const { wire, signal } = origin;
    if (actions.pipes === undefined) throw new TypeError("the stream of a body is only available in an action or an endpoint");
    const stream = wire && "stream" in wire ? actions.pipes.fromNode(wire.stream, signal) : actions.pipes.fromBytes(() => bytesOf(wire));
    origins.set(stream, origin);
    return stream;
  }

  /** @param {Unchecked} stream */
  function markRead(stream) {
    stream.getReader();
    stream._disturbed = true;
  }

  class Content {
    /** @type {Origin | ReadableStream} */
    #value;
    #isTaken = false;
    /** @param {Origin | ReadableStream} value */
    constructor(value) {
      this.#value = value;
    }
    get stream() {
      if (!isStream(this.#value)) {
        this.#value = streamOf(this.#value);
        if (this.#isTaken) markRead(this.#value);
      }
      return this.#value;
    }
    get isUsed() {
      return this.#isTaken || (isStream(this.#value) && isDisturbed(this.#value));
    }
    check() {
      if (this.isUsed) throw new TypeError("the body has already been read; clone() the message first");
      if (isStream(this.#value) && this.#value.locked) throw new TypeError("the body is locked to a reader");
    }
    take() {
      this.check();
      this.#isTaken = true;
      const value = this.#value;
      const origin = isStream(value) ? origins.get(value) : undefined;
      if (origin) markRead(value);
      return origin ?? value;
    }
    copy() {
      this.check();
      const value = this.#value;
      if (!isStream(value) && !(value.wire && "stream" in value.wire)) return new Content(value);
      const [kept, other] = this.stream.tee();
      this.#value = kept;
      return new Content(other);
    }
  }

  /** @type {(bytes: Uint8Array) => Content} */
  const binary = (bytes) => new Content({ wire: { base64: /** @type {Unchecked} */ (bytes).toBase64() } });

  /** @type {import("./tools").Bodies["extract"]} */
  function extract(body) {
    if (body === undefined || body === null) return { content: null };
    if (isStream(body)) {
      const content = new Content(body);
      content.check();
      return { content };
    }
    const view = viewOf(body);
    if (view) return { content: binary(view) };
    if (isA(body, "Blob")) return { content: binary(actions.blobBytes(body)), type: body.type };
    if (isA(body, "FormData")) {
      const { bytes, type } = actions.forms.encode(body);
      return { content: binary(bytes), type };
    }
    const text = `${body}`;
    if (typeof body === "object" && (text === Object.prototype.toString.call(body) || Array.isArray(body))) {
      throw new TypeError("a body must be a string, bytes, a Blob, a stream or a form; use JSON.stringify() or Response.json()");
    }
    const type = body instanceof URLSearchParams ? "application/x-www-form-urlencoded" : "text/plain";
    return { content: new Content({ wire: { text: text.toWellFormed() } }), type: `${type};charset=UTF-8` };
  }

  /** @param {ReadableStream} stream */
  async function drain(stream) {
    const [reader, chunks] = [stream.getReader(), /** @type {Uint8Array[]} */ ([])];
    for (let next = await reader.read(); !next.done; next = await reader.read()) {
      if (!(next.value instanceof Uint8Array)) throw new TypeError("the chunks of a body must be Uint8Arrays");
      chunks.push(next.value.slice());
    }
    return concat(chunks);
  }

  /** @type {import("./tools").Bodies["read"]} */
  async function read(content) {
    const taken = content?.take() ?? { wire: null };
    if (isStream(taken)) return drain(taken);
    const { signal, isUnlimited } = taken;
    let { wire } = taken;
    if (wire && "stream" in wire) {
      if (isUnlimited) return drain(streamOf(taken));
      wire = await actions.request({ op: "stream", method: "collect", stream: wire.stream }, signal).catch((error) => {
        throw signal?.aborted ? signal.reason : new TypeError(error.message);
      });
    }
    return wire && "text" in wire ? wire.text : bytesOf(wire);
  }

  /** @type {import("./tools").Bodies["send"]} */
  function send(content, request) {
    const taken = content?.take() ?? { wire: null };
    if (!isStream(taken)) return { result: request(taken.wire) };
    /** @type {Unchecked} */
    let result;
    const sent = actions.pipes.pump(taken, (wire) => {
      result = request(wire);
      return result;
    });
    return { result: Promise.race([result, sent.then(() => result)]), sent };
  }

  actions.bodies = { extract, read, send, of: (value) => new Content(value) };
};
