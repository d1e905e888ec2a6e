// The notes of one tenant: a Durable Object with its own SQLite file.
import { DurableObject } from "cloudflare:workers";

export class Tenant extends DurableObject {
  /**
   * @param {import("cloudflare:workers").DurableObjectState} ctx
   * @param {unknown} env
   */
  constructor(ctx, env) {
    super(ctx, env);
    this.sql = ctx.storage.sql;
    this.sql.exec("CREATE TABLE IF NOT EXISTS notes (k TEXT PRIMARY KEY, v TEXT NOT NULL, editor TEXT) WITHOUT ROWID");
  }

  /** @param {number[]} keys */
  fill(keys) {
    for (const key of keys) this.sql.exec("INSERT INTO notes (k, v) VALUES (?, ?)", `k${key}`, `${key}`.padStart(64, "x"));
  }

  /** @param {string} k */
  read(k) {
    return this.sql.exec("SELECT v FROM notes WHERE k = ?", k).one().v;
  }

  /**
   * @param {string} k
   * @param {string} v
   * @param {string} editor
   */
  write(k, v, editor) {
    const { rowsWritten } = this.sql.exec("UPDATE notes SET v = ?, editor = ? WHERE k = ?", v, editor, k);
    if (rowsWritten === 0) throw new Error(`there is no note ${k}`);
  }
}
