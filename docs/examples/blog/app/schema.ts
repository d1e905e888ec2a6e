import { derived, t, table } from "@flower/sdk";

export const users = table(
  "users",
  { subject: t.text(255), name: t.text(80) },
  { indexes: { bySubject: { on: ["subject"], unique: true } } },
);

export const draft = { title: t.text(120), body: t.text(20_000), tags: t.list(t.text(30), 5).default([]) };

export const articles = table(
  "articles",
  { ...draft, slug: t.text(), author: t.id(users), publishedAt: t.time() },
  {
    indexes: {
      bySlug: { on: ["author", "slug"], unique: true },
      // One entry per tag, and a maintained count for each tag.
      byTag: { on: ["tags"], count: true },
    },
  },
);

export const favourites = table(
  "favourites",
  { article: t.id(articles), user: t.id(users) },
  { indexes: { byArticle: { on: ["article", "user"], unique: true, count: true } } },
);

export const tags = table("tags", { name: t.text(30) }, { indexes: { byName: { on: ["name"], unique: true } } });

export const tagUse = derived(
  "tagUse",
  { tag: t.id(tags) },
  t.int(),
  (db, { tag }) => {
    const row = db.tags.get(tag);
    return row ? db.articles.byTag.range({ tags: row.name }).count() : 0;
  },
  { materialize: { each: tags }, index: "byCount" },
);

declare module "@flower/sdk" {
  interface Schema {
    tables: [typeof users, typeof articles, typeof favourites, typeof tags];
    derived: [typeof tagUse];
  }
}
