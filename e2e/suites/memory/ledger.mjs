// The acknowledged writes, and the check that every node has them.

export const FRESH = { headers: { "flower-read": "fresh" } };

export class Ledger {
  /** @type {Map<string, { tenant: string, table: string, keys: string[] }>} */
  #tables = new Map();

  /** @param {string} tenant @param {string} table @param {string} key The row's id, or its name if that is unique. */
  record(tenant, table, key) {
    const entry = this.#tables.get(`${tenant}/${table}`) ?? { tenant, table, keys: [] };
    entry.keys.push(key);
    this.#tables.set(`${tenant}/${table}`, entry);
  }

  /** @param {import("./scope.mjs").Scope} scope @param {import("./cluster.mjs").Node} node */
  async verify(scope, node) {
    for (const { tenant, table, keys } of this.#tables.values()) {
      const missing = new Set(keys);
      const path = `/v1/admin/call/v1/p/${tenant}/q/__tables.page`;
      const args = { table, size: 500, cursor: undefined };
      do {
        const page = await scope.retry(`reading back from ${node.name}`, () => node.admin.json(path, args, FRESH));
        for (const { id, name } of page.rows) {
          missing.delete(id);
          missing.delete(name);
        }
        args.cursor = page.cursor;
      } while (args.cursor);
      if (missing.size) {
        throw new Error(`${node.name} lost ${missing.size} acknowledged rows of ${tenant}/${table}, such as ${[...missing][0]}`, { cause: node });
      }
    }
  }
}
