// Returns the handlers of the built-in functions, which builtin.rs declares.
/** @import { Writer } from "@flower/sdk" */
/** @typedef {Record<string, Writer<Record<string, unknown>>>} Database */
/** @typedef {{ op: string, id: string, row: Record<string, unknown>, remove?: string[] }} Write */
(/** @type {string[]} */ tables, /** @type {typeof import("@flower/sdk").fault} */ fault) => {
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
    if (op === "patch") rows.patch(id, { ...row, ...Object.fromEntries((remove ?? []).map((field) => [field, undefined])) });
    else if (op === "replace") rows.replace(id, row);
    else rows.delete(id);
    return id;
  }

  return {
    /** @type {(db: Database, args: { table: string, cursor?: string, size?: number, desc?: boolean }) => unknown} */
    "__tables.page": (db, { table, cursor, size, desc }) => {
      const range = open(db, table).range();
      return (desc ? range.desc() : range).page({ cursor, size });
    },
    /** @type {(tx: Database, args: { table: string, writes: Write[] }) => unknown} */
    "__tables.write": (tx, { table, writes }) => {
      const rows = open(tx, table);
      return writes.map((write, index) => {
        try {
          return apply(rows, write);
        } catch (error) {
          throw fault("invalid-row", { message: /** @type {Error} */ (error).message, data: { index } });
        }
      });
    },
  };
};
