// The application of optimistic.mjs.
import { action, fault, mutation, query, t, table } from "@flower/sdk";

table("todos", { list: t.text(), text: t.text() }, { indexes: { byList: ["list"] } });
const [list, cursor] = [t.text(), t.text().optional()];

/** Rejects a text that starts with "bad", and ignores "skipped". */
export const add = mutation({ args: { list, text: t.text() }, errors: { bad: 422 } }, (tx, row) => {
  if (row.text.startsWith("bad")) throw fault("bad");
  if (row.text !== "skipped") tx.todos.insert(row);
});

// Makes a watch differ from an earlier one.
const late = t.bool().optional();

export const texts = query({ args: { list, late }, errors: { locked: 403 } }, (db, { late: _, ...args }) => {
  const all = db.todos.byList.range(args).all().map(({ text }) => text);
  if (all.includes("lock")) throw fault("locked");
  return all;
});

export const count = query({ args: { list, late } }, (db, { late: _, ...args }) => db.todos.byList.range(args).all().length);

export const paged = query({ args: { list, cursor, endCursor: cursor } }, (db, { list, ...page }) =>
  db.todos.byList.range({ list }).page({ ...page, size: 2 }),
);

export const addLater = action({ args: { list, text: t.text() }, errors: { bad: 422 } }, (ctx, row) => ctx.mutation(add, row));
