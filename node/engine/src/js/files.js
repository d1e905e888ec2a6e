// The tables of files: their restricted writes, and the handlers of the built-in functions through
// which the node applies the upload and read rules. Only bundles that declare files load this.
/** @typedef {Record<string, unknown>} Row */
/** @typedef {{ kind: string, id: string | null, claims: object }} Caller */
/** @typedef {"anyone" | "users" | ((caller: Caller, file: Row, db: object) => unknown) | undefined} Rule */
/** @typedef {{ name: string, upload: Rule, read: Rule, expires?: string }} Kind */
/** @typedef {Record<string, { get(id: string): Row | null }> & { now: number }} Database */
/** @typedef {{ kind: string, caller: string, file: Row }} Upload */
/**
 * @typedef {object} Runtime
 * @property {Record<string, (...args: string[]) => string>} host
 * @property {Kind[]} declared
 * @property {(value: unknown, context: string) => string} encode
 * @property {(json: string) => Row} fromText Parses and freezes.
 * @property {(rule: Function, ...args: unknown[]) => boolean} holds Runs a rule.
 * @property {(caller: Caller) => Database} actAs Sets `db.caller`, and returns a read-only database.
 */
(/** @type {Runtime} */ { host, declared, encode, fromText, holds, actAs }) => {
  /** The fields that describe the bytes. */
  const FIXED = ["type", "size", "sha256", "createdAt", "__object"];
  const kinds = new Map(declared.map((kind) => [kind.name, kind]));

  /**
   * Ends the call unless the caller is of a class that the rule admits. Returns the caller, and the
   * part of the rule that depends on the file.
   * @param {Kind} kind
   * @param {"upload" | "read"} access
   * @param {string} who "service", "anonymous", or the JSON of a user's claims.
   */
  function authorize(kind, access, who) {
    const claims = who.startsWith("{") ? fromText(who) : undefined;
    const caller = claims ? { kind: "user", id: String(claims.sub), claims } : { kind: who, id: null, claims: {} };
    const [rule, db] = [kind[access], actAs(caller)];
    const deny = () => host.deny(`${kind.name}.${access}`);
    if (who !== "service" && rule !== "anyone" && !(claims && rule)) deny();
    if (claims && rule === "users" && host.isGuest(who)) deny();
    /** @param {Row} file */
    const check = (file) => {
      if (claims && typeof rule === "function" && !holds(rule, caller, Object.freeze(file), db)) deny();
    };
    return { caller, check };
  }

  /**
   * Returns the row of an upload that is allowed, and the most bytes that it may have.
   * @param {Upload} upload
   * @param {number} createdAt
   */
  function admit({ kind: name, caller: who, file: given }, createdAt) {
    const kind = kinds.get(name);
    if (!kind) return null;
    const { caller, check } = authorize(kind, "upload", who);
    const admitted = fromText(host.admitFile(name, encode({ owner: caller.id, ...given, createdAt }, name)));
    const row = /** @type {Row} */ (admitted.file);
    // The rule also runs before the bytes have arrived.
    const { sha256: _hash, createdAt: _time, __object, ...known } = row;
    check(known);
    return { row, limit: admitted.limit };
  }

  return {
    /** @type {(name: string, methods: Record<string, (...args: never[]) => unknown>) => void} */
    restrict(name, methods) {
      if (!kinds.has(name)) return;
      const patch = /** @type {(id: string, changes: Row, extra: unknown) => void} */ (methods.patch);
      methods.insert = () => {
        throw new TypeError(`${name}.insert: a file is created by an upload, or by ctx.writeFile() in an action`);
      };
      methods.replace = () => {
        throw new TypeError(`${name}.replace: use patch() to change a file's name, owner and own fields`);
      };
      methods.patch = (/** @type {string} */ id, /** @type {Row} */ changes, /** @type {unknown} */ extra) => {
        const named = FIXED.filter((field) => field in Object(changes));
        const stored = named.length > 0 && typeof id === "string" && host.get(name, id);
        const row = /** @type {Row | null} */ (typeof stored === "string" ? fromText(stored) : stored);
        const changed = row && named.find((field) => changes[field] !== row[field]);
        if (changed) throw new TypeError(`${name}.patch: '${changed}' cannot change; upload another file`);
        patch(id, changes, extra);
      };
    },
    // Each returns null if the kind or the file does not exist.
    handlers: {
      // Its only effect is its receipt.
      "__files.begin": () => true,
      /** @type {(db: Database, upload: Upload) => unknown} */
      "__files.check": (_, upload) => admit(upload, 0)?.limit ?? null,
      /** @type {(tx: Database, upload: Upload) => unknown} */
      "__files.insert"(tx, upload) {
        const row = admit(upload, tx.now)?.row;
        if (!row) return null;
        const { __object, ...file } = row;
        return { id: host.insert(upload.kind, encode(row, upload.kind)), ...file };
      },
      /** @type {(db: Database, args: { kind: string, caller: string, id: string }) => unknown} */
      "__files.open"(db, { kind: name, caller, id }) {
        const kind = kinds.get(name);
        if (!kind) return null;
        const { check } = authorize(kind, "read", caller);
        const file = db[name].get(id);
        // Its row may outlast its time, as when a rule restricts the deletion.
        const expiresAt = kind.expires && file?.[kind.expires];
        if (!file || (typeof expiresAt === "number" && expiresAt <= db.now)) return null;
        check(file);
        const { type, size, sha256, __object: object } = file;
        return { name: file.name, type, size, sha256, object, public: kind.read === "anyone" };
      },
      /** @type {(tx: Database, args: { moves: Record<"table" | "id" | "from" | "to", string>[] }) => unknown} */
      "__files.relocate"(tx, { moves }) {
        for (const { table, id, from, to } of moves) {
          if (kinds.has(table) && tx[table].get(id)?.__object === from) host.patch(table, id, encode({ __object: to }, table), "[]");
        }
        return true;
      },
    },
  };
};
