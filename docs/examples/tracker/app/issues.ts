import { fault, mutation, query, type Tx, t } from "@flower/sdk";
import { notify } from "./notify";

const issue = t.id("issues");
const optionalText = t.text().optional();

/** A page of issues: the best matches of `search`, or else the newest. */
export const issues = query(
  { args: { search: t.text(200).default(""), cursor: optionalText, endCursor: optionalText }, allow: "users" },
  (db, { search, cursor, endCursor }) => {
    const bounds = { cursor, endCursor, size: 20 };
    const page = search.trim() ? db.issues.byText.search(search).page(bounds) : db.issues.range().desc().page(bounds);
    const rows = page.rows.map((row) => ({ ...row, comments: db.comments.byIssue.range({ issue: row.id }).count() }));
    return { rows, cursor: page.cursor };
  },
);

export const openIssue = mutation(
  { args: { title: t.text(200), description: t.text(20_000).default("") }, allow: "users", errors: { "no-title": 422 } },
  (tx, args) => {
    const title = args.title.trim();
    if (!title) throw fault("no-title", "An issue needs a title");
    const issue = tx.issues.insert({ title, description: args.description, closed: false });
    notify.schedule(tx, { issue, title });
    return issue;
  },
);

export const errors = { "no-issue": 404 };

export function requireIssue(tx: Tx, id: string) {
  return tx.issues.get(id) ?? fault.throw("no-issue", "The issue has been deleted");
}

export const setClosed = mutation({ args: { issue, closed: t.bool() }, allow: "users", errors }, (tx, { issue, closed }) =>
  tx.issues.patch(requireIssue(tx, issue).id, { closed }),
);

export const assign = mutation({ args: { issue, member: t.text(255).optional() }, allow: "users", errors }, (tx, { issue, member }) =>
  tx.issues.patch(requireIssue(tx, issue).id, { assignee: member ?? null }),
);

// The schema's `onDelete` rules delete its comments and attachments.
export const removeIssue = mutation({ args: { issue }, allow: "users" }, (tx, { issue }) => tx.issues.delete(issue));
