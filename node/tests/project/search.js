// The application of search.mjs.
import { mutation, query, t, table } from "@flower/sdk";

const fields = { project: t.text(), status: t.oneOf("open", "closed"), title: t.text(), body: t.text().optional(), tags: t.list(t.text()) };
table("issues", fields, { indexes: { byText: { search: { title: 3, body: 1, tags: 2 }, on: ["project"] } } });

const cursor = t.text().optional();

/** Inserts rows without an id, deletes those with only an id, and replaces the others. */
export const write = mutation({ args: { rows: t.list(t.json()) } }, (tx, { rows }) =>
  rows.map(({ id, ...row }) => {
    if (id === undefined) return tx.issues.insert(row);
    if (row.project === undefined) tx.issues.delete(id);
    else tx.issues.patch(id, { body: null, ...row });
    return id;
  }),
);

export const page = query({ args: { text: t.text(), where: t.json(), cursor, endCursor: cursor, size: t.int() } }, (db, { text, where, ...options }) => {
  const { rows, cursor } = db.issues.byText.search(text, where).page(options);
  return { ids: rows.map((row) => row.id), cursor };
});

export const pageOfAny = query({ args: { text: t.text(), where: t.json(), cursor, endCursor: cursor, size: t.int() } }, (db, { text, where, ...options }) => {
  const { rows, cursor } = db.issues.byText.searchAny(text, where).page(options);
  return { ids: rows.map((row) => row.id), cursor };
});

export const titlesOfAny = query({ args: { text: t.text(), where: t.json() } }, (db, { text, where }) =>
  db.issues.byText.searchAny(text, where).all().map((row) => row.title),
);

export const titles = query({ args: { project: t.text(), text: t.text(), n: t.int().optional() } }, (db, { project, text, n }) => {
  const results = db.issues.byText.search(text, { project });
  return (n === undefined ? results : results.take(n)).all().map((row) => row.title);
});

export const insertAndFind = mutation({ args: { project: t.text(), title: t.text(), fail: t.bool() } }, (tx, { project, title, fail }) => {
  tx.issues.insert({ project, status: "open", title, tags: [] });
  const found = tx.issues.byText.search(title, { project }).first()?.title;
  if (fail) throw new Error(`found ${found}`);
  return found;
});

const MISUSES = {
  "no text": (index) => index.search(7, { project: "a" }),
  "no scope": (index) => index.search("a").all(),
  "unknown field": (index) => index.search("a", { project: "a", colour: "red" }).all(),
  "wrong type": (index) => index.search("a", { project: 7 }).all(),
  "undefined value": (index) => index.search("a", { project: "a", status: undefined }),
  length: (index) => index.search("a", { project: "a" }).length,
  returned: (index) => ({ results: index.search("a", { project: "a" }) }),
};
export const misuse = query({ args: { how: t.text() } }, (db, { how }) => MISUSES[how](db.issues.byText));
