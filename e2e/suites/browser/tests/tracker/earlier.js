// A release of the tracker from before `body` became `description`, comments had an `authorId`, and attachments were counted.
import { files, mutation, t, table } from "@flower/sdk";

const issue = t.id("issues", { onDelete: "cascade" });

table("issues", { title: t.text(200), body: t.text(20_000), closed: t.bool() });
table("comments", { issue, author: t.text(200), text: t.text(5_000) }, { indexes: { byIssue: { on: ["issue"], count: true } } });
files("attachments", { maxBytes: 20_000_000, fields: { issue }, indexes: { byIssue: ["issue"] }, upload: "users", read: "users" });

export const add = mutation((tx, fields) => {
  const issue = tx.issues.insert({ ...fields, closed: false });
  tx.comments.insert({ issue, author: "Gavin", text: " " });
});
