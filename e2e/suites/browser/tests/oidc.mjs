// A minimal OpenID Connect provider: authorization code with PKCE, refresh tokens and a JWKS.
import assert from "node:assert/strict";
import { createHash, generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";

export async function startProvider(name) {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const provider = { refreshes: 0 };
  function jwt(seconds) {
    const claims = { iss: provider.url, aud: "blog", sub: "42", name, exp: Math.floor(Date.now() / 1000) + seconds };
    const body = [{ alg: "RS256" }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${body}.${sign("sha256", Buffer.from(body), privateKey).toString("base64url")}`;
  }
  const server = createServer(async (request, response) => {
    const { pathname, searchParams: query } = new URL(request.url, provider.url);
    const json = (value) =>
      response.writeHead(200, { "content-type": "application/json", "access-control-allow-origin": "*" }).end(JSON.stringify(value));
    if (pathname === "/keys") return json({ keys: [publicKey.export({ format: "jwk" })] });
    if (pathname === "/authorize") {
      const location = `${query.get("redirect_uri")}?code=${query.get("code_challenge")}&state=${query.get("state")}`;
      return response.writeHead(302, { location }).end();
    }
    if (pathname !== "/token") {
      return json({ issuer: provider.url, authorization_endpoint: `${provider.url}/authorize`, token_endpoint: `${provider.url}/token` });
    }
    const form = new URLSearchParams(await text(request));
    if (form.has("refresh_token")) provider.refreshes++;
    else assert.equal(createHash("sha256").update(form.get("code_verifier")).digest("base64url"), form.get("code"));
    // The first access token expires during the test.
    json({ token_type: "Bearer", access_token: jwt(provider.refreshes ? 600 : 3), id_token: jwt(600), refresh_token: "again" });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return Object.assign(provider, { url: `http://127.0.0.1:${server.address().port}`, stop: () => server.close() });
}
