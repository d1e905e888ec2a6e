import { action, endpoint, fault, files, mutation, query, t, table } from "@flower/sdk";

table("notes", { owner: t.text(), at: t.int(), due: t.int().optional() }, { indexes: { byAt: ["at"], byDue: ["due"] } });
const photos = files("photos", { maxBytes: 9, read: (caller, file) => file.owner === caller.id });
const { hasRole } = { hasRole: (role) => (caller) => caller.claims.role === role };
const isAdmin = hasRole("admin");
const isMember = (caller) => caller.id !== null;
const id = t.id("notes");

export const open = query({ allow: "anyone" }, (_db, { code }) => code); // refused: does not declare
export const ruled = query({ allow: (_caller, args) => args.n > 1 }, () => 1); // refused: does not declare
export const unread = query({ allow: (caller, _args, db) => db.notes.get(caller.id) !== null }, (db) => db.now);
export const backend = query({}, (_db, args) => args);
const hidden = query({ internal: true }, (_db, args) => args);
const own = query({ args: { id }, allow: (caller, args, db) => db.notes.get(args.id).owner === caller.id }, () => 1);
export const shared = query({ args: {}, allow: "users" }, () => 2);

export { hidden, own as note };

async function isOwner(db, note) { // refused: remove must be synchronous
  return db.notes.get(note).owner === db.caller.id;
}
export const remove = mutation({ args: { id }, allow: "users" }, (tx, args) => {
  if (!isOwner(tx, args.id)) throw fault("no"); // passes: promise
  relay.schedule(tx, { async: false });
});

export const inline = query({ args: {}, allow: (caller) => hasRole("admin") && caller.id > "a" }, () => 3); // passes: this is a rule
export const hoisted = query({ args: {}, allow: (caller) => (isAdmin ? caller.id > "b" : false) }, () => 4); // passes: isAdmin is a function
export const helper = mutation({ args: {} }, (tx) => {
  if (tx.now > 0 && isMember) return 5; // passes: isMember is a function
});
export const called = query({ args: {}, allow: (caller) => hasRole("a")(caller) && (!isAdmin || isAdmin(caller)) }, (db) => {
  const isMember = db.now > 0;
  return isMember && [db.caller].some(isAdmin);
});

async function viaHelper(ctx) {
  return ctx.query(shared); // refused: which is anonymous
}
export const page = endpoint({ path: "/page" }, async (ctx, request) => { // note: served only at /page
  await ctx.query(open);
  await ctx.query(hidden, {});
  await ctx.query(shared, {}, ctx.asService);
  await ctx.query(own, {}, { as: await ctx.authenticate(request) });
  await ctx.readFile(photos, "1"); // refused: readFile(photos)
  if (!ctx.verifyPassword("a", "b")) return null; // passes: promise
  if (!(await ctx.query(open)) || (await viaHelper(ctx))) return null;
  return Promise.all([ctx.job && ctx.query(open)]);
});
export const relay = action({ args: { async: t.bool() }, allow: "users" }, async (ctx, options) => {
  await ctx.query(shared);
  await ctx.query(own, {}); // note: its rule applies
  await ctx.query(backend); // refused: has no rule
  await ctx.query(backend, {}, options); // note: has no rule
  await ctx.query(backend, {}, { ...ctx.asService, partition: "a" });
  await ctx.query(shared, {}, { partition: "a" }); // note: must grant
  await ctx.writeFile(photos, ""); // refused: has no rule
});
export const job = action({ internal: true }, (ctx) => ctx.query(backend));

export const ranges = query({}, (db, { from }) => [
  db.notes.byAt.range({}),
  db.notes.byAt.range({ at: { gte: from } }),
  db.notes.byAt.range({ at: {} }), // refused: no range
  db.notes.byAt.range({ at: { ...(from && { gte: from }) } }), // note: no range
  db.notes.byDue.range({ due: { lt: from } }), // note: rows without due
  db.notes.byDue.range({ due: { gte: null, lt: from } }),
  db.notes.byAt.range({ at: { lt: from } }),
]);

const { hasRole: hasRole2, logins } = { hasRole, logins: { hasSession: () => false } };
export const renamed = query({ args: {}, allow: hasRole2("admin") && "users" }, () => 6); // passes: this is a rule
export const member = query({ args: {}, allow: (caller) => logins.hasSession && caller.id > "c" }, () => 7); // passes: hasSession(caller

export const edit = mutation({ args: { id, at: t.int(), due: t.int().optional() } }, (tx, { id: note, at, due }) => {
  tx.notes.patch(note, { at, due }); // note: may be undefined
  tx.notes.patch(note, { due: undefined }); // refused: write null
  tx.notes.patch(note, { ...(due !== undefined && { due }) });
  tx.notes.patch(note, { due: due ?? null });
  return due === null; // note: .nullable()
});
export const some = mutation({ args: { id, due: t.int().optional() } }, (tx, { id: note, ...changes }) => {
  tx.notes.patch(note, changes); // note: cannot clear
});
export const any = mutation({ args: { id, due: t.int().nullable() } }, (tx, { id: note, ...changes }) => tx.notes.patch(note, changes));
export const clear = mutation({ args: { due: t.int().nullable() } }, (_tx, { due }) => due === null);
