import { action, mutation, query, t } from "@flower/sdk";
import { currentMember, isMember } from "./access";
import { leave } from "./teams";

export const members = query({ args: {}, allow: isMember }, (db) =>
  db.members.range().take(1_000).all().map(({ id, name, admin }) => ({ id, name, admin })),
);

/** The id of the caller's row. */
export const me = query({ args: {}, allow: isMember }, (db) => currentMember(db)?.id ?? null);

// The schema's `onDelete` rules unassign their issues and delete their API keys.
export const removeMember = mutation(
  { args: { member: t.id("members") }, allow: (_caller, _args, db) => currentMember(db)?.admin === true },
  (tx, { member }): boolean => {
    const subject = tx.members.get(member)?.subject;
    if (subject) endMembership.schedule(tx, { subject });
    return tx.members.delete(member);
  },
);

/** Takes the team out of the user's next tokens. */
export const endMembership = action({ args: { subject: t.text() }, internal: true, managesPartitions: true }, (ctx, { subject }) =>
  ctx.mutation(leave, { subject, team: ctx.partition }, { partition: "_" }),
);
