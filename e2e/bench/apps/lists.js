import { mutation, query, t, table } from "@flower/sdk";

table("notes", { user: t.int(), text: t.text() }, { indexes: { byUser: ["user"] } });

// The users take turns, so the rows of one list are spread over the whole table.
export const fill = mutation({ args: { from: t.int(), to: t.int(), users: t.int() } }, (tx, { from, to, users }) => {
  for (let row = from; row < to; row++) tx.notes.insert({ user: row % users, text: `note ${row} `.padEnd(60, ".") });
});

export const add = mutation({ args: { user: t.int(), text: t.text() } }, (tx, { user, text }) => {
  tx.notes.delete(tx.notes.byUser.range({ user }).first().id);
  tx.notes.insert({ user, text });
});

export const edit = mutation({ args: { user: t.int(), text: t.text() } }, (tx, { user, text }) => {
  tx.notes.patch(tx.notes.byUser.range({ user }).first().id, { text });
});

export const list = query({ args: { user: t.int() } }, (db, { user }) => db.notes.byUser.range({ user }).all());

export const first = query({ args: { user: t.int(), nonce: t.int() } }, (db, { user }) => db.notes.byUser.range({ user }).first());

export const report = query({ args: { nonce: t.int() } }, (_db, { nonce }) => `${nonce}`.padEnd(4_000_000, "."));
