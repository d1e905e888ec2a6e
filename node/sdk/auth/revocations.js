// Records what ends a user's tokens and file links, in the transaction that causes it. Every node
// follows the table; node/group/src/users/revocations.rs reads its rows.

import { t, table } from "@flower/sdk";
import { GRACE_MS } from "./rows.js";

/** @import { Tx } from "@flower/sdk" */
/** @import { Entity } from "./rows.js" */
/** @import { Extension } from "./store.js" */

/** The longest lifetime of a file link. */
const LINK_MS = 7 * 86_400_000;
/** Covers a request for a token that is under way, and the difference between clocks. */
const MARGIN_MS = 120_000;
/** The fields of a user that decide nothing. Any other may be the source of a claim. */
const COSMETIC = ["name", "image", "updatedAt"];

/**
 * Declares the table.
 * @param {number} tokenExpiresIn
 */
export function declareRevocations(tokenExpiresIn) {
  const fields = { user: t.text(), kind: t.oneOf("tokens", "links"), scope: t.text(), until: t.time(), deleteAt: t.time() };
  table("authRevocation", fields, { indexes: { byUser: ["user"] }, expires: "deleteAt" });

  /**
   * Ends a user's tokens of one session, or file links in one partition. Without a scope, it ends all.
   * @type {(tx: Tx, user: string, kind: "tokens" | "links", scope?: string) => void}
   */
  function revoke(tx, user, kind, scope = "") {
    const until = tx.now + tokenExpiresIn * 1_000 + MARGIN_MS + (kind === "links" ? LINK_MS : 0);
    // The row outlasts the nodes' copies, which would otherwise revoke tokens that could not name it.
    tx.authRevocation.insert({ user, kind, scope, until, deleteAt: until + GRACE_MS });
  }

  /** @type {(tx: Tx, before: Entity, after: Entity | null) => void} */
  function observeUser(tx, before, after) {
    const differs = (/** @type {string} */ field) => !after || JSON.stringify(before[field]) !== JSON.stringify(after[field]);
    if (Object.keys(before).some((field) => !COSMETIC.includes(field) && differs(field))) revoke(tx, before.id, "tokens");
    if (differs("role") || (after?.banned && (differs("banned") || differs("banExpires")))) revoke(tx, before.id, "links");
  }

  /** @type {Extension} */
  const extension = {
    reads: { lastRevocation: (db, { user }) => db.authRevocation.byUser.range({ user }).desc().first()?.id ?? "" },
    observe(tx, { key, before, after }) {
      if (key === "session" && before && !after) revoke(tx, before.userId, "tokens", before.id);
      if (key === "user" && before) observeUser(tx, before, after);
    },
  };
  return { revoke, extension };
}
