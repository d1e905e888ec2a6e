import { fault, mutation, query, t, timer } from "@flower/sdk";
import { articles } from "./schema";
import { currentUser, ensureUser } from "./users";

const BATCH = 200;
const args = { article: t.id(articles) };

export const isFavourite = query({ args, allow: "users" }, (db, { article }) => {
  const user = currentUser(db);
  return user !== null && db.favourites.byArticle.range({ article, user: user.id }).first() !== null;
});

export const setFavourite = mutation(
  { args: { ...args, on: t.bool() }, allow: "users", errors: { "no-article": 404 } },
  (tx, { article, on }) => {
    if (!tx.articles.get(article)) throw fault("no-article", "The article has been deleted");
    const user = ensureUser(tx);
    const existing = tx.favourites.byArticle.range({ article, user }).first();
    if (on && !existing) tx.favourites.insert({ article, user });
    if (!on && existing) tx.favourites.delete(existing.id);
  },
);

// A popular article has more favourites than one mutation may delete.
export const purgeFavourites = timer("purgeFavourites", { args }, (tx, { article }): void => {
  const batch = tx.favourites.byArticle.range({ article }).take(BATCH).all();
  for (const { id } of batch) tx.favourites.delete(id);
  if (batch.length === BATCH) purgeFavourites.set(tx, { article });
});
