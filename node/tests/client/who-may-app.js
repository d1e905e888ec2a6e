// The application of who-may.mjs. Whatever a caller must not get holds the word "classified".

import { flowerAuth } from "@flower/auth";
import { action, endpoint, files, mutation, query, t, table } from "@flower/sdk";
import { admin } from "better-auth/plugins/admin";
import { anonymous } from "better-auth/plugins/anonymous";

export const { auth, authRead, authWrite, authMail } = flowerAuth({
  emailAndPassword: { enabled: true, requireEmailVerification: false },
  plugins: [admin(), anonymous()],
  claims: (_ctx, { user }) => ({ partition: user.email.startsWith("stranger") ? "other" : "acme" }),
});

const SECRET = "classified";
const [args, cursor, id] = [{}, t.text().optional(), t.text()];
table("notes", { title: t.text(), owner: t.text() }, { indexes: { byTitle: ["title"], byText: { search: ["title"] } } });
table("receipts", { tag: t.text(), text: t.text() }, { indexes: { byTag: ["tag"] } });
const scans = files("scans", { maxBytes: 100, upload: "users", read: "users" });

export const forAnyone = query({ args, allow: "anyone" }, () => SECRET);
export const forUsers = query({ args, allow: "users" }, () => SECRET);
export const holds = query({ args, allow: () => true }, () => SECRET);
export const fails = query({ args, allow: (caller) => caller.id === "nobody" }, () => SECRET);
export const forBackends = query({ args }, () => SECRET);
export const hidden = query({ args, internal: true }, () => SECRET);
export const page = query({ args: { cursor }, allow: "users" }, (db, { cursor }) => db.notes.byTitle.range().page({ cursor, size: 1 }));

export const fill = mutation({ args }, (tx) => {
  for (let n = 0; n < 3; n++) tx.notes.insert({ title: `${SECRET} ${n}`, owner: "nobody" });
});
export const write = mutation({ args: { tag: t.text() }, allow: "users" }, (tx, { tag }) => {
  record.schedule(tx, { tag });
  return SECRET;
});
export const record = action({ args: { tag: t.text() }, internal: true }, async (ctx, { tag }) => {
  await ctx.mutation(store, { tag, text: await ctx.query(fails) });
});
export const store = mutation({ args: { tag: t.text(), text: t.text() } }, (tx, row) => tx.receipts.insert(row));
export const recorded = query({ args: { tag: t.text() } }, (db, { tag }) => db.receipts.byTag.range({ tag }).first()?.text);
export const appoint = mutation({ args: { id } }, (tx, { id }) => {
  tx.authUser.patch(tx.authUser.byAuthId.range({ authId: id }).first().id, { role: "admin" });
});

const ways = {
  forUsers: (ctx) => ctx.query(forUsers),
  fails: (ctx) => ctx.query(fails),
  forBackends: (ctx) => ctx.query(forBackends),
  hidden: (ctx) => ctx.query(hidden),
  asService: (ctx) => ctx.query(fails, {}, ctx.asService),
  read: async (ctx, id) => (await ctx.readFile(scans, id)).text(),
  write: async (ctx) => (await ctx.writeFile(scans, "a")) && SECRET,
  link: (ctx, id) => ctx.fileUrl(scans, id),
};
export const relay = action({ args: { way: t.text(), id }, allow: "anyone" }, (ctx, { way, id }) => ways[way](ctx, id));
export const hook = endpoint(async (ctx, request) => {
  const way = new URL(request.url).searchParams.get("way");
  return new Response(await (way ? ways[way](ctx) : ctx.query(forUsers, {}, { as: await ctx.authenticate(request) })));
});
export const feed = endpoint({ path: "/feed" }, (ctx) => new Response(ctx.partition));

// Its pages end at rows that its caller does not own.
export const mine = query({ args: { cursor }, allow: "users" }, (db, { cursor }) =>
  db.notes.byTitle.range().filter((note) => note.owner === db.caller.id).page({ cursor, maxScanned: 1 }),
);
export const find = query({ args: { cursor, any: t.bool() }, allow: "users" }, (db, { cursor, any }) => {
  const found = db.notes.byText[any ? "searchAny" : "search"]("cl").page({ cursor, size: 1 });
  return { rows: [], cursor: found.cursor };
});
