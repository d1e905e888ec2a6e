// FormData, and its two encodings.

(/** @type {import("./tools").Tools} */ { cost, native, actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */
  /** @typedef {[string, string | File]} Entry */

  const { concat, expose, iterable, need } = actions.interfaces;

  /** @type {(args: Unchecked[], method: string) => string} */
  function nameOf(args, method) {
    need(args, 1, method);
    return `${args[0]}`.toWellFormed();
  }

  /** @type {(args: Unchecked[], method: string) => Entry} */
  function entryOf(args, method) {
    need(args, 2, method);
    const [name, value, fileName] = [nameOf(args, method), args[1], args[2]];
    if (!(value instanceof Blob)) {
      if (args.length > 2) throw new TypeError(`${method}() takes a file name only with a Blob`);
      return [name, `${value}`.toWellFormed()];
    }
    const file = value instanceof File ? value : undefined;
    if (file && fileName === undefined) return [name, file];
    return [name, new File([value], fileName === undefined ? "blob" : fileName, { type: value.type, lastModified: file?.lastModified })];
  }

  /** @type {(form: Unchecked) => Entry[]} */
  let entriesOf;

  class FormData {
    /** @type {Entry[]} */
    #entries = [];
    static {
      entriesOf = (form) => form.#entries;
    }
    constructor(form = undefined) {
      if (form !== undefined) throw new TypeError("FormData() takes no argument; use append()");
    }
    /** @param {Unchecked[]} args */
    append(...args) {
      this.#entries.push(entryOf(args, "append"));
    }
    /** @param {Unchecked[]} args */
    set(...args) {
      const entry = entryOf(args, "set");
      const first = this.#entries.findIndex(([name]) => name === entry[0]);
      this.delete(entry[0]);
      this.#entries.splice(first < 0 ? this.#entries.length : first, 0, entry);
    }
    /** @param {Unchecked[]} args */
    delete(...args) {
      const wanted = nameOf(args, "delete");
      this.#entries = this.#entries.filter(([name]) => name !== wanted);
    }
    /** @param {Unchecked[]} args */
    getAll(...args) {
      const wanted = nameOf(args, "getAll");
      return this.#entries.filter(([name]) => name === wanted).map(([, value]) => value);
    }
    /** @param {Unchecked[]} args */
    get(...args) {
      return this.getAll(nameOf(args, "get"))[0] ?? null;
    }
    /** @param {Unchecked[]} args */
    has(...args) {
      return this.getAll(nameOf(args, "has")).length > 0;
    }
  }
  iterable(FormData, (form) => entriesOf(form));
  expose(FormData);

  /** @param {string} text */
  const withCrlf = (text) => text.replace(/\r\n|\r|\n/g, "\r\n");
  /** @param {string} name */
  const quoted = (name) => `"${name.replace(/[\n\r"]/g, encodeURIComponent)}"`;

  actions.forms = {
    encode(form) {
      // Unpredictable, so that no value can contain it.
      const boundary = `flower-${crypto.randomUUID()}`;
      const parts = entriesOf(form).flatMap(([name, value]) => {
        const head = `--${boundary}\r\nContent-Disposition: form-data; name=${quoted(withCrlf(name))}`;
        if (typeof value === "string") return [`${head}\r\n\r\n${withCrlf(value)}\r\n`];
        const type = value.type || "application/octet-stream";
        return [`${head}; filename=${quoted(value.name)}\r\nContent-Type: ${type}\r\n\r\n`, actions.blobBytes(value), "\r\n"];
      });
      const chunks = [...parts, `--${boundary}--\r\n`].map((part) => (typeof part === "string" ? new TextEncoder().encode(part) : part));
      return { bytes: concat(chunks), type: `multipart/form-data; boundary=${boundary}` };
    },
    decode(bytes, type) {
      const form = new FormData();
      const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
      const essence = type.split(";")[0].trim().toLowerCase();
      if (essence === "application/x-www-form-urlencoded") {
        for (const [name, value] of new URLSearchParams(`?${decoder.decode(bytes)}`)) form.append(name, value);
      } else if (essence === "multipart/form-data") {
        cost(bytes.length);
        for (const part of native.parseForm(bytes.buffer, type)) {
          const { name, fileName, type = "text/plain" } = part;
          form.append(name, fileName === undefined ? decoder.decode(part.bytes) : new File([part.bytes], fileName, { type }));
        }
      } else {
        throw new TypeError("formData() needs the Content-Type multipart/form-data or application/x-www-form-urlencoded");
      }
      return /** @type {Unchecked} */ (form);
    },
  };
};
