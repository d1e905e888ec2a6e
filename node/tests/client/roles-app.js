// The application of roles.mjs. `authSession` is named like a table of @flower/auth.

import { action, files, mutation, query, queue, t, table } from "@flower/sdk";

table("authors", { name: t.text() });
table("authSession", { token: t.text() });
files("scans", { maxBytes: 1_000, upload: "users", read: "users" });

export const list = query({ allow: "users" }, (db) => db.authors.range().all());
export const sessions = query({ internal: true }, (db) => db.authSession.range().all());
export const add = mutation({ args: { name: t.text().optional() }, allow: "users" }, (tx, { name = "Ada" }) => tx.authors.insert({ name }));
export const signIn = mutation((tx) => tx.authSession.insert({ token: "private-session" }));
export const addLater = action({ allow: "users" }, (ctx) => ctx.mutation(add, {}));
export const tenants = action({ managesPartitions: true }, (ctx) => ctx.listPartitions());
export const mails = queue("mails", { body: {} });
export const post = mutation((tx) => [1, 2, 3].map(() => mails.send(tx, {})));
