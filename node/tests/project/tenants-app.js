// An application whose organizations are tenants. SERVICE stands for the test's server.

import { apiKey } from "@better-auth/api-key";
import { flowerAuth } from "@flower/auth";
import { action, endpoint, files, mutation, query, t, table } from "@flower/sdk";
import { admin } from "better-auth/plugins/admin";
import { organization } from "better-auth/plugins/organization";

const post = (path, body) => fetch(`SERVICE${path}`, { method: "POST", body: JSON.stringify(body) });

table("notes", { text: t.text() });

const { hasRole, authApi, manageOrganization, ...logins } = flowerAuth({
  emailAndPassword: { enabled: true },
  user: { deleteUser: { enabled: true } },
  rateLimit: { enabled: false },
  mailLimit: { window: 1, max: 1_000 },
  tokenExpiresIn: 3_600,
  plugins: [
    organization({ membershipLimit: (_user, { metadata }) => JSON.parse(metadata ?? "{}").seats ?? 100 }),
    admin(),
    apiKey([{ configId: "default", rateLimit: { enabled: false } }, { configId: "shared", references: "organization", rateLimit: { enabled: false } }]),
  ],
  tenants: {
    quota: { storedBytes: 1_000_000, fileBytes: 2_000_000 },
    members: true,
    deleteAfter: 86_400,
    setup: (tx, { organization, creator }) => tx.notes.insert({ text: `${organization.slug} by ${creator.name}` }),
  },
  databaseHooks: { session: { create: { before: async (_, call) => void (call.body?.rememberMe === false && (await post("/pause"))) } } },
  sendMail: (_ctx, mail) => post("/mail", mail),
});
export const { auth, authRead, authWrite, authMail, authTenants } = logins;

const isAdmin = hasRole("owner", "admin");
// A cache that would let the next user in, if module state reached them.
let verdict;
files("contracts", {
  maxBytes: 1_000,
  upload: "users",
  read(caller, file) {
    verdict ||= isAdmin(caller);
    return verdict || file.owner === caller.id;
  },
});

export const notes = query({ allow: "users" }, (db) => db.notes.all().map(({ text }) => text));
export const add = mutation({ args: { text: t.text() }, allow: "users" }, (tx, { text }) => tx.notes.insert({ text: `${text} by ${tx.caller.claims.name}` }));
export const billing = query({ allow: isAdmin }, (db) => db.caller.partition);
export const charge = action({ allow: isAdmin }, (ctx) => ctx.caller.partition);
export const whoami = endpoint(async (ctx, request) => Response.json((await ctx.authenticate(request))?.id ?? null));

export const people = query({ allow: "users" }, (db) => db.authTenantMember.all().map(({ email, name, roles }) => `${email} ${name} ${roles}`).toSorted());
export const verify = action(async (ctx, body) => (await authApi(ctx, (methods) => methods.verifyApiKey({ body }))).valid);
export const manage = action({ managesPartitions: true }, async (ctx, { method, args = [] }) => (await manageOrganization(ctx, { partition: ctx.partition }))[method](...args));
export const setQuota = action({ managesPartitions: true }, (ctx, quota) => ctx.setQuota(ctx.partition, quota));

export const rows = query((db, { table }) => db[table].all());
export const patch = mutation((tx, { table, id, fields }) => tx[table].patch(tx[table].byAuthId.range({ authId: id }).first().id, fields));
export const clear = mutation((tx, { table }) => tx[table].all().map(({ id }) => tx[table].delete(id)));
export const api = action((ctx, { method, body }) => authApi(ctx, (methods) => methods[method]({ body })).then(({ id }) => id));
