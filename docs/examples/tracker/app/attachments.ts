import { files, mutation, query, t } from "@flower/sdk";

/** The node applies these rules to every upload and download. Deleting an issue deletes its files. */
export const attachments = files("attachments", {
  maxBytes: 20_000_000,
  fields: { issue: t.id("issues", { onDelete: "cascade" }) },
  indexes: { byIssue: { on: ["issue"], count: true } },
  upload: (_caller, file, db): boolean => db.issues.get(file.issue) !== null,
  read: "users",
});

export const attached = query({ args: { issue: t.id("issues") }, allow: "users" }, (db, { issue }) =>
  db.attachments.byIssue.range({ issue }).take(100).all().map(({ id, name, type, size }) => ({ id, name, type, size })),
);

export const detach = mutation({ args: { file: t.id(attachments) }, allow: "users" }, (tx, { file }) => tx.attachments.delete(file));
