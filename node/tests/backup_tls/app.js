import { mutation, query, t, table, timer } from "@flower/sdk";

table("notes", { value: t.int() });
table("blobs", { text: t.text(300_000) });

const later = timer("later", { args: {} }, () => {});

export const add = mutation({ args: { padding: t.text(8_000).optional() } }, (tx) => {
  later.set(tx, {}, { afterMs: 86_400_000 });
  return tx.notes.insert({ value: 1 });
});

export const wipe = mutation({ args: {} }, (tx) => {
  for (const row of tx.notes.range().all()) tx.notes.delete(row.id);
});

export const fill = mutation({ args: {} }, (tx) => tx.blobs.insert({ text: "x".repeat(250_000) }));

export const count = query({ args: {} }, (db) => db.notes.range().count());
