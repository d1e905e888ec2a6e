import { flowerAuth } from "@flower/auth";
import { type Context, secret, variable } from "@flower/sdk";
import { genericOAuth } from "better-auth/plugins/generic-oauth";
import { teamOfUser } from "./teams";

export const issuer = variable("OIDC_ISSUER", { optional: true });
const clientId = variable("OIDC_CLIENT_ID", { default: "tracker" });
const clientSecret = secret("OIDC_CLIENT_SECRET", { optional: true });
const mailUrl = variable("MAIL_URL");
const mailToken = secret("MAIL_TOKEN");

const provider = (ctx: Context) => ({
  providerId: "sso",
  discoveryUrl: `${issuer.get(ctx)?.replace(/\/$/, "")}/.well-known/openid-configuration`,
  clientId: clientId.get(ctx),
  clientSecret: clientSecret.get(ctx),
  scopes: ["openid", "profile", "email"],
  disableProviderLogout: true,
});

export const { auth, authRead, authWrite, authMail } = flowerAuth({
  emailAndPassword: { enabled: true },
  configure: (ctx) => ({ plugins: issuer.get(ctx) ? [genericOAuth({ config: [provider(ctx)] })] : [] }),
  // The team comes from a table that users cannot write. A token without one is limited to `_`.
  claims: async (ctx, { user }) => ({ partition: await ctx.query(teamOfUser, { subject: user.id }) }),
  async sendMail(ctx, { to, subject, text }) {
    const response = await fetch(mailUrl.get(ctx), {
      method: "POST",
      headers: {
        authorization: `Bearer ${mailToken.get(ctx)}`,
        "content-type": "application/json",
        "idempotency-key": ctx.job?.idempotencyKey ?? crypto.randomUUID(),
      },
      body: JSON.stringify({ to, subject, text }),
    });
    if (!response.ok) throw new Error(`the mail service responded with status ${response.status}`);
  },
});
