import { mutation, query, t, table } from "@flower/sdk";

table("documents", { n: t.int(), text: t.text() }, { indexes: { byN: ["n"] } });

export const add = mutation({ args: { from: t.int(), texts: t.list(t.text()) } }, (tx, { from, texts }) => {
  for (const [offset, text] of texts.entries()) tx.documents.insert({ n: from + offset, text });
});

export const get = query({ args: { n: t.int() } }, (db, key) => db.documents.byN.range(key).first()?.text ?? null);
