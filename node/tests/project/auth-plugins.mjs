// The plugins that docs/guide/login-plugins.md lists, and the warnings for logins that are set up in part.

import assert from "node:assert/strict";
import { createHash, createHmac } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { browser, mails } from "../../sdk/auth/testing.js";
import { connect } from "../../sdk/client/client.js";
import { authProject } from "./auth-support.mjs";
import { start } from "./project.mjs";

const password = "a password for tests";
const LEAKED = "password123";

/** Stands in for Have I Been Pwned and Turnstile. */
async function outside(request) {
  if (request.url.includes("pwned")) return new Response(`${createHash("sha1").update(LEAKED).digest("hex").toUpperCase().slice(5)}:9`);
  return Response.json({ success: (await request.json()).response === "human" });
}

/** The code of an authenticator app (RFC 6238). */
function totp(uri, nowMs) {
  const bits = [...new URL(uri).searchParams.get("secret")].map((char) => "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".indexOf(char).toString(2).padStart(5, "0"));
  const key = Buffer.from(bits.join("").match(/.{8}/g).map((byte) => Number.parseInt(byte, 2)));
  const mac = createHmac("sha1", key).update(Math.floor(nowMs / 30_000).toString(16).padStart(16, "0"), "hex").digest();
  return String((mac.readUInt32BE(mac[19] & 15) & 0x7fffffff) % 1e6).padStart(6, "0");
}

async function ok(visitor, route, body) {
  const response = await visitor.request(route, body);
  const text = await response.text();
  assert.equal(response.status, 200, `${route}: ${text}`);
  return JSON.parse(text);
}
const status = async (visitor, route, body) => (await visitor.request(route, body)).status;

/** The user that a visitor's Flower token names. */
async function subject(visitor) {
  const token = await visitor.userToken();
  return token && JSON.parse(Buffer.from(token.split(".")[1], "base64url")).sub;
}

test("plugins", async (t) => {
  const files = authProject(t, { "app.js": readFileSync(new URL("auth-plugins-app.js", import.meta.url)) });
  const app = await start(files.path("app.js"), { fetch: outside });
  t.after(app.stop);
  const lastCode = async () => (await mails(app)).at(-1).url;
  const withBearer = (token) => browser(app, { headers: { authorization: `Bearer ${token}` } });
  async function user(name) {
    const visitor = browser(app);
    const email = `${name}@example.com`;
    return { ...visitor, email, password, id: await visitor.signUp({ email }) };
  }
  const ann = await user("ann");
  const bob = await user("bob");

  await t.test("apiKey", async () => {
    const check = (key) => fetch(`${app.url}/v1/p/_/http/owner`, { headers: { "x-api-key": key } });
    const { id, key } = await ok(ann, "/api-key/create", { name: "ci" });
    assert.deepEqual(await (await check(key)).json(), { user: ann.id });
    assert.equal((await check(`${key}x`)).status, 401);
    await ok(ann, "/api-key/delete", { keyId: id });
    assert.equal((await check(key)).status, 401);
    const limited = await app.client.action("call", { method: "createApiKey", body: { userId: bob.id, remaining: 2 } });
    const uses = await Promise.all([1, 2, 3, 4].map(() => check(limited.key)));
    assert.ok([1, 2].includes(uses.filter((response) => response.ok).length));
  });

  await t.test("admin", async () => {
    const carl = await user("carl");
    assert.equal(await status(ann, "/admin/list-users"), 403);
    await app.client.mutate("promote", { authId: ann.id });
    assert.equal((await ok(ann, "/admin/list-users?searchValue=carl")).total, 1);
    await ok(ann, "/admin/impersonate-user", { userId: carl.id });
    assert.equal(await subject(ann), carl.id);
    await ok(ann, "/admin/stop-impersonating", {});
    await ok(ann, "/admin/ban-user", { userId: carl.id });
    assert.equal(await subject(carl), null);
    await assert.rejects(carl.signIn(carl), /403/);
  });

  await t.test("anonymous", async () => {
    const guest = browser(app);
    const response = await guest.request("/sign-in/anonymous", {});
    const { user } = await response.json();
    async function rights() {
      const db = connect(app.url, { userToken: await guest.userToken() });
      return Promise.all(["isGuest", "live"].map((name) => db.query(name).catch(({ code }) => code))).finally(() => db.close());
    }
    assert.deepEqual([await subject(guest), await rights()], [user.id, [true, "forbidden"]]);

    const acme = { name: "Acme", slug: "acme" };
    for (const from of [guest, withBearer(response.headers.get("set-auth-token"))]) {
      await assert.rejects(from.call("/organization/create", acme), /403.*GUEST_NOT_ALLOWED/);
      await assert.rejects(from.call("/api-key/create", {}), /403.*GUEST_NOT_ALLOWED/);
    }
    await bob.call("/organization/create", acme);
    const invitation = await bob.call("/organization/invite-member", { email: user.email, role: "member" });
    await assert.rejects(guest.call("/organization/accept-invitation", { invitationId: invitation.id }), /403.*GUEST_NOT_ALLOWED/);
    assert.ok((await app.client.action("call", { method: "createApiKey", body: { userId: user.id } })).key);

    const id = await guest.signUp({ email: "gil@example.com" });
    assert.deepEqual([await subject(guest), await rights()], [id, [null, "signed in"]]);
  });

  await t.test("bearer", async () => {
    const { headers } = await browser(app).request("/sign-in/email", { email: bob.email, password });
    assert.equal(await subject(withBearer(headers.get("set-auth-token"))), bob.id);
    assert.equal(await subject(withBearer("wrong")), null);
  });

  await t.test("captcha and haveIBeenPwned", async () => {
    const reset = (response) => status(browser(app, { headers: { "x-captcha-response": response } }), "/request-password-reset", { email: bob.email });
    assert.deepEqual([await reset("robot"), await reset("human")], [403, 200]);
    await assert.rejects(browser(app).signUp({ email: "eve@example.com", password: LEAKED }), /PASSWORD_COMPROMISED/);
  });

  await t.test("customSession and lastLoginMethod", async () => {
    const { plan, user } = await ok(bob, "/get-session");
    assert.deepEqual([plan, user.lastLoginMethod], ["free", "email"]);
  });

  await t.test("deviceAuthorization", async () => {
    const device = browser(app);
    const { device_code, user_code } = await ok(device, "/device/code", { client_id: "tv" });
    await ok(bob, `/device?user_code=${user_code}`);
    await ok(bob, "/device/approve", { userCode: user_code });
    const { access_token } = await ok(device, "/device/token", { grant_type: "urn:ietf:params:oauth:grant-type:device_code", device_code, client_id: "tv" });
    assert.equal(await subject(withBearer(access_token)), bob.id);
  });

  await t.test("emailOTP", async () => {
    const visitor = browser(app);
    await ok(visitor, "/email-otp/send-verification-otp", { email: bob.email, type: "sign-in" });
    const body = { email: bob.email, otp: await lastCode() };
    assert.equal(await status(visitor, "/sign-in/email-otp", { ...body, otp: "wrong" }), 400);
    await ok(visitor, "/sign-in/email-otp", body);
    assert.equal(await subject(visitor), bob.id);
    assert.equal(await status(browser(app), "/sign-in/email-otp", body), 400);
  });

  await t.test("multiSession", async () => {
    const shared = browser(app);
    for (const account of [ann, bob]) await shared.signIn(account);
    const { session } = (await ok(shared, "/multi-session/list-device-sessions")).find(({ user }) => user.id === ann.id);
    await ok(shared, "/multi-session/set-active", { sessionToken: session.token });
    assert.equal(await subject(shared), ann.id);
  });

  await t.test("oneTimeToken", async () => {
    const body = await ok(bob, "/one-time-token/generate");
    assert.equal((await ok(browser(app), "/one-time-token/verify", body)).user.id, bob.id);
    assert.equal(await status(browser(app), "/one-time-token/verify", body), 400);
  });

  await t.test("phoneNumber", async () => {
    const phoneNumber = "+15555550100";
    await ok(bob, "/phone-number/send-otp", { phoneNumber });
    await ok(bob, "/phone-number/verify", { phoneNumber, code: await lastCode(), updatePhoneNumber: true });
    assert.equal((await ok(browser(app), "/sign-in/phone-number", { phoneNumber, password })).user.id, bob.id);
  });

  await t.test("twoFactor", async () => {
    const { totpURI, backupCodes } = await ok(bob, "/two-factor/enable", { password });
    const current = () => app.advance(30_000).then(() => totp(totpURI, app.now));
    await ok(bob, "/two-factor/verify-totp", { code: await current() });
    for (const [route, code] of [["verify-totp", await current()], ["verify-backup-code", backupCodes[0]]]) {
      const visitor = browser(app);
      assert.ok((await ok(visitor, "/sign-in/email", { email: bob.email, password })).twoFactorRedirect);
      assert.equal(await subject(visitor), null);
      await ok(visitor, `/two-factor/${route}`, { code });
      assert.equal(await subject(visitor), bob.id);
    }
  });
});

test("a deployment warns of logins without mail or client addresses, except under flower dev", async (t) => {
  const logins = (options) => `import { flowerAuth } from "@flower/auth";
    export const { auth, authRead, authWrite, authMail } = flowerAuth({ emailAndPassword: { enabled: true }, ${options} });`;
  const files = authProject(t, { "silent.js": logins(""), "mailing.js": logins("sendMail() {}") });
  const variables = { BETTER_AUTH_SECRET: "s".repeat(32), BETTER_AUTH_SIGNING_KEY: JSON.stringify({ kty: "oct", k: "k".repeat(44) }) };
  for (const [file, env, expected] of [
    ["silent.js", {}, null],
    ["silent.js", { FLOWER_DEV_SECRETS: "off", FLOWER_CLIENT_ADDRESS_HEADER: "X-Forwarded-For" }, ["sendMail"]],
    ["mailing.js", { FLOWER_DEV_SECRETS: "off" }, ["clientAddressHeader"]],
  ]) {
    const app = await start(files.path(file), { variables, env: { FLOWER_LIMIT_WALL_MS: "60000", ...env } });
    t.after(app.stop);
    assert.deepEqual(files.run(`flower deploy ${file} --admin-url ${app.adminUrl}`).match(/sendMail|clientAddressHeader/g), expected);
    await app.stop();
  }
});
