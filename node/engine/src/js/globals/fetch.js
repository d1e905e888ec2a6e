// fetch, Headers, Request and Response. Bodies are held whole; the node does the networking.

(/** @type {import("./tools").Tools} */ { hide, actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */
  /** @typedef {import("./tools").WireBody} WireBody */

  /** @param {unknown} name */
  function headerName(name) {
    if (!/^[\w!#$%&'*+.^`|~-]+$/.test(`${name}`)) throw new TypeError(`'${name}' is not a valid header name`);
    return `${name}`.toLowerCase();
  }

  /** @type {(name: unknown, value: unknown) => [string, string]} */
  function header(name, value) {
    const text = `${value}`.replace(/^[\t\n\r ]+|[\t\n\r ]+$/g, "");
    if (/[^\t -~\x80-\xff]/.test(text)) {
      throw new TypeError(`header ${name} has a control character or one beyond Latin-1; encode the value`);
    }
    return [headerName(name), text];
  }

  class Headers {
    /** @type {[string, string][]} */
    #list = [];
    /** @param {Unchecked} [init] */
    constructor(init = []) {
      if (typeof init !== "object" || init === null) throw new TypeError("headers must be an object or a list of pairs");
      for (const [name, value] of Symbol.iterator in init ? init : Object.entries(init)) this.append(name, value);
    }
    /** @param {string} name */
    #values(name) {
      const key = headerName(name);
      return this.#list.filter(([other]) => other === key).map(([, value]) => value);
    }
    /** @type {(name: string, value: string) => void} */
    append(name, value) {
      this.#list.push(header(name, value));
    }
    /** @type {(name: string, value: string) => void} */
    set(name, value) {
      const entry = header(name, value);
      this.delete(name);
      this.#list.push(entry);
    }
    /** @param {string} name */
    delete(name) {
      const key = headerName(name);
      this.#list = this.#list.filter(([other]) => other !== key);
    }
    /** @param {string} name */
    has(name) {
      return this.#values(name).length > 0;
    }
    /** @param {string} name */
    get(name) {
      return this.has(name) ? this.#values(name).join(name.toLowerCase() === "cookie" ? "; " : ", ") : null;
    }
    getSetCookie() {
      return this.#values("set-cookie");
    }
    /** @returns {Generator<[string, string]>} */
    *entries() {
      for (const name of [...new Set(this.#list.map(([name]) => name))].sort()) {
        for (const value of name === "set-cookie" ? this.getSetCookie() : [`${this.get(name)}`]) yield [name, value];
      }
    }
    *keys() {
      for (const [name] of this) yield name;
    }
    *values() {
      for (const [, value] of this) yield value;
    }
    /** @type {(callback: (value: string, name: string, headers: Headers) => void, self?: unknown) => void} */
    forEach(callback, self) {
      for (const [name, value] of this) callback.call(self, value, name, this);
    }
    [Symbol.iterator]() {
      return this.entries();
    }
  }

  /** @type {(body: WireBody) => Uint8Array} */
  function bytesOf(body) {
    if (body === null) return new Uint8Array();
    return "text" in body ? new TextEncoder().encode(body.text) : /** @type {Unchecked} */ (Uint8Array).fromBase64(body.base64);
  }

  /** @type {(content: Content) => WireBody} */
  let peek;

  /** The `body` of a message. It can be passed to another message, or read as a single chunk. */
  class Content {
    #wire;
    used = false;
    static {
      peek = (content) => {
        if (content.used) throw new TypeError("the body has already been read; clone() the message first");
        return content.#wire;
      };
    }
    /** @param {WireBody} wire */
    constructor(wire) {
      this.#wire = wire;
    }
    async *[Symbol.asyncIterator]() {
      yield bytesOf(consume(this));
    }
    getReader() {
      const chunks = this[Symbol.asyncIterator]();
      return { read: () => chunks.next(), cancel: () => this.cancel(), releaseLock() {} };
    }
    async cancel() {
      this.used = true;
    }
  }

  /** @param {Content | null} content */
  function consume(content) {
    if (content === null) return null;
    const wire = peek(content);
    content.used = true;
    return wire;
  }

  /** @type {(wire: WireBody) => Content | null} */
  const contentOf = (wire) => wire && new Content(wire);

  /**
   * Converts a body, and sets its default content type.
   * @param {unknown} body
   * @param {Headers} headers
   * @returns {WireBody}
   */
  function extract(body, headers) {
    if (body === undefined || body === null) return null;
    if (body instanceof Content) return consume(body);
    if (body instanceof ArrayBuffer || ArrayBuffer.isView(body)) {
      const bytes = body instanceof ArrayBuffer ? new Uint8Array(body) : new Uint8Array(body.buffer, body.byteOffset, body.byteLength);
      return { base64: /** @type {Unchecked} */ (bytes).toBase64() };
    }
    const isForm = body instanceof URLSearchParams;
    if (typeof body === "object" && !isForm) {
      throw new TypeError("a body must be a string, bytes or URLSearchParams; use JSON.stringify() or Response.json()");
    }
    const type = isForm ? "application/x-www-form-urlencoded" : "text/plain";
    if (!headers.has("content-type")) headers.set("content-type", `${type};charset=UTF-8`);
    return { text: `${body}`.toWellFormed() };
  }

  class Message {
    constructor(/** @type {Headers} */ headers, /** @type {unknown} */ body) {
      this.headers = headers;
      this.body = contentOf(extract(body, headers));
    }
    get bodyUsed() {
      return this.body?.used ?? false;
    }
    async bytes() {
      return bytesOf(consume(this.body));
    }
    async arrayBuffer() {
      return (await this.bytes()).buffer;
    }
    async text() {
      const wire = consume(this.body);
      return wire && "text" in wire ? wire.text.replace(/^\ufeff/, "") : new TextDecoder().decode(bytesOf(wire));
    }
    async json() {
      return JSON.parse(await this.text());
    }
    async formData() {
      throw new TypeError("formData() is not available; read a form with new URLSearchParams(await request.text())");
    }
  }

  /** @type {(message: Message) => Content | null} */
  const copyBody = ({ body }) => body && new Content(peek(body));

  class Request extends Message {
    /**
     * @param {unknown} input
     * @param {Unchecked} [init]
     */
    constructor(input, init = {}) {
      const base = input instanceof Request ? input : undefined;
      super(new Headers(init?.headers ?? base?.headers), init?.body ?? base?.body);
      /** @type {string} */
      this.url = base?.url ?? new URL(`${input}`).href;
      /** @type {string} */
      this.method = `${init?.method ?? base?.method ?? "GET"}`.toUpperCase();
      /** @type {string} */
      this.redirect = init?.redirect ?? base?.redirect ?? "follow";
      /** @type {string} */
      this.integrity = `${init?.integrity ?? base?.integrity ?? ""}`;
      /** @type {AbortSignal} */
      this.signal = init?.signal ?? base?.signal ?? new AbortController().signal;
      if (this.body && (this.method === "GET" || this.method === "HEAD")) {
        throw new TypeError(`a ${this.method} request cannot have a body; set the method`);
      }
      if (!["follow", "manual", "error"].includes(this.redirect)) {
        throw new TypeError('redirect must be "follow", "manual" or "error"');
      }
    }
    clone() {
      return new Request(this, { body: copyBody(this) });
    }
  }

  class Response extends Message {
    url = "";
    redirected = false;
    type = "default";
    /**
     * @param {unknown} [body]
     * @param {Unchecked} [init]
     */
    constructor(body, init = {}) {
      super(new Headers(init?.headers), body);
      this.status = Number(init?.status ?? 200);
      this.statusText = `${init?.statusText ?? ""}`;
      if (!(Number.isInteger(this.status) && this.status >= 200 && this.status <= 599)) {
        throw new RangeError("the status of a response must be an integer from 200 to 599");
      }
      if (this.body && [204, 205, 304].includes(this.status)) {
        throw new TypeError(`a response with status ${this.status} cannot have a body`);
      }
    }
    get ok() {
      return this.status < 300;
    }
    clone() {
      const { url, redirected } = this;
      return Object.assign(new Response(copyBody(this), this), { url, redirected });
    }
    /** @type {(value: unknown, init?: Unchecked) => Response} */
    static json(value, init = {}) {
      const [text, headers] = [JSON.stringify(value), new Headers(init?.headers)];
      if (text === undefined) throw new TypeError("Response.json() takes a value that JSON can represent");
      if (!headers.has("content-type")) headers.set("content-type", "application/json");
      return new Response(text, { status: init?.status, statusText: init?.statusText, headers });
    }
    /** @type {(url: unknown, status?: number) => Response} */
    static redirect(url, status = 302) {
      if (![301, 302, 303, 307, 308].includes(status)) throw new RangeError(`${status} is not the status of a redirect`);
      return new Response(null, { status, headers: { location: `${url}` } });
    }
  }

  /** @type {(input: unknown, init?: unknown) => Promise<Response>} */
  async function fetch(input, init) {
    const { method, url, redirect, integrity, headers, body, signal } = new Request(input, init);
    const what = { op: "fetch", method, url, redirect, integrity, headers: [...headers], body: consume(body) };
    const received = await actions.request(what, signal).catch((error) => {
      throw signal.aborted ? signal.reason : Object.assign(new TypeError(error.message), { code: error.code });
    });
    const response = new Response(null, { headers: received.headers });
    const { status, statusText, redirected } = received;
    return Object.assign(response, { status, statusText, redirected, url: received.url, body: contentOf(received.body) });
  }

  actions.requestFrom = ({ method, url, headers, body }) => {
    const request = Object.assign(new Request(url, { method, headers }), { body: contentOf(body) });
    return /** @type {Unchecked} */ (request);
  };
  actions.responseToWire = (response) => {
    if (!(response instanceof Response)) throw new TypeError("an endpoint must return a Response");
    return { status: response.status, headers: [...response.headers], body: consume(response.body) };
  };

  for (const type of [Headers, Request, Response]) hide(type.prototype, Symbol.toStringTag, type.name);
  for (const made of [fetch, Headers, Request, Response]) hide(globalThis, made.name, made);
};
