import type { Caller, Db } from "@flower/sdk";

/** The team in the user's token. Flower lets the token into no other partition. */
export function teamOf(caller: Caller) {
  const team = caller.claims.partition;
  return typeof team === "string" ? team : null;
}

/** For actions, whose rules have no `db`. `allow: "users"` would let all users without a team share `_`. */
export const inTeam = (caller: Caller) => teamOf(caller) !== null;

/** For everything else. It stops holding when the member is removed, although their token is still valid. */
export const isMember = (_caller: Caller, _args: unknown, db: Db): boolean => currentMember(db) !== null;

/** The user of a call, as the `members` table describes them. */
export function personOf(caller: Caller) {
  if (caller.kind !== "user") throw new Error("this function needs a user token");
  return { subject: caller.id, name: String(caller.claims.name ?? caller.id).slice(0, 80) };
}

/** The caller's row in this team. */
export function currentMember(db: Db) {
  return db.caller.kind === "user" ? db.members.bySubject.range({ subject: db.caller.id }).first() : null;
}
