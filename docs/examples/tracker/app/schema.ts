import type { AuthTenantMemberTable } from "@flower/auth";
import { t, table } from "@flower/sdk";
import type { attachments } from "./attachments";

// Each team has its own rows, in its partition.
export const issues = table(
  "issues",
  {
    title: t.text(200),
    description: t.text(20_000).renamedFrom("body"),
    closed: t.bool(),
    /** A user's id. */
    assignee: t.text(255).optional(),
  },
  { indexes: { byText: { search: { title: 3, description: 1 } } } },
);

export const comments = table(
  "comments",
  {
    issue: t.id(issues, { onDelete: "cascade" }),
    author: t.text(200),
    /** The user who may delete it, besides the admins. */
    authorId: t.text(255).optional(),
    text: t.text(5_000),
  },
  { indexes: { byIssue: { on: ["issue"], count: true } } },
);

export const apiKeys = table("apiKeys", { hash: t.text(64), ending: t.text(4) }, { indexes: { byHash: { on: ["hash"], unique: true } } });

declare module "@flower/sdk" {
  interface Schema {
    tables: [typeof issues, typeof comments, typeof apiKeys, typeof attachments, AuthTenantMemberTable];
  }
}
