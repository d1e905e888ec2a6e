// Headers. As on other servers, no name is forbidden. Those of a response from `fetch` can be changed.

(/** @type {import("./tools").Tools} */ { actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  const { expose, iterable, need } = actions.interfaces;

  /** @param {unknown} name */
  function headerName(name) {
    const text = `${name}`;
    if (!/^[\w!#$%&'*+.^`|~-]+$/.test(text)) throw new TypeError(`'${text}' is not a valid header name`);
    return text.toLowerCase();
  }

  /** @type {(args: unknown[], method: string) => [string, string]} */
  function header(args, method) {
    need(args, 2, method);
    const [name, text] = [headerName(args[0]), `${args[1]}`.replace(/^[\t\n\r ]+|[\t\n\r ]+$/g, "")];
    if (/[^\t -~\x80-\xff]/.test(text)) {
      throw new TypeError(`header ${name} has a control character or one beyond Latin-1; encode the value`);
    }
    return [name, text];
  }

  /** @type {(headers: Unchecked) => [string, string][]} */
  let sorted;

  class Headers {
    /** @type {Map<string, string[]>} */
    #values = new Map();
    /** @type {[string, string][] | undefined} */
    #sorted;
    static {
      sorted = (headers) => {
        headers.#sorted ??= [...headers.#values.keys()]
          .sort()
          .flatMap((name) => (name === "set-cookie" ? headers.#values.get(name) : [headers.#joined(name)]).map((/** @type {string} */ value) => [name, value]));
        return headers.#sorted;
      };
    }
    /** @param {Unchecked} [init] */
    constructor(init = []) {
      if (Object(init) !== init) throw new TypeError("headers must be an object or a list of pairs");
      for (const pair of init[Symbol.iterator] === undefined ? Object.entries(init) : init) {
        const items = Object(pair) === pair ? [...pair] : [];
        if (items.length !== 2) throw new TypeError("each header must be a pair of a name and a value");
        this.#add(...header(items, "Headers"));
      }
    }
    /** @type {(name: string, value: string) => void} */
    #add(name, value) {
      const values = this.#values.get(name);
      if (values) values.push(value);
      else this.#values.set(name, [value]);
      this.#sorted = undefined;
    }
    /** @param {string} name */
    #joined(name) {
      return this.#values.get(name)?.join(name === "cookie" ? "; " : ", ") ?? null;
    }
    /** @param {unknown[]} args */
    append(...args) {
      this.#add(...header(args, "append"));
    }
    /** @param {unknown[]} args */
    set(...args) {
      const [name, value] = header(args, "set");
      this.#values.delete(name);
      this.#add(name, value);
    }
    /** @param {unknown} name */
    delete(name) {
      this.#values.delete(headerName(name));
      this.#sorted = undefined;
    }
    /** @param {unknown} name */
    has(name) {
      return this.#values.has(headerName(name));
    }
    /** @param {unknown} name */
    get(name) {
      return this.#joined(headerName(name));
    }
    getSetCookie() {
      return [...(this.#values.get("set-cookie") ?? [])];
    }
  }

  iterable(Headers, (headers) => sorted(headers));
  expose(Headers);
};
