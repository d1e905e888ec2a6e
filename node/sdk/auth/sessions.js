// Sessions that end because of something else: a new session that replaces them, or a change of the
// administrator who impersonates their user. Also what the session of a guest cannot do.

import { refusal } from "./rows.js";

/** @import { Node } from "./node.js" */
/** @import { Notes } from "./notes.js" */
/** @import { Entity, Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */

/** The routes that end their caller's session, and set the cookie of a new one. */
const REPLACING = /^\/(change-password$|two-factor\/)/;
/** The new cookie reaches the browser within this time, or not at all. */
const REPLACEMENT_MS = 60_000;
/** The models whose rows grant rights that no access rule ties to a guest's token. */
const GRANTING = ["organization", "member", "apikey"];

/** @type {(db: { now: number }, user: Entity) => boolean} */
export const isBanned = (db, { banned, banExpires }) => Boolean(banned) && !(banExpires && banExpires < db.now);

/** @type {(rows: Rows, notes: Notes) => Extension} */
export function sessionExtension(rows, notes) {
  const sessions = rows.entities("session");
  return {
    reads: { replacedUntil: (db, { token }) => notes.list(db, "replaced", token)[0]?.expiresAt ?? 0 },
    observe(tx, { key, before, after, origin }) {
      if (key === "session" && before && !after && before.token === origin.token && REPLACING.test(origin.path ?? "")) {
        notes.add(tx, "replaced", before.token, {}, tx.now + REPLACEMENT_MS);
      }
      if (key === "user" && before && rows.has("session", "impersonatedBy") && (!after || isBanned(tx, after) || after.role !== before.role)) {
        for (const session of sessions.find(tx, { impersonatedBy: before.id })) sessions.remove(tx, session, origin);
      }
    },
  };
}

/**
 * A guest of the anonymous plugin gets no organization, membership or API key by asking. A hook could not
 * check that, because it does not see the session that the bearer plugin finds.
 * @type {(rows: Rows) => Extension}
 */
export function guestExtension(rows) {
  const [sessions, users] = ["session", "user"].map(rows.entities);
  return {
    observe(tx, { key, before, origin: { token } }) {
      if (before || !token || !GRANTING.includes(key)) return;
      if (sessions.find(tx, { token }).some(({ userId }) => users.find(tx, { id: userId })[0]?.isAnonymous)) {
        throw refusal("FORBIDDEN", "GUEST_NOT_ALLOWED", "A guest cannot do this. Sign up first, or let an action do it for the guest through authApi.");
      }
    },
  };
}

/**
 * Corrects the response to a request that was sent before the cookie of a new session arrived.
 * better-auth would delete that cookie. `sessionToken` asks again after this code.
 * @type {(response: Response, route: string, node: Node) => Promise<Response>}
 */
export async function keepNewSession(response, route, node) {
  const { token } = node.origin;
  const cookies = response.headers.getSetCookie();
  const deletesCookies = cookies.length > 0 && cookies.every((cookie) => /^[^=]*=;/.test(cookie));
  if (!token || route === "/sign-out" || !(deletesCookies || response.status === 401)) return response;
  if ((await node.read({ op: "replacedUntil", token })) <= Date.now()) return response;
  if (route === "/token") return Response.json({ code: "SESSION_REPLACED", message: "The session has just been replaced. Try again with the new one." }, { status: 401 });
  if (deletesCookies) response.headers.delete("set-cookie");
  return response;
}
