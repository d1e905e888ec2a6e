import { derived, mutation, t, table } from "@flower/sdk";

const posts = table("posts", { topic: t.text(), day: t.int(), tags: t.list(t.text()), body: t.text() }, { indexes: { byDay: ["day"] } });
table("notes", { post: t.id(posts), stars: t.int() }, { indexes: { byPost: ["post"] } });

const stars = derived("stars", { post: t.id(posts) }, t.int(), (db, key) => db.notes.byPost.range(key).sum((note) => note.stars));
derived("score", { post: t.id(posts) }, t.int(), (db, key, get) => get(stars, key) + db.posts.get(key.post).day, { materialize: { each: posts } });

const word = () => `w${Math.floor(3000 * Math.random() ** 2).toString(36)}`;

// One post in twenty is thirty times as long as the others.
export const post = mutation({ args: { count: t.int(), words: t.int() } }, (tx, { count, words }) => {
  for (let n = 0; n < count; n++) {
    const body = Array.from({ length: Math.random() < 0.05 ? 30 * words : words }, word).join(" ");
    const id = tx.posts.insert({ topic: word(), day: n % 30, tags: Array.from({ length: n % 4 }, word), body });
    if (n % 3 === 0) tx.notes.insert({ post: id, stars: n % 5 });
  }
});

table("events", { n: t.int() });
export const log = mutation({ args: { count: t.int() } }, (tx, { count }) => {
  for (let n = 0; n < count; n++) tx.events.insert({ n });
});
export const forget = mutation((tx) => {
  for (const row of tx.events.range().take(500)) tx.events.delete(row.id);
});
