import { type Db, fault, mutation, query, type Tx, t } from "@flower/sdk";
import { notify } from "./notify";

const id = t.id("issues");
const title = t.text(200);
const description = t.text(20_000);
const cursor = t.text().optional();

export const errors = { "no-issue": 404 };

export function requireIssue(tx: Tx, id: string) {
  return tx.issues.get(id) ?? fault.throw("no-issue", "The issue has been deleted");
}

const requireTitle = (title: string) => title.trim() || fault.throw("no-title", "An issue needs a title");

const countsOf = (db: Db, issue: string) => ({
  comments: db.comments.byIssue.range({ issue }).count(),
  attachments: db.attachments.byIssue.range({ issue }).count(),
});

/** A page of issues: the best matches of `search`, or else the newest. */
export const issues = query(
  { args: { search: t.text(200).default(""), cursor, endCursor: cursor }, allow: "users" },
  (db, { search, cursor, endCursor }) => {
    const bounds = { cursor, endCursor, size: 20 };
    const page = search.trim() ? db.issues.byText.search(search).page(bounds) : db.issues.range().desc().page(bounds);
    return { rows: page.rows.map((row) => ({ ...row, ...countsOf(db, row.id) })), cursor: page.cursor };
  },
);

/** One issue; null if it has been deleted. */
export const issue = query({ args: { issue: id }, allow: "users" }, (db, { issue }) => {
  const row = db.issues.get(issue);
  return row && { ...row, ...countsOf(db, issue) };
});

export const openIssue = mutation(
  { args: { title, description: description.default("") }, allow: "users", errors: { "no-title": 422 } },
  (tx, args) => {
    const title = requireTitle(args.title);
    const issue = tx.issues.insert({ title, description: args.description, closed: false });
    notify.schedule(tx, { issue, title });
    return issue;
  },
);

/** Changes only the given fields, so that it does not undo a teammate's edit of the other. */
export const editIssue = mutation(
  { args: { issue: id, ...t.partial({ title, description }) }, allow: "users", errors: { ...errors, "no-title": 422 } },
  (tx, { issue, ...changes }) => {
    if (changes.title !== undefined) changes.title = requireTitle(changes.title);
    tx.issues.patch(requireIssue(tx, issue).id, changes);
  },
);

export const setClosed = mutation({ args: { issue: id, closed: t.bool() }, allow: "users", errors }, (tx, { issue, closed }) =>
  tx.issues.patch(requireIssue(tx, issue).id, { closed }),
);

export const assign = mutation({ args: { issue: id, member: t.text(255).optional() }, allow: "users", errors }, (tx, { issue, member }) =>
  tx.issues.patch(requireIssue(tx, issue).id, { assignee: member ?? null }),
);

// The schema's `onDelete` rules delete its comments and attachments.
export const removeIssue = mutation({ args: { issue: id }, allow: "users" }, (tx, { issue }) => tx.issues.delete(issue));
