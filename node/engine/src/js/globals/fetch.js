// fetch, Request and Response. The node does the networking.

(/** @type {import("./tools").Tools} */ { hide, actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */
  /** @typedef {import("./tools").Content} Content */

  const { bodies } = actions;
  const { choice, expose, need, options: optionsOf, overridable } = actions.interfaces;
  const NO_BODY = [204, 205, 304];
  /** The options of a request with a fixed set of values. The first is the default. */
  const CHOICES = Object.entries({
    redirect: ["follow", "manual", "error"],
    mode: ["cors", "no-cors", "same-origin"],
    credentials: ["same-origin", "omit", "include"],
    cache: ["default", "no-store", "reload", "no-cache", "force-cache", "only-if-cached"],
    referrerPolicy: [
      "",
      "no-referrer",
      "no-referrer-when-downgrade",
      "same-origin",
      "origin",
      "strict-origin",
      "origin-when-cross-origin",
      "strict-origin-when-cross-origin",
      "unsafe-url",
    ],
    duplex: ["half"],
  });
  const REQUEST_DEFAULTS = {
    ...Object.fromEntries(CHOICES.map(([option, [first]]) => [option, first])),
    url: "",
    method: "GET",
    integrity: "",
    keepalive: false,
    referrer: "about:client",
    destination: "",
    isReloadNavigation: false,
    isHistoryNavigation: false,
  };
  const RESPONSE_DEFAULTS = { type: "default", url: "", redirected: false, status: 200, statusText: "" };
  /** Marks the arguments of a constructor as the finished state of its message. */
  const INTERNAL = Symbol();

  /** @type {(message: Unchecked) => { headers: Headers, content: Content | null, [field: string]: Unchecked }} */
  let stateOf;

  /** @param {Message} message */
  async function textOf(message) {
    const body = await bodies.read(stateOf(message).content);
    return typeof body === "string" ? body.replace(/^\ufeff/, "") : new TextDecoder().decode(body);
  }

  /** @param {Message} message */
  async function bytesOf(message) {
    const body = await bodies.read(stateOf(message).content);
    return typeof body === "string" ? new TextEncoder().encode(body) : body;
  }

  class Message {
    #state;
    static {
      stateOf = (message) => message.#state;
    }
    /** @param {Unchecked} state */
    constructor(state) {
      this.#state = state;
    }
    get headers() {
      return this.#state.headers;
    }
    get body() {
      return this.#state.content?.stream ?? null;
    }
    get bodyUsed() {
      return this.#state.content?.isUsed ?? false;
    }
    bytes() {
      return bytesOf(this);
    }
    async arrayBuffer() {
      return (await bytesOf(this)).buffer;
    }
    text() {
      return textOf(this);
    }
    async json() {
      return JSON.parse(await textOf(this));
    }
    async blob() {
      const bytes = await bytesOf(this);
      return new Blob([bytes], { type: this.headers.get("content-type")?.replace(/\s*;\s*/g, ";") ?? "" });
    }
    async formData() {
      return actions.forms.decode(await bytesOf(this), this.headers.get("content-type") ?? "");
    }
  }

  /**
   * Converts a body, and sets its default content type.
   * @type {(body: unknown, headers: Headers) => Content | null}
   */
  function contentOf(body, headers) {
    const { content, type } = bodies.extract(body);
    if (type && !headers.has("content-type")) headers.set("content-type", type);
    return content;
  }

  /** @param {Message} message */
  function copyOf(message) {
    const state = stateOf(message);
    return { ...state, content: state.content?.copy() ?? null, headers: new Headers(state.headers) };
  }

  /** @param {unknown} given */
  function methodOf(given) {
    const method = `${given}`.toUpperCase();
    if (!/^[\w!#$%&'*+.^`|~-]+$/.test(method) || ["CONNECT", "TRACE", "TRACK"].includes(method)) {
      throw new TypeError(`the method '${given}' is not supported`);
    }
    return method;
  }

  /** @param {unknown} input */
  function urlOf(input) {
    const url = new URL(`${input}`);
    if (url.username || url.password) throw new TypeError("a URL cannot have a user name or password; send an Authorization header");
    return url.href;
  }

  /** @type {(input: unknown, init: Unchecked) => object} */
  function requestState(input, init) {
    const base = input instanceof Request ? stateOf(input) : undefined;
    /** @type {Unchecked} */
    const state = base ? { ...base } : { ...REQUEST_DEFAULTS, url: urlOf(input), content: null };
    for (const [option, allowed] of CHOICES) if (init[option] !== undefined) state[option] = choice(init[option], allowed, option);
    const { method, integrity, keepalive, referrer, signal, headers = base?.headers, body } = init;
    if (method !== undefined && method !== null) state.method = methodOf(method);
    if (integrity !== undefined) state.integrity = `${integrity ?? ""}`;
    if (keepalive !== undefined) state.keepalive = !!keepalive;
    if (referrer !== undefined) state.referrer = `${referrer}`;
    if (signal !== undefined) {
      if (signal && typeof signal.addEventListener !== "function") throw new TypeError("signal must be an AbortSignal");
      state.getSignal = () => signal || undefined;
    }
    state.headers = new Headers(headers ?? undefined);
    const content = contentOf(body, state.headers);
    if ((content ?? state.content) && (state.method === "GET" || state.method === "HEAD")) {
      throw new TypeError(`a ${state.method} request cannot have a body; set the method`);
    }
    state.content = content ?? (state.content && bodies.of(state.content.take()));
    return state;
  }

  class Request extends Message {
    /** @type {AbortSignal | undefined} */
    #signal;
    /** @param {Unchecked[]} args */
    constructor(...args) {
      need(args, 1, "Request");
      super(args[0] === INTERNAL ? args[1] : requestState(args[0], optionsOf(args[1], "a request")));
    }
    get signal() {
      if (!this.#signal) {
        const given = stateOf(this).getSignal?.();
        this.#signal = !given || given instanceof AbortSignal ? AbortSignal.any(given ? [given] : []) : given;
      }
      return this.#signal;
    }
    clone() {
      return new Request(INTERNAL, copyOf(this));
    }
  }

  /** @type {(body: unknown, init: Unchecked) => object} */
  function responseState(body, init) {
    const [status, headers] = [Number(init.status ?? 200), new Headers(init.headers ?? undefined)];
    if (!(Number.isInteger(status) && status >= 200 && status <= 599)) {
      throw new RangeError("the status of a response must be an integer from 200 to 599");
    }
    const content = contentOf(body, headers);
    if (content && NO_BODY.includes(status)) throw new TypeError(`a response with status ${status} cannot have a body`);
    return { ...RESPONSE_DEFAULTS, status, statusText: `${init.statusText ?? ""}`, headers, content };
  }

  class Response extends Message {
    /**
     * @param {unknown} [body]
     * @param {unknown} [init]
     */
    constructor(body = null, init = undefined) {
      super(body === INTERNAL ? init : responseState(body, optionsOf(init, "a response")));
    }
    get ok() {
      const { status } = stateOf(this);
      return status >= 200 && status < 300;
    }
    clone() {
      return new Response(INTERNAL, copyOf(this));
    }
    /** @type {(value: unknown, init?: Unchecked) => Response} */
    static json(value, init = undefined) {
      const [text, headers] = [JSON.stringify(value), new Headers(init?.headers ?? undefined)];
      if (text === undefined) throw new TypeError("Response.json() takes a value that JSON can represent");
      if (!headers.has("content-type")) headers.set("content-type", "application/json");
      return new Response(text, { status: init?.status, statusText: init?.statusText, headers });
    }
    /** @type {(url: unknown, status?: number) => Response} */
    static redirect(url, status = 302) {
      if (![301, 302, 303, 307, 308].includes(status)) throw new RangeError(`${status} is not the status of a redirect`);
      return new Response(null, { status, headers: { location: `${url}` } });
    }
    static error() {
      return new Response(INTERNAL, { ...RESPONSE_DEFAULTS, type: "error", status: 0, headers: new Headers(), content: null });
    }
  }

  for (const [type, fields] of /** @type {const} */ ([[Request, REQUEST_DEFAULTS], [Response, RESPONSE_DEFAULTS]])) {
    for (const field of Object.keys(fields)) {
      Object.defineProperty(type.prototype, field, {
        get() {
          return stateOf(this)[field];
        },
        configurable: true,
      });
    }
  }

  /** @type {import("./tools").Actions["responseFrom"]} */
  function responseFrom({ headers, body, ...fields }, origin) {
    const content = body && bodies.of({ wire: body, ...origin });
    return /** @type {Unchecked} */ (new Response(INTERNAL, { ...RESPONSE_DEFAULTS, ...fields, headers: new Headers(headers), content }));
  }

  /** @type {(from: URL, policy: string, to: URL) => string} */
  function refererOf(from, policy, to) {
    const [isSame, isDowngrade] = [from.origin === to.origin, from.protocol === "https:" && to.protocol !== "https:"];
    const [full, origin] = [`${from.origin}${from.pathname}${from.search}`, `${from.origin}/`];
    if (policy === "no-referrer" || (isDowngrade && /^$|^strict|downgrade/.test(policy))) return "";
    if (policy === "same-origin") return isSame ? full : "";
    if (policy === "origin" || policy === "strict-origin") return origin;
    return isSame || /^unsafe|downgrade/.test(policy) ? full : origin;
  }

  /** @type {(input: unknown, init?: unknown) => Promise<unknown>} */
  async function fetch(input, init = undefined) {
    const { method, url, redirect, integrity, headers, content, getSignal, referrer, referrerPolicy } = stateOf(new Request(input, init));
    if (!/^https?:/.test(url)) throw new TypeError(`fetch supports http and https URLs, not ${url.split(":")[0]}`);
    const referer = /^https?:/i.test(referrer) && refererOf(new URL(referrer), referrerPolicy, new URL(url));
    if (referer && !headers.has("referer")) headers.set("referer", referer);
    const [what, signal] = [{ op: "fetch", method, url, redirect, integrity, headers: [...headers] }, getSignal?.()];
    /** @param {import("./tools").WireBody} body */
    const request = (body) =>
      actions.request({ ...what, body }, signal).catch((error) => {
        throw signal?.aborted ? signal.reason : Object.assign(new TypeError(error.message), { code: error.code });
      });
    const received = await bodies.send(content, request).result;
    const stream = received.body?.stream;
    if (stream !== undefined && signal) {
      const discard = () => void actions.request({ op: "stream", method: "discard", stream });
      if (signal.aborted) discard();
      signal.addEventListener("abort", discard);
    }
    const isEmpty = method === "HEAD" || NO_BODY.includes(received.status);
    const body = isEmpty ? null : (received.body ?? { text: "" });
    return responseFrom({ ...received, type: "basic", url: received.url.split("#")[0], body }, { signal });
  }

  actions.responseFrom = responseFrom;
  actions.requestFrom = ({ method, url, headers, body }, getSignal) => {
    // The endpoint's own limit applies to a body that is streamed.
    const content = body && bodies.of({ wire: body, isUnlimited: true });
    return /** @type {Unchecked} */ (new Request(INTERNAL, { ...REQUEST_DEFAULTS, method, url, headers: new Headers(headers), content, getSignal }));
  };
  actions.contentOf = (message) => stateOf(message).content;

  overridable(Message);
  expose(Request, Response);
  hide(globalThis, "fetch", fetch);
};
