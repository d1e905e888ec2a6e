import { type Db, query, type Tx } from "@flower/sdk";

/** The caller's row, which exists once they have written something. */
export function currentUser(db: Db) {
  return db.caller.kind === "user" ? db.users.bySubject.range({ subject: db.caller.id }).first() : null;
}

/** The id of the caller's row, created from the token if necessary. */
export function ensureUser(tx: Tx) {
  const { kind, id, claims } = tx.caller;
  if (kind !== "user") throw new Error("this function needs a user token");
  return currentUser(tx)?.id ?? tx.users.insert({ subject: id, name: String(claims.name ?? "Reader").slice(0, 80) });
}

export const me = query({ args: {}, allow: "anyone" }, (db) => currentUser(db)?.id ?? null);
