// The application of tenants-changes.mjs and tenants-large.mjs.

import { apiKey } from "@better-auth/api-key";
import { flowerAuth } from "@flower/auth";
import { action, mutation, query } from "@flower/sdk";
import { createAccessControl } from "better-auth/plugins/access";
import { admin } from "better-auth/plugins/admin";
import { organization } from "better-auth/plugins/organization";
import { defaultRoles, defaultStatements } from "better-auth/plugins/organization/access";

const ac = createAccessControl({ ...defaultStatements, apiKey: ["create"] });
const roles = { ...defaultRoles, developer: ac.newRole({ apiKey: ["create"] }) };
const withPlan = { additionalFields: { plan: { type: "string", required: false }, color: { type: "string", required: false, input: true } } };
const schema = { organization: withPlan, invitation: withPlan, team: withPlan, organizationRole: withPlan };

async function welcome(ctx, { id, name }) {
  if (name === "founder") await authApi(ctx, (methods) => methods.createOrganization({ body: { name: "Own", slug: id, userId: id } }));
}

const { authApi, manageOrganization, ...logins } = flowerAuth({
  emailAndPassword: { enabled: true, requireEmailVerification: false },
  rateLimit: { enabled: false },
  plugins: [
    organization({ membershipLimit: 3, teams: { enabled: true }, ac, roles, dynamicAccessControl: { enabled: true }, schema }),
    admin(),
    apiKey([{ configId: "default" }, { configId: "shared", references: "organization" }]),
  ],
  configure: (ctx) => ({ databaseHooks: { user: { create: { after: (user) => welcome(ctx, user) } } } }),
  tenants: { members: true, deleteAfter: 60, quota: { watches: 10, fileBytes: 1_000 } },
});
export const { auth, authRead, authWrite, authMail, authTenants } = logins;

const errorOf = (error) => error.body?.code ?? error.code ?? error.name;

export const save = mutation({ allow: "users" }, () => "saved");
export const names = query((db) => db.authTenantMember.all().map(({ name }) => name).toSorted());
export const count = query((db, { table }) => db[table].count());
export const keyNotes = query((db) => db.authVerification.all().filter(({ identifier }) => /^flower:(key-creator|created-key):/.test(identifier)).length);
export const drop = mutation((tx, { table, authId }) => tx[table].delete(tx[table].byAuthId.range({ authId }).first().id));
export const insert = mutation((tx, { table, rows }) => rows.map((row) => tx[table].insert({ createdAt: tx.now, ...row })).length);
export const api = action((ctx, { method, body }) => authApi(ctx, (methods) => methods[method]({ body })).then(({ valid, key }) => valid ?? key));
export const manage = action((ctx, { id, method, args = [] }) => manageOrganization(ctx, { id }).then((managed) => managed[method](...args)).catch(errorOf));

const changeQuota = (ctx, { partition, quota }) => ctx.setQuota(partition, quota).catch(errorOf);
export const setQuota = action({ managesPartitions: true }, changeQuota);
export const setQuotaWithoutGrant = action(changeQuota);
