import { action, mutation, query, t } from "@flower/sdk";
import { isAdmin } from "./auth";
import { toHex } from "./hex";

export const hashOf = async (key: string) => toHex(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(key)));

// An action, because the result of a mutation would be stored in its receipt.
export const createKey = action({ args: {}, allow: isAdmin }, async (ctx) => {
  const key = `trk_${toHex(crypto.getRandomValues(new Uint8Array(24)).buffer)}`;
  await ctx.mutation(storeKey, { hash: await hashOf(key), ending: key.slice(-4) });
  return key;
});

export const storeKey = mutation({ args: { hash: t.text(), ending: t.text() }, internal: true }, (tx, key) => {
  tx.apiKeys.insert(key);
});

export const isKey = query(
  { args: { hash: t.text() }, internal: true },
  (db, { hash }) => db.apiKeys.byHash.range({ hash }).first() !== null,
);

export const keys = query({ args: {}, allow: isAdmin }, (db) => db.apiKeys.range().take(100).all().map(({ id, ending }) => ({ id, ending })));

export const revokeKey = mutation({ args: { key: t.id("apiKeys") }, allow: isAdmin }, (tx, { key }) => tx.apiKeys.delete(key));
