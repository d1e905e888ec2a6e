import type { Caller, Db } from "@flower/sdk";

/** The team that the identity provider has put the user in. Flower lets the token into no other partition. */
export function teamOf(caller: Caller) {
  const team = caller.claims.partition;
  return typeof team === "string" && /^[a-z0-9][a-z0-9_-]{0,62}$/.test(team) ? team : null;
}

/** Stricter than `allow: "users"`, which would let all users without a team share `_`. */
export const inTeam = (caller: Caller) => teamOf(caller) !== null;

/** The user of a call, as the `members` table describes them. */
export function personOf(caller: Caller) {
  if (caller.kind !== "user") throw new Error("this function needs a user token");
  return { subject: caller.id, name: String(caller.claims.name ?? caller.id).slice(0, 80) };
}

/** The caller's row, which exists once they have opened the page. */
export function currentMember(db: Db) {
  return db.caller.kind === "user" ? db.members.bySubject.range({ subject: db.caller.id }).first() : null;
}
