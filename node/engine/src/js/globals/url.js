// URL and URLSearchParams, backed by the url crate.

(/** @type {import("./tools").Tools} */ { cost, hide, native }) => {
  /** @typedef {import("./tools").Method} Method */
  /** @typedef {import("./tools").Unchecked} Unchecked */

  const PARTS = "href search origin protocol username password host hostname port pathname hash".split(" ");
  const [HREF, SEARCH] = [0, 1];
  const MAX_LENGTH = 100_000;

  /** @param {unknown} value */
  const text = (value) => `${value}`.toWellFormed();

  /**
   * Converts and charges an argument of the native parser, which cannot be interrupted.
   * @param {unknown} value
   */
  function bounded(value) {
    const input = text(value);
    if (input.length > MAX_LENGTH) {
      throw new RangeError(`the URL has ${input.length} characters; the limit is ${MAX_LENGTH}`);
    }
    cost(100 + input.length * 16);
    return input;
  }

  /** @type {(input: unknown, base?: unknown) => string[] | undefined} */
  const parse = (input, base) => native.parseUrl(bounded(input), base === undefined ? base : bounded(base));

  /** @returns {never} */
  function invalid() {
    throw Object.assign(new TypeError("Invalid URL"), { code: "ERR_INVALID_URL" });
  }

  /** @param {string} query */
  const parseQuery = (query) =>
    query.replace(/^\?/, "").split("&").filter(Boolean).map((pair) => native.parsePair(bounded(pair)));

  /** @param {string} value */
  const formEncode = (value) =>
    encodeURIComponent(value).replace(/%20|[!'()~]/g, (found) =>
      found === "%20" ? "+" : `%${found.charCodeAt(0).toString(16).toUpperCase()}`,
    );

  /**
   * Loads a URL's query into its `searchParams`, which report their changes to `changed`.
   * @type {(params: URLSearchParams, query: string, changed: () => void) => void}
   */
  let link;

  class URLSearchParams {
    /** @type {string[][]} */
    #pairs;
    /** @type {(() => void) | undefined} */
    #changed;

    static {
      link = (params, query, changed) => {
        params.#pairs = parseQuery(query);
        params.#changed = changed;
      };
    }

    /** @param {Unchecked} init */
    constructor(init = "") {
      if (Object(init) !== init) {
        this.#pairs = parseQuery(text(init ?? ""));
        return;
      }
      this.#pairs = [...(init[Symbol.iterator] ? init : Object.entries(init))].map((entry) => {
        const pair = typeof entry === "string" ? [] : [...entry];
        if (pair.length !== 2) throw new TypeError("each query parameter must be a [name, value] pair");
        return pair.map(text);
      });
    }
    /** @type {(name: unknown, value?: unknown) => (pair: string[]) => boolean} */
    #matcher(name, value) {
      const [key, wanted] = [text(name), text(value)];
      return (pair) => pair[0] === key && (value === undefined || pair[1] === wanted);
    }
    get size() {
      return this.#pairs.length;
    }
    /** @type {(name: unknown, value: unknown) => void} */
    append(name, value) {
      this.#pairs.push([text(name), text(value)]);
      this.#changed?.();
    }
    /** @type {(name: unknown, value?: unknown) => void} */
    delete(name, value) {
      const matches = this.#matcher(name, value);
      this.#pairs = this.#pairs.filter((pair) => !matches(pair));
      this.#changed?.();
    }
    /** @param {unknown} name */
    get(name) {
      return this.#pairs.find(this.#matcher(name))?.[1] ?? null;
    }
    /** @param {unknown} name */
    getAll(name) {
      return this.#pairs.filter(this.#matcher(name)).map((pair) => pair[1]);
    }
    /** @type {(name: unknown, value?: unknown) => boolean} */
    has(name, value) {
      return this.#pairs.some(this.#matcher(name, value));
    }
    /** @type {(name: unknown, value: unknown) => void} */
    set(name, value) {
      const matches = this.#matcher(name);
      const first = this.#pairs.findIndex(matches);
      this.#pairs = this.#pairs.filter((pair, at) => at === first || !matches(pair));
      this.#pairs[first < 0 ? this.#pairs.length : first] = [text(name), text(value)];
      this.#changed?.();
    }
    sort() {
      this.#pairs.sort(([a], [b]) => (a < b ? -1 : Number(a > b)));
      this.#changed?.();
    }
    *entries() {
      for (let at = 0; at < this.#pairs.length; at++) yield [...this.#pairs[at]];
    }
    *keys() {
      for (const [name] of this.entries()) yield name;
    }
    *values() {
      for (const [, value] of this.entries()) yield value;
    }
    [Symbol.iterator]() {
      return this.entries();
    }
    /** @type {(callback: Method, receiver?: unknown) => void} */
    forEach(callback, receiver) {
      for (const [name, value] of this.entries()) callback.call(receiver, value, name, this);
    }
    toString() {
      return this.#pairs.map((pair) => pair.map(formEncode).join("=")).join("&");
    }
  }

  class URL {
    #parts;
    /** @type {URLSearchParams | undefined} */
    #params;
    /** Whether `#params` has changes that `#parts` lacks. */
    #stale = false;

    /**
     * @param {unknown} input
     * @param {unknown} [base]
     */
    constructor(input, base) {
      this.#parts = parse(input, base) ?? invalid();
    }
    /** @type {(input: unknown, base?: unknown) => boolean} */
    static canParse(input, base) {
      return parse(input, base) !== undefined;
    }
    /** @type {(input: unknown, base?: unknown) => URL | null} */
    static parse(input, base) {
      return parse(input, base) ? new URL(input, base) : null;
    }
    /**
     * Setters other than `href` ignore invalid values.
     * @type {(at: number, value: unknown) => void}
     */
    #change(at, value) {
      this.#parts = native.changeUrl(bounded(this.#parts[HREF]), PARTS[at], bounded(value)) ?? this.#parts;
    }
    #current() {
      if (this.#stale) this.#change(SEARCH, this.#params);
      this.#stale = false;
      return this.#parts;
    }
    #link() {
      this.#stale = false;
      this.#params ??= new URLSearchParams();
      link(this.#params, this.#parts[SEARCH], () => {
        this.#stale = true;
      });
      return this.#params;
    }
    get searchParams() {
      return this.#params ?? this.#link();
    }
    toString() {
      return this.#current()[HREF];
    }
    toJSON() {
      return this.#current()[HREF];
    }

    static {
      for (const [at, name] of PARTS.entries()) {
        /** @this {URL} */
        function get() {
          return this.#current()[at];
        }
        /** @type {(this: URL, value: unknown) => void} */
        const set = function (value) {
          if (at === HREF) this.#parts = parse(value) ?? invalid();
          else this.#change(at, value);
          if (this.#params && (at === HREF || at === SEARCH)) this.#link();
        };
        Object.defineProperty(URL.prototype, name, { get, set: name === "origin" ? undefined : set, enumerable: true });
      }
    }
  }

  for (const type of [URL, URLSearchParams]) {
    hide(type.prototype, Symbol.toStringTag, type.name);
    hide(globalThis, type.name, type);
  }
};
