import { flowerAuth } from "@flower/auth";
import { type Context, secret, variable } from "@flower/sdk";
import { genericOAuth } from "better-auth/plugins/generic-oauth";
import { teams, teamsWithMail } from "./teams";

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

export const { auth, authRead, authWrite, authMail, authTenants, hasRole } = flowerAuth({
  emailAndPassword: { enabled: true },
  plugins: [teams],
  configure: (ctx, { mail }) => ({
    plugins: [teamsWithMail(ctx, mail), ...(issuer.get(ctx) ? [genericOAuth({ config: [provider(ctx)] })] : [])],
  }),
  tenants: { quota: { storedBytes: 100_000_000, fileBytes: 1_000_000_000 }, members: true },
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

export const isAdmin = hasRole("owner", "admin");
