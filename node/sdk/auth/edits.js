// Gives an administrator's change of a login row, as in the console, the effects that it has through a route.

import { isBanned } from "./sessions.js";

/** @import { Row, Tx } from "@flower/sdk" */
/** @import { Origin, Rows } from "./rows.js" */
/** @import { Model } from "./tables.js" */

/**
 * Returns the function through which the node's `__tables.write` changes existing rows.
 * @param {Rows} rows
 * @param {(tx: Tx, model: Model, row: Row, origin: Origin) => void} remove
 * @returns {(tx: Tx, table: string, write: { op: string, id: string }, apply: () => void) => void}
 */
export const editor = (rows, remove) => (tx, table, { op, id }, apply) => {
  const model = rows.modelOfTable(table);
  const before = model && tx[table].get(id);
  if (!model || !before) return apply();
  const origin = { id: tx.uuid() };
  if (op === "delete") return remove(tx, model, before, origin);
  apply();
  const after = rows.entities(model.key).of(rows.changed(tx, model, id, before, origin));
  if (model.key !== "user" || !isBanned(tx, after)) return;
  const sessions = rows.entities("session");
  for (const session of sessions.find(tx, { userId: after.id })) sessions.remove(tx, session, origin);
};
