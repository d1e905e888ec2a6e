import { mutation, query, t } from "@flower/sdk";
import { currentMember, inTeam, personOf } from "./access";
import { person } from "./schema";

export const members = query({ args: {}, allow: inTeam }, (db) =>
  db.members.range().take(1_000).all().map(({ id, name, admin }) => ({ id, name, admin })),
);

/** Adds the caller to the list of members if necessary, and returns their id. */
export const join = mutation(
  { args: {}, allow: inTeam },
  (tx) => currentMember(tx)?.id ?? tx.members.insert({ ...personOf(tx.caller), admin: false }),
);

export const addAdmin = mutation({ args: person, internal: true }, (tx, { subject, name }) => {
  const member = tx.members.bySubject.range({ subject }).first();
  if (member) tx.members.patch(member.id, { admin: true });
  else tx.members.insert({ subject, name, admin: true });
});

// The schema's `onDelete` rules unassign their issues and delete their API keys.
export const removeMember = mutation(
  { args: { member: t.id("members") }, allow: (_caller, _args, db) => currentMember(db)?.admin === true },
  (tx, { member }) => tx.members.delete(member),
);
