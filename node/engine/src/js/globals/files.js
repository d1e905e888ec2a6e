// ctx.writeFile, ctx.readFile and ctx.fileUrl. The node moves the bytes.

(/** @type {import("./tools").Tools} */ { actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  /**
   * Checks the arguments of a method, and returns the name of the kind of file.
   * @type {(method: string, kind: Unchecked, options: unknown, known: string[]) => string}
   */
  function checked(method, kind, options, known) {
    if (typeof options !== "object" || options === null || Object.keys(options).some((key) => !known.includes(key))) {
      throw new TypeError(`the options of ctx.${method}() are { ${known.join(", ")} }`);
    }
    if (typeof kind?.name !== "string") throw new TypeError(`ctx.${method}() takes a declaration from files(), as in ctx.${method}(photos, …)`);
    return kind.name;
  }

  /** @type {(method: string, what: string, value: unknown) => unknown} */
  function text(method, what, value) {
    if (typeof value !== "string") throw new TypeError(`ctx.${method}(): ${what} must be a string, not ${typeof value}`);
    return value;
  }

  /** @type {(range: Unchecked) => string | null} */
  function rangeHeader(range) {
    if (range === null || typeof range === "string") return range;
    const { start = 0, end = Number.MAX_SAFE_INTEGER, ...rest } = range;
    const isValid = typeof range === "object" && Object.keys(rest).length === 0 && [start, end].every(Number.isSafeInteger);
    if (isValid && start >= 0 && start < end) return `bytes=${start}-${end - 1}`;
    throw new TypeError("ctx.readFile(): range must be a Range header, or { start, end } with integers and 0 <= start < end");
  }

  actions.methods.writeFile = async (declaration, body, options = {}) => {
    const kind = checked("writeFile", declaration, options, ["name", "type", "fields", "as"]);
    if (body === undefined || body === null) throw new TypeError("ctx.writeFile() takes the file's bytes; pass '' for an empty file");
    // Neither an error page nor a part must become the file.
    if (body instanceof Response && (!body.ok || body.status === 206)) throw new TypeError(`ctx.writeFile(): the response has status ${body.status}`);
    const isMessage = body instanceof Request || body instanceof Response;
    const given = isMessage ? { content: actions.contentOf(body), type: body.headers.get("content-type") } : actions.bodies.extract(body);
    const { name = body instanceof File ? body.name : "", type = given.type ?? "", fields = {} } = options;
    const write = {
      op: "file",
      method: "write",
      kind,
      as: actions.principal("writeFile", options),
      name: text("writeFile", "name", name),
      mediaType: text("writeFile", "type", type),
      fields: actions.encode(fields, "the fields of a file"),
    };
    return actions.bodies.send(given.content, (wire) => actions.ask({ ...write, body: wire })).result;
  };

  actions.methods.readFile = async (declaration, id, options = {}) => {
    const kind = checked("readFile", declaration, options, ["range", "as"]);
    const range = rangeHeader(options.range ?? null);
    const as = actions.principal("readFile", options);
    const response = await actions.ask({ op: "file", method: "read", kind, as, file: text("readFile", "the id", id), range });
    // Only a client's header gets a response that says so, because that of a mistake would read as an empty file.
    if (response?.status === 416 && typeof options.range !== "string") throw new RangeError("ctx.readFile(): the range lies outside the file");
    return response && actions.responseFrom(response);
  };

  actions.methods.fileUrl = async (declaration, id, options = {}) => {
    const kind = checked("fileUrl", declaration, options, ["expiresInMs", "download", "as"]);
    const { expiresInMs, download } = options;
    if (expiresInMs !== undefined && !(Number.isSafeInteger(expiresInMs) && expiresInMs > 0)) {
      throw new TypeError("ctx.fileUrl(): expiresInMs must be a positive integer");
    }
    const as = actions.principal("fileUrl", options);
    const url = await actions.ask({ op: "file", method: "link", kind, as, file: text("fileUrl", "the id", id), expiresInMs });
    return url && download ? `${url}&download=1` : url;
  };
};
