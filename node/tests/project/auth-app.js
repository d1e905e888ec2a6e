// An application with logins, for auth.mjs.

import { flowerAuth } from "@flower/auth";
import { action, mutation, query, t, variable } from "@flower/sdk";
import { genericOAuth } from "better-auth/plugins/generic-oauth";
import { magicLink } from "better-auth/plugins/magic-link";
import { username } from "better-auth/plugins/username";

const mailUrl = variable("MAIL_URL", { optional: true });
const customized = variable("CUSTOMIZED", { optional: true });

/** Options that replace Flower's defaults with functions of the application. */
const customOptions = (ctx, mail) => ({
  emailAndPassword: {
    password: { verify: async ({ password }) => password === "the custom password" },
    async sendResetPassword({ user, url }) {
      await ctx.hashPassword("a step that outlasts the handler");
      await mail({ kind: "late", to: user.email, subject: "", text: url });
    },
  },
  advanced: { backgroundTasks: { handler: () => {} } },
  trustedOrigins: (request) => [request?.headers.get("origin") === "https://acme.example" ? "https://acme.example" : null],
  plugins: [magicLink({ sendMagicLink: ({ email, url }) => void mail({ kind: "magic", to: email, subject: "", text: url }) })],
});

const logins = flowerAuth({
  emailAndPassword: { enabled: true },
  user: {
    additionalFields: {
      team: { type: "string", required: false },
      level: { type: "string", defaultValue: "member" },
      language: { type: "string", required: false, input: true },
    },
    deleteUser: { enabled: true },
  },
  session: { additionalFields: { isElevated: { type: "boolean", required: false } } },
  plugins: [username()],
  trustedOrigins: ["https://app.example"],
  accountLimit: { window: 900, max: 3 },
  rateLimit: { customRules: { "/request-password-reset": { window: 60, max: 8 } } },
  claims: (_ctx, { user }) => ({ partition: user.team ? ["_", user.team] : undefined, sub: "ignored" }),
  configure: (ctx, { mail }) => ({
    // Too large for a job. better-auth catches the error.
    emailAndPassword: { onExistingUserSignUp: ({ user }) => mail({ kind: "large", to: user.email, subject: "", text: "x".repeat(40_000) }) },
    socialProviders: { github: { clientId: "github-id", clientSecret: "github-secret", mapProfileToUser: () => ({ level: "developer" }) } },
    plugins: [genericOAuth({ config: [{ providerId: "sso", clientId: "app", discoveryUrl: "https://sso.example/discovery", disableProviderLogout: true }] })],
    ...(customized.get(ctx) && customOptions(ctx, mail)),
  }),
  async sendMail(ctx, mail) {
    const url = mailUrl.get(ctx);
    if (url && !(await fetch(url, { method: "POST", body: JSON.stringify(mail) })).ok) throw new Error("the mail service failed");
  },
});
export const { auth, authRead, authWrite, authMail } = logins;

export const me = query({ allow: "users" }, (db) => db.caller);
export const live = query({ allow: logins.hasSession }, () => "signed in");
export const rows = query((db, { table }) => db[table].all());
export const revoke = mutation({ args: { user: t.text() } }, (tx, { user }) => logins.revokeSessions(tx, user));
export const enrol = action((ctx, body) => logins.authApi(ctx, async (api) => (await api.signUpEmail({ body })).user.id));
export const setTeam = mutation((tx, { user, team }) => tx.authUser.patch(tx.authUser.byAuthId.range({ authId: user }).first().id, { team }));
