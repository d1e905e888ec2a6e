// Text indexes, migrations, renamed fields and onDelete rules.
import { migration, query, t, table } from "@flower/sdk";

const projects = table("projects", { name: t.text() }, { indexes: { byName: { search: ["name"] } } });
const issues = table(
  "issues",
  {
    project: t.id(projects, { onDelete: "cascade" }),
    parent: t.id("issues", { onDelete: "clear" }).optional(),
    title: t.text().renamedFrom("name"),
    priority: t.int().optional().renamedFrom("rank"),
    status: t.oneOf("open", "closed"),
  },
  { indexes: { byText: { tokenizer: 2, search: { title: 3 }, on: ["project"] }, byStatus: ["status"] } },
);

declare module "@flower/sdk" {
  interface Schema {
    tables: [typeof projects, typeof issues];
  }
}

// @ts-expect-error: there is no such rule.
t.id(projects, { onDelete: "ignore" });
// @ts-expect-error: the table has no such field.
table("notes", { text: t.text() }, { indexes: { byText: { search: ["body"] } } });

export const find = query({ args: { project: t.id(projects), text: t.text() } }, (db, { project, text }) => {
  const name: string | undefined = db.projects.byName.search(text).first()?.name;
  // @ts-expect-error: every search of this index needs a project.
  db.issues.byText.search(text);
  // @ts-expect-error: there is no such status.
  db.issues.byText.search(text, { project, status: "done" });
  // @ts-expect-error: a text index has no ranges.
  db.issues.byText.range();
  // @ts-expect-error: an ordered index cannot search.
  db.issues.byStatus.search(text);
  const { rows } = db.issues.byText.search(text, { project, status: "open" }).take(20).page({ size: 10 });
  return rows.map(({ title }) => title.concat(name ?? ""));
});

migration("default-priority", issues, (issue, tx) => {
  // @ts-expect-error: a renamed field stays optional.
  issue.priority.toFixed();
  if (issue.status === "closed") tx.issues.delete(issue.id);
  else return { priority: issue.title.length };
});
// @ts-expect-error: priority is a number.
migration("wrong-type", issues, () => ({ priority: "high" }));
// @ts-expect-error: the former name is not a field.
migration("old-name", issues, (issue) => ({ title: issue.name }));
