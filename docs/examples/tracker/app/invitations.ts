import { action, fault, mutation, query, t } from "@flower/sdk";
import { inTeam, personOf } from "./access";
import { toHex } from "./hex";
import { hashOf } from "./keys";
import { person } from "./schema";
import { enter, withoutTeam } from "./teams";

const WEEK_MS = 7 * 24 * 60 * 60 * 1000;
const hash = t.text(64);
const errors = { "no-invitation": 404, "has-team": 409 };

/** Returns a code that lets one user into the team. Only its hash is stored. */
export const invite = action({ args: {}, allow: inTeam, managesPartitions: true, errors: { "no-admin": 403 } }, async (ctx) => {
  if (!(await ctx.query(isAdmin, { subject: personOf(ctx.caller).subject }))) throw fault("no-admin", "Only an admin can invite");
  const code = toHex(crypto.getRandomValues(new Uint8Array(16)).buffer);
  await ctx.mutation(storeInvitation, { team: ctx.partition, hash: await hashOf(code) }, { partition: "_" });
  return code;
});

export const isAdmin = query(
  { args: { subject: t.text() }, internal: true },
  (db, { subject }) => db.members.bySubject.range({ subject }).first()?.admin === true,
);

export const storeInvitation = mutation({ args: { team: t.text(63), hash }, internal: true }, (tx, invitation) => {
  tx.invitations.insert({ ...invitation, expiresAt: tx.now + WEEK_MS });
});

export const joinTeam = action({ args: { code: t.text(100) }, allow: withoutTeam, errors }, async (ctx, { code }) =>
  ctx.mutation(useInvitation, { hash: await hashOf(code.trim()), member: personOf(ctx.caller) }),
);

export const useInvitation = mutation({ args: { hash, member: t.record(person) }, internal: true, errors }, (tx, { hash, member }) => {
  const invitation = tx.invitations.byHash.range({ hash }).first();
  if (!invitation || invitation.expiresAt <= tx.now) throw fault("no-invitation", "The invitation is invalid, used or expired");
  tx.invitations.delete(invitation.id);
  enter(tx, invitation.team, member, false);
});
