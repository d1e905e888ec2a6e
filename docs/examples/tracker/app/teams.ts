// A user founds a team or is invited to one. Only these functions write `memberships`, from which tokens get their team.

import { action, type Caller, type Db, fault, mutation, query, type Tx, t } from "@flower/sdk";
import { personOf, teamOf } from "./access";
import { person } from "./schema";

const team = t.text(63);
const subject = t.text(255);

/** Such a user's token is limited to `_`, so these functions run nowhere else. */
export const withoutTeam = (caller: Caller) => teamOf(caller) === null;

const membershipOf = (db: Db, subject: string) => db.memberships.bySubject.range({ subject }).first();

export const teamOfUser = query({ args: { subject }, internal: true }, (db, { subject }) => {
  const membership = membershipOf(db, subject);
  return membership?.state === "ready" ? membership.team : null;
});

export const myState = query({ args: {}, allow: withoutTeam }, (db) => membershipOf(db, personOf(db.caller).subject)?.state ?? "absent");

/** The membership and the job commit together, so a team is never left half created. */
export function enter(tx: Tx, team: string, member: { subject: string; name: string }, isFounder: boolean): void {
  const earlier = membershipOf(tx, member.subject);
  if (earlier?.state === "refused") tx.memberships.delete(earlier.id);
  else if (earlier) throw fault("has-team", "You are already in a team");
  tx.memberships.insert({ subject: member.subject, team, state: "joining" });
  provision.schedule(tx, { team, member, isFounder });
}

export const createTeam = mutation(
  { args: { name: team }, allow: withoutTeam, errors: { "invalid-name": 422, taken: 409, "has-team": 409 } },
  (tx, { name }): void => {
    if (!/^[a-z0-9][a-z0-9_-]*$/.test(name)) throw fault("invalid-name", "Use lowercase letters, digits and hyphens");
    if (tx.teams.byName.range({ name }).first()) throw fault("taken", "That name is taken");
    tx.teams.insert({ name });
    enter(tx, name, personOf(tx.caller), true);
  },
);

export const provision = action(
  { args: { team, member: t.record(person), isFounder: t.bool() }, internal: true, managesPartitions: true, strictRetries: true },
  async (ctx, { team, member, isFounder }) => {
    // A partition that exists without a row in `teams` is someone else's.
    const create = () => ctx.createPartition(team, { quota: { storedBytes: 100_000_000, fileBytes: 1_000_000_000 } });
    const isAllowed = !isFounder || (await ctx.step("create", create));
    if (isAllowed) await ctx.mutation(addMember, { ...member, admin: isFounder }, { partition: team });
    await ctx.mutation(settle, { subject: member.subject, team, isAllowed });
  },
);

export const addMember = mutation({ args: { ...person, admin: t.bool() }, internal: true }, (tx, member) => {
  if (!tx.members.bySubject.range({ subject: member.subject }).first()) tx.members.insert(member);
});

export const settle = mutation({ args: { subject, team, isAllowed: t.bool() }, internal: true }, (tx, { subject, team, isAllowed }) => {
  const membership = membershipOf(tx, subject);
  if (membership?.team === team) tx.memberships.patch(membership.id, { state: isAllowed ? "ready" : "refused" });
});

export const leave = mutation({ args: { subject, team }, internal: true }, (tx, { subject, team }) => {
  const membership = membershipOf(tx, subject);
  if (membership?.team === team) tx.memberships.delete(membership.id);
});
