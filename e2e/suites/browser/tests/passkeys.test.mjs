// Passkeys with Chromium's virtual authenticator.
import assert from "node:assert/strict";
import { test } from "node:test";
import { reservePorts } from "../../../../node/tests/ports.mjs";
import { authProject } from "../../../../node/tests/project/auth-support.mjs";
import { openPage, requireTool, startBrowser, startDev } from "./support.mjs";

const APP = `
import { passkey } from "@better-auth/passkey";
import { flowerAuth } from "@flower/auth";
import { endpoint, query } from "@flower/sdk";

export const { auth, authRead, authWrite, authMail } = flowerAuth({
  emailAndPassword: { enabled: true, requireEmailVerification: false },
  plugins: [passkey()],
});
export const page = endpoint({ path: "/" }, () => new Response("", { headers: { "content-type": "text/html", "content-security-policy": "connect-src 'self'" } }));
export const me = query({ allow: "users" }, (db) => db.caller.claims.email);
`;

const PAGE = `
import { passkeyClient } from "@better-auth/passkey/client";
import { sessionToken } from "@flower/auth/client";
import { connect } from "@flower/sdk/client/client.js";
import { createAuthClient } from "better-auth/client";

window.auth = createAuthClient({ plugins: [passkeyClient()] });
window.me = () => connect(location.origin, { userToken: sessionToken() }).query("me").catch(({ code }) => code);
`;

test("passkeys", async (t) => {
  const files = authProject(t, { "app.js": APP, "page.js": PAGE });
  const port = await reservePorts();
  // WebAuthn takes no IP address.
  const url = `http://localhost:${port}`;
  const { stop } = await startDev(files.path("app.js"), { port, env: { FLOWER_PUBLIC_URL: url } });
  t.after(stop);
  const browser = await startBrowser();
  t.after(() => browser.close());
  const { page } = await openPage(browser);
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("WebAuthn.enable");
  await page.goto(url);
  const { outputFiles } = await requireTool("esbuild").build({ entryPoints: [files.path("page.js")], bundle: true, write: false });
  await page.addScriptTag({ content: outputFiles[0].text });

  for (const [name, alg] of Object.entries({ es256: -7, ed25519: -8, rs256: -257 })) {
    await t.test(`a user adds a passkey with ${name}, and signs in with it`, async (t) => {
      const options = { protocol: "ctap2", transport: "internal", hasResidentKey: true, hasUserVerification: true, isUserVerified: true };
      const authenticator = await devtools.send("WebAuthn.addVirtualAuthenticator", { options });
      t.after(() => devtools.send("WebAuthn.removeVirtualAuthenticator", authenticator));
      // Like a device that has only this algorithm.
      await page.evaluate((alg) => {
        navigator.credentials.create = function ({ publicKey }) {
          const pubKeyCredParams = publicKey.pubKeyCredParams.filter((offered) => offered.alg === alg);
          return CredentialsContainer.prototype.create.call(this, { publicKey: { ...publicKey, pubKeyCredParams } });
        };
      }, alg);
      const email = `${name}@example.com`;
      await page.evaluate((email) => auth.signUp.email({ email, name: "Ann", password: "a password for tests" }), email);
      assert.equal((await page.evaluate(() => auth.passkey.addPasskey())).error, null);
      await page.evaluate(() => auth.signOut());
      for (const isBogusSignature of [true, false]) {
        await devtools.send("WebAuthn.setResponseOverrideBits", { ...authenticator, isBogusSignature });
        const { error } = await page.evaluate(() => auth.signIn.passkey());
        assert.equal(await page.evaluate(() => me()), isBogusSignature ? "unauthenticated" : email, JSON.stringify(error));
      }
    });
  }
});
