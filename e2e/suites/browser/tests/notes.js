// The application of the console's tests of data and operations.
import { derived, fault, mutation, query, queue, t, table, timer } from "@flower/sdk";

const fields = {
  n: t.int(),
  title: t.text().optional(),
  note: t.text().optional(),
  at: t.time().optional(),
  extra: t.json().optional(),
  place: t.record({ city: t.text() }).optional(),
};
const notes = table("notes", fields, { indexes: { byN: ["n"] } });
table("documents", { text: t.text() });
table("authLog", { line: t.text() });

derived("year", { at: t.time() }, t.int(), (_db, { at }) => new Date(at).getUTCFullYear());

export const edit = mutation({ args: { id: t.id(notes), ...t.partial(fields) } }, (tx, { id, ...changes }) => tx.notes.patch(id, changes));

export const note = query({ args: { id: t.id(notes) } }, (db, { id }) => db.notes.get(id));

export const teens = query({ args: {} }, (db) => db.notes.byN.range({ n: { gt: 12, lte: 19 } }).all().length);

export const refuse = mutation({ args: {}, errors: { refused: 409 } }, () => {
  throw fault("refused", { message: "no", data: { reason: `${"long ".repeat(60)}END` } });
});

export const mail = queue("mail", { body: { text: t.text() } });

export const send = mutation({ args: { text: t.text() } }, (tx, body) => mail.send(tx, body));

const doomed = timer("doomed", { args: { text: t.text() }, attempts: 1 }, (_tx, { text }) => {
  throw new Error(`cannot do ${text}`);
});

export const doom = mutation({ args: { text: t.text() } }, (tx, args) => doomed.set(tx, args));
