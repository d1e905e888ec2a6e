import { derived, mutation, query, t, table } from "@flower/sdk";

table("notes", { owner: t.text(), text: t.text() }, { indexes: { byOwner: ["owner"] } });
const texts = (range) => range.all().map(({ text }) => text);
const own = (db, owner = db.caller.id) => texts(db.notes.byOwner.range({ owner }));
const owner = derived("owner", { n: t.int() }, t.text(), (db) => db.caller.id);

export const me = query({ allow: "anyone" }, (db) => db.caller);
export const stamp = mutation({ args: { padding: t.text().optional() }, allow: "anyone" }, (tx) => tx.caller);
export const mine = query({ allow: "users" }, (db) => own(db));
export const count = query({ allow: "users" }, (db) => db.notes.count());
// Shared until the first note exists, and hides the interruption from the node.
export const turning = query({ allow: "users" }, (db) => {
  try {
    return db.notes.count() === 0 ? "empty" : db.caller.id;
  } catch {
    return "caught";
  }
});
export const add = mutation({ args: { text: t.text() }, allow: "users" }, (tx, { text }) => tx.notes.insert({ owner: tx.caller.id, text }));
export const review = query(
  { args: { user: t.text() }, allow: (caller, { user }) => caller.claims.role === "editor" || caller.id === user },
  (db, { user }) => own(db, user),
);
export const truthy = mutation({ allow: () => "yes" }, () => 1);
export const viaDerived = query({ allow: "users" }, (db) => db.get(owner, { n: 1 }));
export const backend = query(() => "private");
export const migrate = mutation({ internal: true }, () => "migrated");
