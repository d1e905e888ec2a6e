// Ties the keys of `@better-auth/api-key` to the user or organization that owns them. The plugin has
// no foreign key for that, and verifies a key without looking for its owner.

import { BATCH_SIZE } from "./rows.js";
import { isBanned } from "./sessions.js";

/** @import { Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */
/** @import { Unchecked } from "./where.js" */

/** The most keys that are deleted in their owner's transaction. Any others stay, and are refused. */
const MAX_DELETED = 2_000;

/** @type {(rows: Rows, hasTenants: boolean) => Extension} */
export function keyExtension(rows, hasTenants) {
  const [keys, users] = ["apikey", "user"].map(rows.entities);

  /** @type {(db: Unchecked, id: string) => boolean} */
  function isActiveOwner(db, id) {
    const [user] = users.find(db, { id });
    const [organization] = rows.has("organization") ? rows.entities("organization").find(db, { id }) : [];
    return Boolean(user || organization) && !(user && isBanned(db, user)) && !(hasTenants && organization?.deleteAt);
  }

  return {
    // Only a lookup by the secret is a use. A suspended key can still be listed and deleted.
    prune(db, { key }, found, { where = [] }) {
      const isUse = key === "apikey" && where.some(({ field }) => field === keys.field("key"));
      return isUse ? found.filter((row) => isActiveOwner(db, keys.of(row).referenceId)) : found;
    },
    // Every route that manages keys deletes expired ones, so none has to delete them all.
    maxDeleted: ({ key }, { where = [] }) => (key === "apikey" && where.some(({ field }) => field === keys.field("expiresAt")) ? BATCH_SIZE : undefined),
    observe(tx, { key, before, after }) {
      if (!["user", "organization"].includes(key) || !before || after) return;
      for (const owned of keys.find(tx, { referenceId: before.id }, MAX_DELETED)) keys.remove(tx, owned);
    },
  };
}
