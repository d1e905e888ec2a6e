import { mutation, query, t, table } from "@flower/sdk";

table("posts", { n: t.int(), text: t.text() }, { indexes: { byText: { search: ["text"] } } });

export const add = mutation({ args: { from: t.int(), texts: t.list(t.text()) } }, (tx, { from, texts }) => {
  for (const [offset, text] of texts.entries()) tx.posts.insert({ n: from + offset, text });
});

// `nonce` only defeats the query cache.
export const top = query({ args: { text: t.text(), nonce: t.int() } }, (db, { text }) =>
  db.posts.byText.search(text).take(20).all().map((/** @type {{ n: number }} */ post) => post.n),
);
