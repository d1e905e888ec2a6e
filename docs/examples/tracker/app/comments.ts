import { fault, mutation, query, t } from "@flower/sdk";
import { isAdmin } from "./auth";
import { errors, requireIssue } from "./issues";

const issue = t.id("issues");
const cursor = t.text().optional();

/** A page of an issue's comments, newest first. */
export const comments = query({ args: { issue, cursor, endCursor: cursor }, allow: "users" }, (db, { issue, cursor, endCursor }) =>
  db.comments.byIssue.range({ issue }).desc().page({ cursor, endCursor, size: 50 }),
);

export const addComment = mutation(
  { args: { issue, text: t.text(5_000) }, allow: "users", errors: { ...errors, "no-text": 422 } },
  (tx, args) => {
    const text = args.text.trim() || fault.throw("no-text", "A comment needs text");
    const author = String(tx.caller.claims.name ?? "Service");
    return tx.comments.insert({ issue: requireIssue(tx, args.issue).id, author, authorId: tx.caller.id, text });
  },
);

export const removeComment = mutation(
  { args: { comment: t.id("comments") }, allow: "users", errors: { "not-author": 403 } },
  (tx, { comment }) => {
    const row = tx.comments.get(comment);
    if (row && row.authorId !== tx.caller.id && !isAdmin(tx.caller)) {
      throw fault("not-author", "Only its author or an admin can delete a comment");
    }
    return tx.comments.delete(comment);
  },
);
