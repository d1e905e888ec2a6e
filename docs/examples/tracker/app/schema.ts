import { t, table } from "@flower/sdk";
import type { attachments } from "./attachments";

// The first three tables are used only in `_`. Each team has its own rows of the others, in its partition.
export const teams = table("teams", { name: t.text(63) }, { indexes: { byName: { on: ["name"], unique: true } } });

export const memberships = table(
  "memberships",
  { subject: t.text(255), team: t.text(63), state: t.oneOf("joining", "ready", "refused") },
  { indexes: { bySubject: { on: ["subject"], unique: true } } },
);

export const invitations = table(
  "invitations",
  { team: t.text(63), hash: t.text(64), expiresAt: t.time() },
  { indexes: { byHash: { on: ["hash"], unique: true } }, expires: "expiresAt" },
);

export const person = { subject: t.text(255), name: t.text(80) };

export const members = table(
  "members",
  { ...person, admin: t.bool() },
  { indexes: { bySubject: { on: ["subject"], unique: true } } },
);

export const issues = table(
  "issues",
  {
    title: t.text(200),
    description: t.text(20_000).renamedFrom("body"),
    closed: t.bool(),
    assignee: t.id(members, { onDelete: "clear" }).optional(),
  },
  { indexes: { byText: { search: { title: 3, description: 1 } } } },
);

export const comments = table(
  "comments",
  {
    issue: t.id(issues, { onDelete: "cascade" }),
    author: t.id(members, { onDelete: "clear" }).optional(),
    text: t.text(5_000),
  },
  { indexes: { byIssue: { on: ["issue"], count: true } } },
);

export const apiKeys = table(
  "apiKeys",
  { owner: t.id(members, { onDelete: "cascade" }), hash: t.text(64), ending: t.text(4) },
  { indexes: { byHash: { on: ["hash"], unique: true }, byOwner: ["owner"] } },
);

declare module "@flower/sdk" {
  interface Schema {
    tables: [typeof teams, typeof memberships, typeof invitations, typeof members, typeof issues, typeof comments, typeof apiKeys, typeof attachments];
  }
}
