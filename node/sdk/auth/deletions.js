// Ends the access of an organization's members and deletes its rows, in batches that each fit a transaction.

import { BATCH_SIZE } from "./rows.js";

/** @import { Tx } from "@flower/sdk" */
/** @import { Notes } from "./notes.js" */
/** @import { Entity, Rows } from "./rows.js" */

/** @typedef {ReturnType<typeof deletionsIn>} Deletions */

/** The kind of note with the last user whose access a deletion has ended, while others remain. */
const NOTE = "ending";
/** No token or link lasts as long. */
const NOTE_MS = 30 * 86_400_000;

/**
 * @param {Rows} rows
 * @param {Notes} notes
 * @param {ReturnType<typeof import("./revocations.js").declareRevocations>["revoke"]} revoke
 */
export function deletionsIn(rows, notes, revoke) {
  const [organizations, members] = ["organization", "member"].map(rows.entities);

  /** @type {(tx: Tx, organization: Entity, user: string) => void} */
  function endAccess(tx, { partition }, user) {
    if (!partition) return;
    revoke(tx, user, "tokens");
    // A rule in `_` can read the roles too.
    for (const scope of [partition, "_"]) revoke(tx, user, "links", scope);
  }

  /**
   * Ends the access of one batch of members, and returns whether others remain.
   * @type {(tx: Tx, organization: Entity, after?: string) => boolean}
   */
  function endAccessOfAll(tx, organization, after = "") {
    const batch = members.batch(tx, { organizationId: organization.id, userId: { gt: after } });
    for (const { userId } of batch) endAccess(tx, organization, userId);
    notes.clear(tx, NOTE, organization.id);
    if (batch.length < BATCH_SIZE) return false;
    notes.add(tx, NOTE, organization.id, { after: batch.at(-1)?.userId }, tx.now + NOTE_MS);
    return true;
  }

  return {
    endAccess,
    endAccessOfAll,
    /**
     * Takes the next such batch, unless the deletion was called off. Returns whether others remain.
     * @type {(tx: Tx, organization: Entity) => boolean}
     */
    continueEndingAccess(tx, organization) {
      const [note] = organization.deleteAt ? notes.list(tx, NOTE, organization.id) : [];
      return Boolean(note) && endAccessOfAll(tx, organization, note.after);
    },
    /**
     * Deletes one batch of an organization's rows, and last its own. Returns whether any remain.
     * @type {(tx: Tx, organization: Entity) => boolean}
     */
    purge(tx, organization) {
      const keys = rows.has("apikey") ? rows.entities("apikey").find(tx, { referenceId: organization.id }, BATCH_SIZE) : [];
      for (const key of keys) rows.entities("apikey").remove(tx, key, {});
      return keys.length > 0 || !organizations.removeGradually(tx, organization, {});
    },
  };
}
