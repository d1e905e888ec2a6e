import { mutation, query, t } from "@flower/sdk";
import { errors, requireIssue } from "./issues";

const issue = t.id("issues");

/** The latest 100 comments, oldest first. */
export const comments = query({ args: { issue }, allow: "users" }, (db, { issue }) =>
  db.comments.byIssue.range({ issue }).desc().take(100).all().toReversed(),
);

export const addComment = mutation({ args: { issue, text: t.text(5_000) }, allow: "users", errors }, (tx, { issue, text }) =>
  tx.comments.insert({ issue: requireIssue(tx, issue).id, author: String(tx.caller.claims.name ?? "Service"), text }),
);
