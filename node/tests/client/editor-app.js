import { fault, mutation, query, queue, t, table } from "@flower/sdk";

table("edits", { doc: t.text(), text: t.text() }, { indexes: { byDoc: ["doc"] } });
table("settings", { doc: t.text() });
const cursor = t.text().optional();
const edit = { doc: t.text(), text: t.text() };

export const save = mutation({ args: edit, allow: "users", errors: { empty: 422 } }, (tx, row) => {
  if (row.text === "") throw fault("empty");
  tx.edits.insert(row);
  return row.text;
});
export const history = query({ args: { doc: t.text() }, allow: "users" }, (db, { doc }) => Array.from(db.edits.byDoc.range({ doc }), ({ text }) => text));
export const me = query({ allow: "users" }, (db) => db.caller.id);

// The range of `selected` depends on a row.
export const select = mutation((tx, { doc }) => tx.settings.insert({ doc }));
export const selected = query({ args: { cursor, endCursor: cursor }, allow: "users" }, (db, page) =>
  db.edits.byDoc.range({ doc: db.settings.range().desc().first().doc }).page({ ...page, size: 2 }),
);

export const sync = queue("sync", { body: { text: t.text() }, backoffMs: 3_600_000 });
export const send = mutation((tx, { text, ...options }) => sync.send(tx, { text }, options));
export const peek = query((db, { key }) => sync.get(db, key));
export const forgetful = mutation((tx) => void tx.edits.insert({ doc: "forgetful", text: "done" }));
export const finish = mutation((tx, { lease }) => sync.ack(tx, lease));
