// The `oidc-provider` package on loopback. It knows an account for every name.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { text } from "node:stream/consumers";
import { requireTool } from "../support.mjs";
import { listen } from "./listen.mjs";

const { default: Provider } = await import(requireTool.resolve("oidc-provider"));
const HOUR = 3600;
const CLIENT_SECRET = "the-client-secret";

const configuration = () => ({
  clients: [
    {
      client_id: "tracker",
      client_secret: CLIENT_SECRET,
      // A native client may redirect to any port on loopback.
      application_type: "native",
      redirect_uris: ["http://127.0.0.1/api/auth/callback/sso"],
      token_endpoint_auth_method: "client_secret_post",
    },
  ],
  jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
  cookies: { keys: [randomUUID()] },
  claims: { openid: ["sub"], profile: ["name", "partition"], email: ["email", "email_verified"] },
  // The tracker must ignore a team that the provider names.
  findAccount: (_ctx, sub) => ({
    accountId: sub,
    claims: () => ({ sub, name: sub, email: `${sub}@sso.example`, email_verified: true, partition: "acme" }),
  }),
  ttl: { AccessToken: HOUR, Grant: HOUR, IdToken: HOUR, Interaction: HOUR, Session: HOUR },
  // The built-in login page loads a font from the internet.
  features: { devInteractions: { enabled: false } },
});

async function logIn(provider, request, response) {
  if (request.method === "GET") {
    const form = '<link rel="icon" href="data:,"><form method="post"><input name="account" aria-label="Account"></form>';
    return response.writeHead(200, { "content-type": "text/html" }).end(form);
  }
  const accountId = new URLSearchParams(await text(request)).get("account");
  const grant = new provider.Grant({ accountId, clientId: "tracker" });
  grant.addOIDCScope("openid profile email");
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

/** `host` is the address at which the nodes reach it. The browser reaches it on loopback. */
export async function startProvider(t, host = "127.0.0.1") {
  const issuer = await listen(t, host, (request, response) => serve(request, response));
  const pages = await listen(t, "127.0.0.1", (request, response) =>
    request.url.startsWith("/interaction/") ? logIn(provider, request, response) : serve(request, response),
  );
  const provider = new Provider(issuer, configuration());
  provider.use(async (ctx, next) => {
    await next();
    if (ctx.oidc?.route === "discovery") ctx.body.authorization_endpoint = `${pages}/auth`;
  });
  const serve = provider.callback();
  return { issuer, clientSecret: CLIENT_SECRET };
}
