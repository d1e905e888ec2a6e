// Flower's own expiring records. They are rows of the verification table that better-auth cannot see.
// A table of their own would keep an application from rolling back to a bundle that lacks it.

/** @import { Tx } from "@flower/sdk" */
/** @import { Entity, Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */
/** @import { Unchecked } from "./where.js" */

/** @typedef {ReturnType<typeof notesIn>} Notes */

const PREFIX = "flower:";

/** @param {Rows} rows */
export function notesIn(rows) {
  const verifications = rows.entities("verification");

  /**
   * The notes of one kind on one subject, oldest first.
   * @type {(db: Unchecked, kind: string, subject: string, limit?: number) => Entity[]}
   */
  const list = (db, kind, subject, limit) =>
    verifications.find(db, { identifier: `${PREFIX}${kind}:${subject}` }, limit).map(({ value, rowId, expiresAt }) => ({ ...JSON.parse(value), rowId, expiresAt }));

  return {
    list,
    remove: verifications.remove,
    /** @type {(tx: Tx, kind: string, subject: string, fields: object, expiresAt: number) => string} */
    add(tx, kind, subject, fields, expiresAt) {
      const identifier = `${PREFIX}${kind}:${subject}`;
      return verifications.insert(tx, { id: tx.uuid(), identifier, value: JSON.stringify(fields), expiresAt, createdAt: tx.now, updatedAt: tx.now });
    },
    /** @type {(tx: Tx, kind: string, subject: string) => void} */
    clear(tx, kind, subject) {
      for (const note of list(tx, kind, subject)) verifications.remove(tx, note);
    },
    /** @type {Extension["filter"]} */
    filter: (_db, { key }) => (key === "verification" ? (row) => !verifications.of(row).identifier.startsWith(PREFIX) : undefined),
  };
}
