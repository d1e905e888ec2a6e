// Ties the keys of `@better-auth/api-key` to the user or organization that owns them, and to the member who
// created them. The plugin has no foreign key for either, and verifies a key without looking for them.

import { roleList, rolesThatCreate } from "./member-rules.js";
import { BATCH_SIZE, refusal } from "./rows.js";
import { isBanned } from "./sessions.js";

/** @import { Tx } from "@flower/sdk" */
/** @import { Roles } from "./member-rules.js" */
/** @import { Notes } from "./notes.js" */
/** @import { Entity, Origin, Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */
/** @import { Model } from "./tables.js" */
/** @import { Search, Unchecked } from "./where.js" */

/** The most keys that are deleted in their owner's transaction. Any others stay, and are refused. */
const MAX_DELETED = { user: 2_000, organization: 500 };
/** The kinds of note that lead from a key to its creator, and back. */
const BY_KEY = "key-creator";
const BY_MEMBER = "created-key";
/** The notes are deleted with their key. */
const NEVER = Date.UTC(9999, 0);

/** @type {(member: Entity) => string} */
const subjectOf = ({ organizationId, userId }) => JSON.stringify([organizationId, userId]);

/**
 * Only a lookup by the secret is a use. A suspended key can still be listed and deleted.
 * @type {(rows: Rows, model: Model, search: Search) => boolean}
 */
const isUse = (rows, { key }, { where = [] }) => key === "apikey" && where.some(({ field }) => field === rows.entities(key).field("key"));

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
    prune: (db, model, found, search) => (isUse(rows, model, search) ? found.filter((row) => isActiveOwner(db, keys.of(row).referenceId)) : found),
    // Every route that manages keys deletes expired ones, so none has to delete them all.
    maxDeleted: ({ key }, { where = [] }) => (key === "apikey" && where.some(({ field }) => field === keys.field("expiresAt")) ? BATCH_SIZE : undefined),
    observe(tx, { key, before, after }) {
      if ((key !== "user" && key !== "organization") || !before || after) return;
      for (const owned of keys.find(tx, { referenceId: before.id }, MAX_DELETED[key])) keys.remove(tx, owned, key === "organization" ? {} : undefined);
    },
  };
}

/**
 * An organization's key works only while its creator, who knows its secret, could still create it.
 * @type {(rows: Rows, notes: Notes, declaredRoles: Roles) => Extension}
 */
export function keyCreatorExtension(rows, notes, declaredRoles) {
  const [keys, members, users] = ["apikey", "member", "user"].map(rows.entities);

  /** @type {(db: Unchecked, member: Entity, origin: Origin) => boolean} */
  function mayCreate(db, { organizationId, userId }, { roles = declaredRoles }) {
    const held = members.find(db, { organizationId, userId }, 1).flatMap(({ role }) => roleList(role));
    const own = roles.isDynamic ? rows.entities("organizationRole").find(db, { organizationId }) : [];
    return [roles.owner, ...roles.keyCreators, ...rolesThatCreate(own, "apiKey")].some((role) => held.includes(role));
  }

  /** @type {(db: Unchecked, key: Entity, origin: Origin) => boolean} */
  const isUsable = (db, { id, referenceId }, origin) =>
    notes.list(db, BY_KEY, id).every(({ userId }) => {
      const [user] = users.find(db, { id: userId });
      return user && !isBanned(db, user) && mayCreate(db, { organizationId: referenceId, userId }, origin);
    });

  /** @type {(tx: Tx, key: Entity, origin: Origin) => void} */
  function recordCreator(tx, { id, referenceId }, origin) {
    const member = { organizationId: referenceId, userId: origin.keyCreator };
    if (!mayCreate(tx, member, origin)) throw refusal("FORBIDDEN", "INSUFFICIENT_API_KEY_PERMISSIONS", "You are not allowed to create API keys for this organization");
    const memberNote = notes.add(tx, BY_MEMBER, subjectOf(member), { keyId: id }, NEVER);
    notes.add(tx, BY_KEY, id, { userId: member.userId, memberNote }, NEVER);
  }

  /** @type {(tx: Tx, keyId: string) => void} */
  function forgetCreator(tx, keyId) {
    for (const note of notes.list(tx, BY_KEY, keyId)) {
      notes.remove(tx, { rowId: note.memberNote });
      notes.remove(tx, note);
    }
  }

  /**
   * So that they do not return with their creator. Any beyond one batch stay, and are refused.
   * @type {(tx: Tx, member: Entity) => void}
   */
  function deleteKeysOf(tx, member) {
    for (const { keyId } of notes.list(tx, BY_MEMBER, subjectOf(member), BATCH_SIZE)) {
      for (const key of keys.find(tx, { id: keyId })) keys.remove(tx, key);
      forgetCreator(tx, keyId);
    }
  }

  return {
    prune: (db, model, found, search, origin) => (isUse(rows, model, search) ? found.filter((row) => isUsable(db, keys.of(row), origin)) : found),
    observe(tx, { key, before, after, origin }) {
      if (key === "apikey" && after && !before && origin.keyCreator !== undefined) recordCreator(tx, after, origin);
      if (key === "apikey" && before && !after) forgetCreator(tx, before.id);
      // A deleted organization takes all its keys with it.
      if (key !== "member" || !before || !origin.id || origin.path === "/organization/delete") return;
      if (!mayCreate(tx, before, origin)) deleteKeysOf(tx, before);
    },
  };
}
