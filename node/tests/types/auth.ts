import { type AuthTenantMemberTable, type AuthUserTable, flowerAuth } from "@flower/auth";
import { sessionToken, tenantSchema } from "@flower/auth/client";
import { browser, mails } from "@flower/auth/testing";
import { connect } from "@flower/client";
import { action, mutation, query, secret, t } from "@flower/sdk";
import { start } from "@flower/sdk/testing";
import { createAuthClient } from "better-auth/client";
import { organizationClient } from "better-auth/client/plugins";

declare module "@flower/sdk" {
  interface Schema {
    tables: [AuthUserTable, AuthTenantMemberTable];
  }
}

const githubSecret = secret("GITHUB_SECRET");

export const { auth, authRead, authWrite, authMail, hasSession, revokeSessions } = flowerAuth({
  emailAndPassword: { enabled: true },
  configure: (ctx) => ({ socialProviders: { github: { clientId: "id", clientSecret: githubSecret.get(ctx) } } }),
  claims: (_ctx, { user }) => ({ domain: user.email.split("@")[1] }),
  sendMail: (_ctx, { to, text }) => fetch("https://mail.example", { method: "POST", body: to + text }),
});
// @ts-expect-error Flower sets the base URL.
flowerAuth({ baseURL: "https://example.com" });
// @ts-expect-error Revocation is always on.
flowerAuth({ revocation: false });
// @ts-expect-error A limit needs its window.
flowerAuth({ accountLimit: { max: 3 } });

export const email = query({ allow: hasSession }, (db): string | undefined => db.authUser.byAuthId.range({ authId: db.caller.id }).first()?.email);
export const ban = mutation({ args: { user: t.text() } }, (tx, { user }): number => revokeSessions(tx, user));
export const check = action(async (ctx): Promise<boolean> => ctx.verifyPassword("secret", await ctx.hashPassword("secret")));

const { manageOrganization } = flowerAuth({ tenants: { members: true } });
export const roles = query({ allow: "users" }, (db): readonly string[] | undefined => db.authTenantMember.byUserId.range({ userId: db.caller.id }).first()?.roles);
export const downgrade = action({ managesPartitions: true }, async (ctx): Promise<boolean> => {
  await ctx.setQuota(ctx.partition, { storedBytes: 1_000, watches: null });
  return (await manageOrganization(ctx, { partition: ctx.partition })).removeMember("ann");
});
const created = await createAuthClient({ plugins: [organizationClient({ schema: tenantSchema })] }).organization.create({ name: "Acme", slug: "acme" });
if (created.data) created.data.partition satisfies string;

connect("https://example.com", { userToken: sessionToken() });

const app = await start("app.ts");
const visitor = browser(app);
await visitor.request((await mails(app))[0].url);
connect(app.url, { userToken: visitor.userToken });
// @ts-expect-error An address is required.
await visitor.signUp({ name: "Ann" });
