// What a change of password, address or secret ends, and what it keeps.

import assert from "node:assert/strict";
import { scryptSync } from "node:crypto";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { browser, mails } from "../../sdk/auth/testing.js";
import { authProject } from "./auth-support.mjs";
import { start } from "./project.mjs";

const PASSWORD = "a password for tests";
const OTHER = "another password";

const APP = `
import { flowerAuth } from "@flower/auth";
import { action, mutation, query } from "@flower/sdk";
import { bearer } from "better-auth/plugins/bearer";
import { magicLink } from "better-auth/plugins/magic-link";
import { twoFactor } from "better-auth/plugins/two-factor";
import { username } from "better-auth/plugins/username";

const pause = { before: async (_, call) => void (call?.headers?.has("x-pause") && (await fetch("https://pause.example"))) };
const { authApi, ...logins } = flowerAuth({
  emailAndPassword: { enabled: true },
  user: { changeEmail: { enabled: true } },
  rateLimit: { enabled: false },
  accountLimit: { window: 900, max: 3 },
  plugins: [bearer(), username(), twoFactor({ skipVerificationOnEnable: true })],
  databaseHooks: { account: { update: pause } },
  configure: (_, { mail }) => ({ plugins: [magicLink({ sendMagicLink: ({ email, url }) => mail({ kind: "magic", to: email, subject: "", text: url }) })] }),
});
export const { auth, authRead, authWrite, authMail } = logins;
export const hashOf = query((db, { id }) => db.authAccount.byUserId.range({ userId: id }).first().password);
export const bring = mutation((tx, { id, password, emailVerified = true }) => {
  const times = { createdAt: tx.now, updatedAt: tx.now };
  tx.authUser.insert({ authId: id, name: id, email: id + "@example.com", emailVerified, ...times });
  tx.authAccount.insert({ authId: id, accountId: id, providerId: "credential", userId: id, password, ...times });
});
export const enrol = action({ internal: true }, (ctx) =>
  authApi(ctx, (api) => Promise.all(["one", "two"].map((name) => api.signUpEmail({ body: { name, email: name + "@example.com", password: "${PASSWORD}" } })))).then(() => null));
export const startEnrolment = mutation((tx) => enrol.schedule(tx, {}));`;

const SALT = "0123456789abcdef".repeat(2);
const SCRYPT = `${SALT}:${scryptSync(PASSWORD, SALT, 64, { N: 16_384, r: 16, p: 1, maxmem: 1 << 26 }).toString("hex")}`;

test("credentials", async (t) => {
  const app = await start(authProject(t, { "app.js": APP }).path("app.js"));
  t.after(app.stop);
  const lastLink = async () => (await mails(app)).at(-1).url;
  const status = async (route, body) => (await browser(app).request(route, body)).status;
  const signIn = (email, password) => status("/sign-in/email", { email, password });
  const errorOf = async (link) => new URL((await browser(app).request(link)).headers.get("location"), app.url).searchParams.get("error");
  async function linkFrom(route, body, visitor = browser(app)) {
    await visitor.call(route, body);
    return lastLink();
  }
  const resetToken = async (email) => new URL(await linkFrom("/request-password-reset", { email })).pathname.split("/").at(-1);
  async function user(name) {
    const own = { ...browser(app), email: `${name}@example.com` };
    await own.signUp({ email: own.email });
    return own;
  }

  await t.test("the opened mail decides the password and the profile", async () => {
    const email = "ann@example.com";
    await linkFrom("/sign-up/email", { email, password: OTHER, name: "Stranger", username: "stranger", image: "https://stranger.example" });
    assert.equal(await errorOf(await linkFrom("/sign-up/email", { email, password: PASSWORD, name: "Ann" })), null);
    assert.equal(await signIn(email, OTHER), 401);
    const { name, username, image } = (await browser(app).call("/sign-in/email", { email, password: PASSWORD })).user;
    assert.deepEqual([name, username, image], ["Ann", null, null]);
  });

  await t.test("a mail that is sent again keeps the password only if there is no other", async () => {
    for (const [name, second, expected] of [["bob", PASSWORD, 200], ["carl", OTHER, 401]]) {
      const email = `${name}@example.com`;
      for (const password of [PASSWORD, second]) await browser(app).call("/sign-up/email", { email, password, name });
      assert.equal(await errorOf(await linkFrom("/send-verification-email", { email })), null);
      assert.deepEqual([await signIn(email, PASSWORD), await signIn(email, second)], [expected, expected]);
    }
  });

  await t.test("a sign-up cannot claim an unverified account that may have data", async () => {
    await app.client.mutate("bring", { id: "dora", password: SCRYPT, emailVerified: false });
    const before = await lastLink();
    assert.equal(await linkFrom("/sign-up/email", { email: "dora@example.com", password: OTHER, name: "Stranger" }), before);
    assert.equal(await signIn("dora@example.com", PASSWORD), 403);
    await errorOf(await lastLink());
    assert.equal(await signIn("dora@example.com", PASSWORD), 200);
  });

  await t.test("a change of password or address ends unused links, and no session", async () => {
    const eve = await user("eve");
    const phone = browser(app);
    await phone.signIn({ email: eve.email, password: PASSWORD });
    const changes = [
      () => eve.call("/change-password", { currentPassword: PASSWORD, newPassword: OTHER }),
      async () => assert.equal(await errorOf(await linkFrom("/change-email", { newEmail: "eva@example.com" }, eve)), null),
    ];
    for (const change of changes) {
      const token = await resetToken(eve.email);
      const links = [await linkFrom("/change-email", { newEmail: "thief@example.com" }, eve), await linkFrom("/sign-in/magic-link", { email: eve.email })];
      await change();
      assert.equal(await status("/reset-password", { token, newPassword: PASSWORD }), 400);
      for (const link of links) assert.equal(await errorOf(link), "INVALID_TOKEN");
    }
    assert.equal((await phone.call("/get-session")).user.email, "eva@example.com");
  });

  await t.test("a sign-in in the middle of a reset loses its session", async () => {
    const fay = await user("fay");
    const token = await resetToken(fay.email);
    app.mockFetch(async () => new Response(await fay.signIn({ email: fay.email, password: PASSWORD })));
    await browser(app, { headers: { "x-pause": "1" } }).call("/reset-password", { token, newPassword: OTHER });
    assert.equal(await fay.userToken(), null);
  });

  await t.test("an imported hash is replaced, which ends nothing; an unusable one locks nobody out", async () => {
    await app.client.mutate("bring", { id: "gus", password: SCRYPT });
    const token = await resetToken("gus@example.com");
    const devices = [browser(app), browser(app)];
    await Promise.all(devices.map((device) => device.signIn({ email: "gus@example.com", password: PASSWORD })));
    assert.match(await app.client.query("hashOf", { id: "gus" }), /^\$argon2id\$/);
    for (const device of devices) assert.ok(await device.userToken());
    assert.deepEqual([await signIn("gus@example.com", PASSWORD), await status("/reset-password", { token, newPassword: OTHER })], [200, 200]);
    await app.client.mutate("bring", { id: "hal", password: "md5:unknown" });
    for (let round = 0; round < 4; round++) assert.equal(await signIn("hal@example.com", PASSWORD), 500);
  });

  await t.test("a job can call the server API several times", async () => {
    await app.client.mutate("startEnrolment");
    assert.deepEqual((await mails(app)).slice(-2).map(({ to }) => to).toSorted(), ["one@example.com", "two@example.com"]);
  });

  await t.test("a new secret ends all sessions and links, and keeps second factors", async () => {
    const ida = await user("ida");
    const { backupCodes } = await ida.call("/two-factor/enable", { password: PASSWORD });
    async function bearer() {
      const device = browser(app);
      await device.call("/sign-in/email", { email: ida.email, password: PASSWORD });
      const { token } = await device.call("/two-factor/verify-backup-code", { code: backupCodes.pop() });
      return browser(app, { headers: { authorization: `Bearer ${token}` } });
    }
    const versions = [];
    for (const version of [1, 2]) {
      const device = await bearer();
      const token = await resetToken(ida.email);
      assert.ok(await device.userToken());
      versions.unshift(`${version}:${crypto.randomUUID()}`);
      app.setVariables({ BETTER_AUTH_SECRETS: versions.join() });
      assert.equal(await device.userToken(), null);
      assert.ok(await (await bearer()).userToken());
      assert.deepEqual([await device.userToken(), await status("/reset-password", { token, newPassword: OTHER })], [null, 400]);
    }
    for (const wrong of [versions.toReversed().join(), "3:short", crypto.randomUUID()]) {
      app.setVariables({ BETTER_AUTH_SECRETS: wrong });
      assert.equal(await status("/ok"), 500);
    }
  });
});

test("mails are listed in the order of their requests, even if an earlier one is slower", async (t) => {
  const source = `import { flowerAuth } from "@flower/auth";
    export const { auth, authRead, authWrite, authMail } = flowerAuth({
      emailAndPassword: { enabled: true },
      sendMail: async (_, { to }) => void (to === "slow@example.com" && (await fetch("https://mail.example"))),
    });`;
  async function afterTheOtherMail() {
    const log = `${app.adminUrl}/v1/admin/logs?function=authMail`;
    while ((await (await fetch(log)).json()).calls.length === 0) await setTimeout(20);
    return new Response();
  }
  const app = await start(authProject(t, { "app.js": source }).path("app.js"), { fetch: afterTheOtherMail });
  t.after(app.stop);
  const addresses = ["slow@example.com", "fast@example.com"];
  for (const email of addresses) await browser(app).call("/sign-up/email", { email, password: PASSWORD, name: "Ann" });
  assert.deepEqual((await mails(app)).map(({ to }) => to), addresses);
});
