import { action, fault, mutation, query, t } from "@flower/sdk";
import { currentMember, inTeam, isMember, personOf } from "./access";
import { toHex } from "./hex";

const errors = { "no-member": 403 };

export const hashOf = async (key: string) => toHex(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(key)));

// An action, because the result of a mutation would be stored in its receipt.
export const createKey = action({ args: {}, allow: inTeam, errors }, async (ctx) => {
  const key = `trk_${toHex(crypto.getRandomValues(new Uint8Array(24)).buffer)}`;
  await ctx.mutation(storeKey, { subject: personOf(ctx.caller).subject, hash: await hashOf(key), ending: key.slice(-4) });
  return key;
});

export const storeKey = mutation(
  { args: { subject: t.text(), hash: t.text(), ending: t.text() }, internal: true, errors },
  (tx, { subject, hash, ending }) => {
    const owner = tx.members.bySubject.range({ subject }).first() ?? fault.throw("no-member", "You have been removed");
    tx.apiKeys.insert({ owner: owner.id, hash, ending });
  },
);

export const isKey = query(
  { args: { hash: t.text() }, internal: true },
  (db, { hash }) => db.apiKeys.byHash.range({ hash }).first() !== null,
);

export const myKeys = query({ args: {}, allow: isMember }, (db) => {
  const owner = currentMember(db)?.id;
  const keys = owner ? db.apiKeys.byOwner.range({ owner }).all() : [];
  return keys.map(({ id, ending }) => ({ id, ending }));
});

export const revokeKey = mutation(
  {
    args: { key: t.id("apiKeys") },
    allow: (_caller, { key }, db) => {
      const member = currentMember(db);
      return member !== null && db.apiKeys.get(key)?.owner === member.id;
    },
  },
  (tx, { key }) => tx.apiKeys.delete(key),
);
