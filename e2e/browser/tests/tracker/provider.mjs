// The `oidc-provider` package on loopback. Its accounts are `name@team`, or a name without a team.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { text } from "node:stream/consumers";
import { requireTool } from "../support.mjs";
import { listen } from "./listen.mjs";

const { default: Provider } = await import(requireTool.resolve("oidc-provider"));
const RESOURCE = "urn:tracker";
const HOUR = 3600;

function claimsOf(sub) {
  const [name, partition] = sub.split("@");
  return { sub, name, partition };
}

const configuration = () => ({
  clients: [
    {
      client_id: "tracker",
      // A native client may redirect to any port on loopback.
      application_type: "native",
      redirect_uris: ["http://127.0.0.1/v1/p/_/http/web"],
      grant_types: ["authorization_code", "refresh_token"],
      token_endpoint_auth_method: "none",
    },
  ],
  jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
  cookies: { keys: [randomUUID()] },
  claims: { openid: ["sub"], profile: ["name"] },
  findAccount: (_ctx, accountId) => ({ accountId, claims: () => claimsOf(accountId) }),
  extraTokenClaims: (_ctx, token) => claimsOf(token.accountId),
  clientBasedCORS: () => true,
  issueRefreshToken: () => true,
  ttl: { AccessToken: HOUR, Grant: HOUR, IdToken: HOUR, Interaction: HOUR, RefreshToken: HOUR, Session: HOUR },
  features: {
    // The built-in login page loads a font from the internet.
    devInteractions: { enabled: false },
    resourceIndicators: {
      defaultResource: () => RESOURCE,
      useGrantedResource: () => true,
      getResourceServerInfo: () => ({ audience: "tracker", scope: "", accessTokenFormat: "jwt" }),
    },
  },
});

async function logIn(provider, request, response) {
  if (request.method === "GET") {
    const form = '<link rel="icon" href="data:,"><form method="post"><input name="account" aria-label="Account"></form>';
    return response.writeHead(200, { "content-type": "text/html" }).end(form);
  }
  const accountId = new URLSearchParams(await text(request)).get("account");
  const grant = new provider.Grant({ accountId, clientId: "tracker" });
  grant.addOIDCScope("openid profile");
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

/** `keysHost` is the address at which the nodes fetch the keys. */
export async function startProvider(t, keysHost = "127.0.0.1") {
  const issuer = await listen(t, "127.0.0.1", (request, response) =>
    request.url.startsWith("/interaction/") ? logIn(provider, request, response) : serve(request, response),
  );
  const provider = new Provider(issuer, configuration());
  const serve = provider.callback();
  const keys = await listen(t, keysHost, (request, response) =>
    request.url === "/jwks" ? serve(request, response) : response.writeHead(404).end(),
  );
  return { issuer, jwksUrl: `${keys}/jwks` };
}
