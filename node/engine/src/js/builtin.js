// Returns the handlers of the built-in functions, which builtin.rs declares, of migrations and of expiry.
/** @import { Writer } from "@flower/sdk" */
/** @typedef {Record<string, Writer<Record<string, unknown>>>} Database */
/** @typedef {{ op: string, id: string, row: Record<string, unknown>, remove?: string[] }} Write */
/** @typedef {{ name: string, table: string, handler: (row: object, tx: Database) => unknown }} Migration */
/** @typedef {{ field: string, op: string, value?: unknown }} Condition */
/** @typedef {{ table: string, cursor?: string, size?: number, desc?: boolean, where?: Condition[] }} PageArgs */
/** @typedef {(tx: Database, table: string, write: Write, apply: () => unknown) => void} Editor */
(
  /** @type {string[]} */ tables,
  /** @type {typeof import("@flower/sdk").fault} */ fault,
  /** @type {Migration[]} */ migrations,
  /** @type {[string, { handler: Record<symbol, Editor | undefined> }][]} */ functions,
) => {
  /** The rows that one page of a filtered table examines. */
  const SCANNED = 2_000;
  /** It ends sooner after this many characters of rows, to stay within the limit on bytes read. */
  const SCANNED_CHARS = 4 << 20;
  /** @type {(rows: Database[string], id: string, changes: unknown) => void} Removes the fields that are undefined. */
  const patchRemoving = (rows, id, changes) => Reflect.apply(rows.patch, rows, [id, changes, Symbol.for("flower.removes")]);
  /** A library marks one of its functions to carry out an administrator's changes of existing rows. */
  const editor = functions.map(([, { handler }]) => handler[Symbol.for("flower.edit")]).find(Boolean);

  /**
   * @param {Database} db
   * @param {string} table
   */
  function open(db, table) {
    if (tables.includes(table)) return db[table];
    throw fault("unknown-table", `the application has no table '${table}'; it has: ${tables.join(", ")}`);
  }

  /**
   * @param {Database[string]} rows
   * @param {Write} write
   */
  function apply(rows, { op, id, row, remove }) {
    if (op === "insert") return rows.insert(row);
    if (op === "patch") patchRemoving(rows, id, { ...row, ...Object.fromEntries((remove ?? []).map((field) => [field, undefined])) });
    else if (op === "replace") rows.replace(id, row);
    else rows.delete(id);
    return id;
  }

  /** @type {(a: unknown, b: unknown) => boolean} Compares JSON values, whatever the order of their keys. */
  function isEqual(a, b) {
    if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return a === b;
    const [entries, other] = [Object.entries(a), new Map(Object.entries(b))];
    const isAlike = Array.isArray(a) === Array.isArray(b) && entries.length === other.size;
    return isAlike && entries.every(([key, one]) => isEqual(one, other.get(key)));
  }

  /**
   * @param {Database} db
   * @param {Record<string, unknown>} row
   * @param {Condition} condition
   */
  function holds(db, row, { field, op, value = null }) {
    const actual = row[field] ?? null;
    if (op === "missingFrom") return [actual ?? []].flat().some((id) => open(db, String(value)).get(String(id)) === null);
    const equals = (/** @type {unknown} */ one) => isEqual(one, value);
    if (op === "eq" || op === "ne") return equals(actual) === (op === "eq");
    if (op === "contains") {
      if (Array.isArray(actual)) return actual.some(equals);
      const text = typeof actual === "string" ? actual : JSON.stringify(actual);
      return actual !== null && text.toLowerCase().includes(String(value).toLowerCase());
    }
    if (actual === null || value === null || value === undefined || typeof actual !== typeof value) return false;
    if (equals(actual)) return op.endsWith("e");
    return op.startsWith("gt") ? actual > value : actual < value;
  }

  /**
   * A page can be short of its size, or empty, and still have a cursor.
   * @param {Database} db
   * @param {PageArgs} args
   */
  function page(db, { table, cursor, size = 50, desc, where }) {
    const all = open(db, table).range();
    const range = desc ? all.desc() : all;
    if (!where?.length) return range.page({ cursor, size });
    const matches = (/** @type {Record<string, unknown> | null} */ row) => row !== null && where.every((condition) => holds(db, row, condition));
    const id = where.find(({ field, op }) => field === "id" && op === "eq")?.value;
    if (typeof id === "string") return { rows: [db[table].get(id)].filter(matches), cursor: null };
    const rows = [];
    /** @type {string | null | undefined} */
    let next = cursor;
    for (let scanned = 0, chars = 0; scanned < SCANNED && chars < SCANNED_CHARS && rows.length < size && next !== null; ) {
      /** @type {{ rows: readonly Record<string, unknown>[], cursor: string | null }} */
      const chunk = range.page({ cursor: next, size: size - rows.length });
      rows.push(...chunk.rows.filter(matches));
      chars += JSON.stringify(chunk.rows).length;
      scanned += chunk.rows.length;
      next = chunk.cursor;
    }
    return { rows, cursor: next };
  }

  /** @type {(migration: Migration) => (tx: Database, args: { range: object, size: number }) => unknown} */
  const batch =
    ({ table, handler }) =>
    (tx, { range, size }) => {
      const rows = /** @type {{ id: string }[]} */ (tx[table].range(range).take(size).all());
      for (const { id } of rows) {
        try {
          // The handler may have changed this row while it migrated an earlier one.
          const row = tx[table].get(id);
          const changes = row && handler(row, tx);
          if (changes === undefined || changes === null) continue;
          if (typeof changes !== "object") throw new TypeError("a migration returns the fields to change, or nothing");
          patchRemoving(tx[table], id, changes);
        } catch (error) {
          const { name = "Error", message = String(error), stack, cause, errors } = Object(error);
          throw { name, message: `row ${id}: ${message}`, stack, cause, errors };
        }
      }
      return { rows: rows.length, last: rows.at(-1)?.id };
    };

  /**
   * Deletes expired rows. Returns, for each, the error of a `restrict` rule that kept it, or null.
   * @param {Database} tx
   * @param {{ table: string, ids: string[] }} args
   */
  function expire(tx, { table, ids }) {
    return ids.map((id) => {
      try {
        tx[table].delete(id);
        return null;
      } catch (error) {
        if (Object(error).name !== "RestrictError") throw error;
        return Object(error).message;
      }
    });
  }

  return {
    "__expiry.batch": expire,
    ...Object.fromEntries(migrations.map((migration) => [`__migration.${migration.name}`, batch(migration)])),
    /** @type {(tx: Record<symbol, (...args: unknown[]) => unknown>, args: Record<string, unknown>) => unknown} */
    "__actions.job": (tx, { name, method, value, options }) => {
      const result = tx[Symbol.for("flower.job")](name, method, value, options);
      return method === "claim" ? result : null;
    },
    "__tables.page": page,
    /** @type {(tx: Database, args: { table: string, writes: Write[] }) => unknown} */
    "__tables.write": (tx, { table, writes }) => {
      const rows = open(tx, table);
      return writes.map((write, index) => {
        try {
          if (!editor || write.op === "insert") return apply(rows, write);
          editor(tx, table, write, () => apply(rows, write));
          return write.id;
        } catch (error) {
          throw fault("invalid-row", { message: /** @type {Error} */ (error).message, data: { index } });
        }
      });
    },
  };
};
