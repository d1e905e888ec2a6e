// Expiry, offsets, merges and searches for any word.
import { query, t, table } from "@flower/sdk";

const fields = { author: t.text(), at: t.time(), until: t.time().optional(), title: t.text() };
const posts = table("posts", fields, {
  expires: "until",
  indexes: { byAuthor: ["author", "at"], byText: { search: ["title"], on: ["author"] } },
});
// @ts-expect-error: a text is not a time.
table("drafts", fields, { expires: "title" });
// @ts-expect-error: the table has no such field.
table("drafts", fields, { expires: "ends" });

declare module "@flower/sdk" {
  interface Schema {
    tables: [typeof posts];
  }
}

export const feed = query({ args: { authors: t.list(t.text()) } }, (db, { authors }) => {
  // @ts-expect-error: the index has no such field.
  db.posts.byAuthor.merge([{ title: "a" }]);
  // @ts-expect-error: every search of this index needs an author.
  db.posts.byText.searchAny("why");
  const best: string | undefined = db.posts.byText.searchAny("why", { author: authors[0] }).first()?.title;
  const merged = db.posts.byAuthor.merge(authors.map((author) => ({ author, at: { lt: db.now } })));
  const { rows } = merged.desc().skip(20).page({ size: 20 });
  return rows.map(({ title }) => title.concat(best ?? ""));
});
