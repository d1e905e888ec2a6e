import { fault, mutation, query, t } from "@flower/sdk";
import slugify from "slugify";
import { purgeFavourites } from "./favourites";
import { articles, draft } from "./schema";
import { currentUser, ensureUser } from "./users";

const optionalText = t.text().optional();

// This query does not read the caller, so all readers share its evaluation.
export const feed = query(
  { args: { tag: optionalText, cursor: optionalText, endCursor: optionalText }, allow: "anyone" },
  (db, { tag, cursor, endCursor }) => {
    const range = tag ? db.articles.byTag.range({ tags: tag }) : db.articles.range();
    const page = range.desc().page({ cursor, endCursor, size: 5 });
    const rows = page.rows.map((article) => ({
      ...article,
      authorName: db.users.get(article.author)?.name,
      favourites: db.favourites.byArticle.range({ article: article.id }).count(),
    }));
    return { rows, cursor: page.cursor };
  },
);

export const popularTags = query({ args: {}, allow: "anyone" }, (db) =>
  db.tagUse.byCount
    .range({ value: { gt: 0 } })
    .desc()
    .take(10)
    .all()
    .map(({ tag, value }) => ({ name: db.tags.get(tag)?.name, count: value })),
);

export const publish = mutation({ args: draft, allow: "users", errors: { "no-title": 422 } }, (tx, args) => {
  const title = args.title.trim();
  if (!title) throw fault("no-title", "An article needs a title");
  const tags = [...new Set(args.tags.map((tag) => tag.trim().toLowerCase()).filter(Boolean))];
  for (const name of tags) if (!tx.tags.byName.range({ name }).first()) tx.tags.insert({ name });
  const slug = slugify(title, { lower: true, strict: true }) || title;
  return tx.articles.insert({ title, body: args.body, tags, slug, author: ensureUser(tx), publishedAt: tx.now });
});

export const unpublish = mutation(
  {
    args: { article: t.id(articles) },
    allow: (_caller, { article }, db) => {
      const user = currentUser(db);
      return user !== null && db.articles.get(article)?.author === user.id;
    },
  },
  (tx, { article }) => {
    tx.articles.delete(article);
    purgeFavourites.set(tx, { article });
  },
);
