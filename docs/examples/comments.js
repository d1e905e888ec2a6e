// Threaded comments, each with a reply count and the time of its latest reply.
import { derived, fault, mutation, query, t, table } from "@flower/sdk";

const comments = table(
  "comments",
  { parent: t.id("comments").optional(), author: t.text(40), text: t.text(2000), at: t.time() },
  { indexes: { byParent: ["parent", "at"] } },
);

// The number of direct and indirect replies. A new reply recomputes only its ancestors.
const replies = derived(
  "replies",
  { comment: t.id(comments) },
  t.int(0),
  (db, { comment }, get) =>
    db.comments.byParent
      .range({ parent: comment })
      .sum((reply) => 1 + get(replies, { comment: reply.id })),
  { materialize: { each: comments }, index: "byCount" },
);

// The time of the newest comment in this subtree.
const latest = derived("latest", { comment: t.id(comments) }, t.time(), (db, { comment }, get) => {
  let last = db.comments.get(comment).at;
  for (const reply of db.comments.byParent.range({ parent: comment })) {
    last = Math.max(last, get(latest, { comment: reply.id }));
  }
  return last;
}, { materialize: { each: comments } });

// Adds a reply, or starts a thread if there is no parent. Returns the new id.
export const say = mutation(
  {
    args: { parent: t.id(comments).optional(), author: t.text(40), text: t.text(2000) },
    returns: t.id(comments),
    errors: { "no-comment": 404 },
  },
  (tx, { parent, author, text }) => {
    if (parent && !tx.comments.get(parent)) throw fault("no-comment", { data: { parent } });
    return tx.comments.insert({ parent, author, text, at: tx.now });
  },
);

// Removes a comment and all its replies. Returns the number of comments removed.
export const remove = mutation(
  { args: { comment: t.id(comments) }, returns: t.int(1), errors: { "no-comment": 404 } },
  (tx, { comment }) => {
    if (!tx.comments.get(comment)) throw fault("no-comment", { data: { comment } });
    const removed = 1 + tx.get(replies, { comment });
    const waiting = [comment];
    while (waiting.length > 0) {
      const next = waiting.pop();
      for (const { id } of tx.comments.byParent.range({ parent: next })) waiting.push(id);
      tx.comments.delete(next);
    }
    return removed;
  },
);

// Lists the threads, or the replies to `parent`, most recently active first.
export const list = query({ args: { parent: t.id(comments).optional() } }, (db, { parent }) =>
  db.comments.byParent
    .range({ parent: parent ?? null })
    .all()
    .map((comment) => ({
      ...comment,
      replies: db.get(replies, { comment: comment.id }),
      latest: db.get(latest, { comment: comment.id }),
    }))
    .sort((a, b) => b.latest - a.latest),
);

// The comments with the most replies. Reads only `n` index entries.
export const busiest = query({ args: { n: t.int(1, 100).optional() } }, (db, { n }) =>
  db.replies.byCount.range().desc().take(n ?? 10).all(),
);
