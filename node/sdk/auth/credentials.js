// Makes a change of password or address end the user's unused links, and the requests that race with
// it. Also keeps track of sign-ups whose address is not verified; links.js has their other half.
//
// The notes on a user are:
// - `link`: an unused link. `row` is its verification, and `signUp` the password and profile that it installs.
// - `change`: a recent change of their password or address.
// - `pending`: they have signed up, and can never have signed in.
// - `contested`: someone has signed up with their unverified address and another password.

import { refusal } from "./rows.js";

/** @import { Tx } from "@flower/sdk" */
/** @import { Notes } from "./notes.js" */
/** @import { Change, Entity, Origin, Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */
/** @import { Unchecked } from "./where.js" */

/** The most unused links of a user. A further one ends the oldest. */
const MAX_LINKS = 100;
const MAX_KEY_LENGTH = 255;
const YEAR_MS = 365 * 86_400_000;

/** @type {(rows: Rows, notes: Notes) => Extension} */
export function credentialExtension(rows, notes) {
  const [users, accounts, sessions, verifications] = ["user", "account", "session", "verification"].map(rows.entities);

  /** @type {(db: Unchecked, userId: string) => Entity | undefined} */
  const credentialOf = (db, userId) => accounts.find(db, { userId }).find(({ providerId }) => providerId === "credential");

  /** @type {(db: Unchecked, kind: string, user: string) => boolean} */
  const has = (db, kind, user) => notes.list(db, kind, user).length > 0;

  /** @type {(tx: Tx, link: Entity) => void} */
  function endLink(tx, link) {
    if (link.row) verifications.remove(tx, { rowId: link.row });
    notes.remove(tx, link);
  }

  /** @type {(tx: Tx, user: string, link: object, expiresAt: number, origin: Origin) => void} */
  function addLink(tx, user, link, expiresAt, origin) {
    checkUnchanged(tx, user, origin);
    const all = notes.list(tx, "link", user);
    const kept = all.filter(({ row }) => !row || tx[verifications.table].get(row)).slice(1 - MAX_LINKS);
    for (const old of all) if (!kept.includes(old)) endLink(tx, old);
    notes.add(tx, "link", user, { ...link, request: origin.id }, expiresAt);
  }

  /**
   * Fails if another request has changed the password or the address since this one began.
   * @type {(tx: Tx, user: string, origin: Origin) => void}
   */
  function checkUnchanged(tx, user, { id, since }) {
    if (since !== undefined && notes.list(tx, "change", user).some(({ rowId, request }) => rowId > since && request !== id)) {
      throw refusal("UNAUTHORIZED", "CREDENTIALS_CHANGED", "The password or the email address has just been changed. Try again.");
    }
  }

  /** @type {(tx: Tx, user: string, origin: Origin) => void} */
  function recordChange(tx, user, origin) {
    const { id, since, sessions: own = [] } = origin;
    checkUnchanged(tx, user, origin);
    for (const link of notes.list(tx, "link", user)) if (link.request !== id) endLink(tx, link);
    // better-auth ends sessions before it changes the password, so these began in between.
    for (const session of since === undefined ? [] : sessions.find(tx, { userId: user })) {
      if (session.rowId > String(since) && !own.includes(session.id)) sessions.remove(tx, session, origin);
    }
    for (const kind of ["change", "contested"]) notes.clear(tx, kind, user);
    // An expired row outlasts every request.
    notes.add(tx, "change", user, { request: id }, tx.now);
  }

  /** @type {(tx: Tx, user: string, origin: Origin) => void} */
  function recordVerification(tx, user, origin) {
    checkUnchanged(tx, user, origin);
    // Nothing says which of the sign-ups was the owner's, so they must reset the password.
    const doubtful = has(tx, "contested", user) && credentialOf(tx, user);
    if (doubtful) accounts.update(tx, doubtful, { password: null }, origin);
    for (const kind of ["pending", "contested"]) notes.clear(tx, kind, user);
    for (const link of notes.list(tx, "link", user)) if (link.signUp) endLink(tx, link);
  }

  /** @type {Record<string, (tx: Tx, change: Change) => void>} */
  const observers = {
    user(tx, { before, after, origin }) {
      if (!before) return;
      if (!after) {
        for (const link of notes.list(tx, "link", before.id)) endLink(tx, link);
        for (const kind of ["change", "pending", "contested"]) notes.clear(tx, kind, before.id);
      } else if (after.email !== before.email) recordChange(tx, after.id, origin);
      else if (after.emailVerified && !before.emailVerified) recordVerification(tx, after.id, origin);
    },
    account(tx, { before, after, origin }) {
      if (before?.password !== after?.password) recordChange(tx, (after ?? before)?.userId, origin);
    },
    session(tx, { before, after, origin }) {
      if (before || !after) return;
      checkUnchanged(tx, after.userId, origin);
      notes.clear(tx, "pending", after.userId);
    },
    verification(tx, { before, after, origin }) {
      if (before || !after) return;
      // Resets and second factors name their user. Magic links and codes go to the address in the request.
      const candidates = Object.entries({ id: after.value, email: origin.email }).filter(([, value]) => value?.length <= MAX_KEY_LENGTH);
      const [owner] = candidates.flatMap(([field, value]) => users.find(tx, { [field]: value }));
      if (owner) addLink(tx, owner.id, { row: after.rowId }, after.expiresAt, origin);
    },
  };

  return {
    observe: (tx, change) => observers[change.key]?.(tx, change),
    reads: {
      /** Row ids increase in commit order, across tables. */
      position: (db) => [sessions, verifications].map(({ table }) => db[table].range().desc().first()?.id ?? "").sort()[1],
      signUp: (db, { user }) => ({ isPending: has(db, "pending", user), hash: credentialOf(db, user)?.password ?? null }),
    },
    writes: {
      addLink: (tx, { user, link, expiresAt, origin }) => addLink(tx, user, link, expiresAt, origin),
      markSignUp(tx, { user, kind }) {
        if (users.find(tx, { id: user })[0]?.emailVerified !== false) return;
        notes.clear(tx, kind, user);
        notes.add(tx, kind, user, {}, tx.now + YEAR_MS);
      },
      /** Returns null if the link has been ended, and otherwise the profile that it installs, if any. */
      openLink(tx, { user, key, isVerification, origin }) {
        if (isVerification && users.find(tx, { id: user })[0]?.emailVerified) return {};
        const link = notes.list(tx, "link", user).find((note) => note.key === key);
        if (!link) return null;
        if (link.hasPassword) notes.clear(tx, "contested", user);
        if (!link.signUp) return {};
        const credential = has(tx, "pending", user) && credentialOf(tx, user);
        if (!credential) return null;
        notes.remove(tx, link);
        accounts.update(tx, credential, { password: link.signUp.hash }, origin);
        // The request may yet fail.
        addLink(tx, user, link, link.expiresAt, origin);
        return { profile: link.signUp.profile };
      },
      /** Replaces a hash with another of the same password, which is no change. */
      rehash(tx, { account, from, to }) {
        for (const found of accounts.find(tx, { id: account, password: from })) accounts.update(tx, found, { password: to });
      },
    },
  };
}
