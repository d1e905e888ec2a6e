// @flower/auth on one node. e2e/suites/browser/tests/tracker tests it in a browser, with a provider and on several nodes.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { request as httpRequest } from "node:http";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { sessionToken } from "../../sdk/auth/client.js";
import { browser, mails } from "../../sdk/auth/testing.js";
import { connect } from "../../sdk/client/client.js";
import { until } from "../client/dev-cluster.mjs";
import { source } from "./actions-support.mjs";
import { authProject, editInConsole, insertInConsole } from "./auth-support.mjs";
import { start } from "./project.mjs";

const PASSWORD = "a password for tests";
const HOUR = 3_600_000;
const ENV = { FLOWER_LIMIT_WALL_MS: "60000", FLOWER_CLIENT_ADDRESS_HEADER: "X-Forwarded-For", FLOWER_CORS_ORIGINS: "*" };

const statuses = async (responses) => (await Promise.all(responses)).map(({ status }) => status).toSorted();

test("logins", async (t) => {
  const files = authProject(t, { "app.js": source("auth-app.js") });
  const key = JSON.stringify({ kty: "oct", k: randomBytes(32).toString("base64url") });
  files.write("keys", key);
  const jwt = { FLOWER_JWT_ISSUER: "flower-auth", FLOWER_JWT_AUDIENCE: "flower-auth", FLOWER_JWT_KEYS_FILE: files.path("keys") };
  const app = await start(files.path("app.js"), { env: { ...ENV, ...jwt } });
  t.after(app.stop);

  let addresses = 0;
  /** A browser with an address of its own. */
  const visitor = (headers) => browser(app, { headers: { "x-forwarded-for": `192.0.2.${++addresses}`, ...headers } });
  const rows = (table) => app.client.query("rows", { table });
  const signIn = (from, email, password) => from.request("/sign-in/email", { email, password });
  const lastLink = async () => (await mails(app)).at(-1).url;
  function client({ userToken }, partition = "_") {
    const db = connect(app.url, { userToken, partition });
    t.after(() => db.close());
    return db;
  }
  async function user(name, fields) {
    const [own, email] = [visitor(), `${name}@example.com`];
    return { ...own, email, id: await own.signUp({ email, ...fields }), db: client(own) };
  }

  await t.test("a user verifies their address, and gets tokens for rules and partitions", async () => {
    const [ann, email] = [visitor(), "ann@example.com"];
    await ann.request("/sign-up/email", { email, password: PASSWORD, name: "Ann" });
    assert.equal((await signIn(ann, email, PASSWORD)).status, 403);
    assert.equal(await ann.userToken(), null);
    await ann.request(await lastLink());
    const id = await ann.signIn({ email: "Ann@Example.com", password: PASSWORD });
    const { id: sub, claims } = await client(ann).query("me");
    assert.deepEqual([sub, claims.name, claims.email, claims.email_verified], [id, "Ann", email, true]);
    assert.match((await rows("authAccount"))[0].password, /^\$argon2id\$/);
    assert.equal((await rows("authSession"))[0].ipAddress, "192.0.2.1");

    await app.createPartition("acme");
    await assert.rejects(client(ann, "acme").query("me"), { code: "forbidden" });
    await app.client.mutate("setTeam", { user: id, team: "acme" });
    assert.equal((await client(ann, "acme").query("me")).id, id);
    await assert.rejects(client(ann).query("authRead", { op: "find", model: "session" }), { code: "forbidden" });
    for (const partition of ["_", "acme"]) assert.equal((await app.endpoint("auth/api/auth/ok", { partition })).status, 404);
  });

  await t.test("a user sets only the fields with input: true", async () => {
    const ida = await user("ida", { language: "de" });
    const signUp = { email: "ivo@example.com", password: PASSWORD, name: "Ivo" };
    const fieldsOf = async (id) => (await rows("authUser")).filter(({ authId }) => authId === id).map(({ level, team, language }) => [level, team, language]);
    for (const [route, body] of [
      ["/sign-up/email", { ...signUp, level: "staff" }],
      ["/update-user", { team: "acme" }],
      ["/update-user", { name: "Ida", team: null }],
      ["/update-session", { isElevated: true }],
    ]) {
      await assert.rejects(ida.call(route, body), /400.*write input: true/);
    }
    await ida.call("/update-user", JSON.parse('{ "language": "fr", "__proto__": { "level": "staff" } }'));
    assert.deepEqual(await fieldsOf(ida.id), [["member", undefined, "fr"]]);

    // The server API sets them, and a second sign-up does not clear them.
    const id = await app.client.action("enrol", { ...signUp, level: "limited", team: "acme" });
    await visitor().request("/sign-up/email", { ...signUp, language: "it" });
    await visitor().request(await lastLink());
    assert.deepEqual(await fieldsOf(id), [["limited", "acme", "it"]]);
  });

  await t.test("capitals in an edited or inserted row lock nobody out", async () => {
    const jo = await user("jo");
    const rowOf = async (id) => (await rows("authUser")).find(({ authId }) => authId === id);
    const spelling = (id) => rowOf(id).then(({ email, username }) => `${email} ${username}`);
    await editInConsole(app, "authUser", jo.id, { email: "Joe@Example.com ", username: "Joe" });
    assert.equal(await spelling(jo.id), "joe@example.com joe");

    const { password } = (await rows("authAccount")).find(({ userId }) => userId === jo.id);
    const times = { createdAt: app.now, updatedAt: app.now };
    const names = ["JOEL", "Joey", "joE.b", "joe.B2", "jOel2"];
    await insertInConsole(app, "authUser", names.map((name) => ({ authId: name, name, email: `${name}@example.Com`, username: name, emailVerified: true, ...times })));
    await insertInConsole(app, "authAccount", names.map((id) => ({ authId: id, accountId: id, userId: id, providerId: "credential", password, ...times })));
    assert.equal((await signIn(visitor(), "joel1@example.com", PASSWORD)).status, 401);
    assert.equal((await visitor().call("/sign-in/username", { username: "Joey", password: PASSWORD })).user.id, "Joey");
    for (const name of names.toReversed()) assert.equal(await visitor().signIn({ email: `${name}@example.com`, password: PASSWORD }), name);
    assert.equal(await spelling("JOEL"), "joel@example.com joel");
  });

  await t.test("revoking a session ends its watches and tokens", async () => {
    const bob = await user("bob");
    const old = client({ userToken: await bob.userToken() });
    const seen = [];
    t.after(old.watch("live", {}, (value) => seen.push(value), { onError: ({ code }) => seen.push(code) }));
    await until(() => seen.length === 1);
    assert.equal(await app.client.mutate("revoke", { user: bob.id }), 1);
    await until(() => seen.length > 1);
    assert.match(seen.slice(0, 2).join(), /^signed in,(forbidden|token-expired)$/);
    assert.equal(await bob.userToken(), null);
    await app.advance(0);
    await assert.rejects(old.query("me"), { code: "token-expired" });
  });

  await t.test("a reset link works once, also when requests race, and ends all sessions", async () => {
    const carl = await user("carl");
    await visitor().request("/request-password-reset", { email: carl.email, redirectTo: "/reset" });
    const token = new URL((await visitor().request(await lastLink())).headers.get("location")).searchParams.get("token");
    assert.ok(token && !JSON.stringify(await rows("authVerification")).includes(token));
    const passwords = [1, 2, 3, 4].map((number) => `new password ${number}`);
    const resets = await Promise.all(passwords.map((newPassword) => visitor().request("/reset-password", { token, newPassword })));
    assert.deepEqual(await statuses(resets), [200, 400, 400, 400]);
    assert.equal(await carl.userToken(), null);
    await carl.signIn({ email: carl.email, password: passwords[resets.findIndex(({ ok }) => ok)] });
    assert.equal((await visitor().request("/request-password-reset", { email: carl.email, redirectTo: "https://evil.example" })).status, 403);
  });

  await t.test("links never come from a request's headers", async () => {
    const headers = { host: "localhost:1", "x-forwarded-host": "evil.example", "content-type": "application/json" };
    const response = await new Promise((resolve, reject) => {
      const request = httpRequest(`${app.url}/api/auth/request-password-reset`, { method: "POST", headers }, resolve);
      request.on("error", reject).end(JSON.stringify({ email: "ann@example.com" }));
    });
    assert.equal((await json(response)).status, true);
    const { to, url } = (await mails(app)).at(-1);
    assert.deepEqual([to, new URL(url).origin], ["ann@example.com", app.url]);
  });

  await t.test("wrong passwords are limited by account, whether or not it exists", async () => {
    const dora = await user("dora", { username: "dora" });
    for (const email of [dora.email, "nobody@example.com"]) {
      const guesses = [0, 1, 2, 3, 4].map((index) => signIn(visitor(), index % 2 ? email.toUpperCase() : email, "wrong guess"));
      assert.deepEqual(await statuses(guesses), [401, 401, 401, 429, 429]);
    }
    const refused = await signIn(visitor(), dora.email, PASSWORD);
    assert.deepEqual([refused.status, refused.headers.get("x-retry-after")], [429, "900"]);
    const byName = [0, 1, 2, 3].map((index) => visitor().request("/sign-in/username", { username: "dora", email: `${index}`, password: "wrong guess" }));
    assert.deepEqual(await statuses(byName), [401, 401, 401, 429]);
    await visitor().request("/request-password-reset", { email: dora.email });
    await visitor().request("/reset-password", { token: new URL(await lastLink()).pathname.split("/").at(-1), newPassword: PASSWORD });
    for (let round = 0; round < 4; round++) await dora.signIn({ email: dora.email, password: PASSWORD });
    assert.equal((await visitor().request("/sign-in/username", { username: "Dora", password: PASSWORD })).status, 200);

    await app.advance(900_000);
    assert.equal((await signIn(visitor(), "nobody@example.com", "wrong guess")).status, 401);

    const change = () => dora.request("/change-password", { currentPassword: "wrong guess", newPassword: PASSWORD });
    assert.deepEqual(await statuses([change(), change(), change()]), [400, 400, 400]);
    await app.advance(11_000);
    assert.equal((await change()).status, 429);
  });

  await t.test("requests are limited by address, and mails by recipient", async () => {
    const eve = await user("eve");
    const requests = Array.from({ length: 10 }, (_, index) =>
      browser(app, { headers: { "x-forwarded-for": `10.0.0.${index}, 2001:db8::${index}`, "flower-client-address": `10.0.0.${index}` } }).request(
        "/request-password-reset",
        { email: eve.email },
      ),
    );
    assert.deepEqual(await statuses(requests), [...Array(8).fill(200), 429, 429]);
    assert.equal((await mails(app)).filter(({ to, kind }) => to === eve.email && kind === "reset-password").length, 5);
  });

  await t.test("a mail is retried, and a provider that is down stops no password login", async () => {
    const fetched = [];
    app.setVariables({ MAIL_URL: "https://mail.example/" });
    app.mockFetch((request) => new Response(null, { status: fetched.push(request.url) === 2 ? 200 : 503 }));
    const fay = await user("fay");
    await app.advance(60_000);
    assert.ok(await fay.userToken());
    assert.equal((await fay.request("/sign-out", {})).status, 200);
    assert.equal(await fay.userToken(), null);
    assert.deepEqual(fetched, ["https://mail.example/", "https://mail.example/"]);
    app.setVariables({ MAIL_URL: "" });
  });

  await t.test("a social provider signs a user in, once for each state", async () => {
    const profile = { id: 7, login: "gus", name: "Gus", email: "gus@example.com" };
    const routes = {
      "/login/oauth/access_token": { access_token: "the-access-token", token_type: "bearer" },
      "/user": profile,
      "/user/emails": [{ email: profile.email, primary: true, verified: true }],
      "/discovery": { issuer: "https://sso.example", authorization_endpoint: "https://sso.example/a", token_endpoint: "https://sso.example/t" },
    };
    app.mockFetch(({ url }) => Response.json(routes[new URL(url).pathname]));
    const gus = visitor();
    const { url } = await (await gus.request("/sign-in/social", { provider: "github", callbackURL: "/home" })).json();
    const { state, redirect_uri } = Object.fromEntries(new URL(url).searchParams);
    const callback = async () => (await gus.request(`${redirect_uri}?code=c&state=${state}`)).headers.get("location");
    assert.equal(await callback(), "/home");
    assert.equal((await client(gus).query("me")).claims.email, profile.email);
    assert.equal((await gus.call("/get-session")).user.level, "developer");
    assert.match(await callback(), /error=/);
    assert.doesNotMatch(JSON.stringify(await rows("authAccount")), /the-access-token/);
  });

  await t.test("bad requests are refused, and only trusted origins can read responses", async () => {
    assert.equal((await visitor().request("/sign-up/email", { email: "x@example.com", password: PASSWORD, name: "x".repeat(40_000) })).status, 413);
    assert.equal((await signIn(visitor(), { gt: "" }, PASSWORD)).status, 400);
    assert.equal((await signIn(visitor(), `${"x".repeat(9_000)}@example.com`, PASSWORD)).status, 401);
    assert.equal((await visitor().request("/sign-up/email", { email: `${"x".repeat(9_000)}@example.com`, password: PASSWORD, name: "x" })).status, 422);
    for (const redirectTo of [`/${"x".repeat(20_000)}`, "/\ud800"]) {
      const requests = ["ann", "nobody"].map((name) => visitor().request("/request-password-reset", { email: `${name}@example.com`, redirectTo }));
      assert.deepEqual(await statuses(requests), [400, 400]);
    }
    for (const [origin, status, allowed] of [["https://app.example", 200, "https://app.example"], ["https://evil.example", 403, null]]) {
      const response = await signIn(visitor({ origin }), "ann@example.com", PASSWORD);
      assert.deepEqual([response.status, response.headers.get("access-control-allow-origin")], [status, allowed]);
    }
    const preflight = await fetch(`${app.url}/api/auth/sign-in/email`, {
      method: "OPTIONS",
      headers: { origin: "https://app.example", "access-control-request-method": "POST", "access-control-request-headers": "content-type" },
    });
    assert.deepEqual([preflight.status, preflight.headers.get("access-control-allow-credentials")], [204, "true"]);
  });

  await t.test("a write that has failed is never reported as done", async () => {
    assert.equal((await visitor().request("/sign-up/email", { email: "ann@example.com", password: PASSWORD, name: "Ann" })).status, 413);
  });

  await t.test("with functions of the application", async (t) => {
    const { email } = await user("zoe");
    app.setVariables({ CUSTOMIZED: "true" });

    await t.test("only wrong passwords count", async () => {
      for (let round = 0; round < 4; round++) assert.equal((await signIn(visitor(), email, "the custom password")).status, 200);
      assert.deepEqual(await statuses([0, 1, 2, 3].map(() => signIn(visitor(), email, PASSWORD))), [401, 401, 401, 429]);
    });

    await t.test("a mail that is not awaited is sent", async () => {
      for (const [route, kind] of [["/sign-in/magic-link", "magic"], ["/request-password-reset", "late"]]) {
        assert.equal((await visitor().request(route, { email })).status, 200);
        assert.equal((await mails(app)).at(-1).kind, kind);
      }
    });

    await t.test("an origin that is trusted for its request can read the response", async () => {
      for (const [origin, allowed] of [["https://acme.example", "true"], ["https://evil.example", null]]) {
        for (const method of ["OPTIONS", "GET"]) {
          const { headers } = await fetch(`${app.url}/api/auth/get-session`, { method, headers: { origin, "access-control-request-method": "GET" } });
          assert.equal(headers.get("access-control-allow-credentials"), allowed, `${method} from ${origin}`);
        }
      }
    });
    app.setVariables({ CUSTOMIZED: undefined });
  });

  await t.test("a deleted user leaves no rows, and expired rows go", async () => {
    const hal = await user("hal");
    assert.equal((await hal.request("/delete-user", { password: PASSWORD })).status, 200);
    assert.doesNotMatch(JSON.stringify(await Promise.all(["authUser", "authAccount", "authSession"].map(rows))), new RegExp(hal.id));
    const expiring = () => Promise.all(["authSession", "authVerification", "authCounter"].map(rows));
    assert.ok((await expiring()).every(({ length }) => length > 0));
    await app.advance(8 * 24 * HOUR);
    assert.deepEqual(await expiring(), [[], [], []]);
  });

  await t.test("with a key of its own, the node must have that key, and mails stay out of the log", async () => {
    const ann = visitor();
    await ann.signIn({ email: "ann@example.com", password: PASSWORD });
    app.setVariables({ BETTER_AUTH_SIGNING_KEY: key });
    assert.equal((await client(ann).query("me")).claims.iss, "flower-auth");
    const logged = (await mails(app)).length;
    await ann.request("/request-password-reset", { email: "ann@example.com" });
    assert.equal((await mails(app)).length, logged);
    for (const wrong of [JSON.stringify({ kty: "oct", k: "A".repeat(43) }), "no key"]) {
      app.setVariables({ BETTER_AUTH_SIGNING_KEY: wrong });
      await assert.rejects(ann.userToken(), /status 500/);
    }
    const log = await (await fetch(`${app.adminUrl}/v1/admin/logs?function=auth`)).text();
    assert.match(log, /set issuer and audience to flower-auth.*must be a JWK/s);
  });
});

test("without flower dev's defaults, a deployment needs the secrets", async (t) => {
  const files = authProject(t, { "app.js": source("auth-app.js") });
  await assert.rejects(start(files.path("app.js"), { env: { ...ENV, FLOWER_DEV_SECRETS: "off" } }), /BETTER_AUTH_SECRET, BETTER_AUTH_SIGNING_KEY/);
});

test("no option turns revocation off", (t) => {
  const { run } = authProject(t, {
    "check.js": `import assert from "node:assert/strict";
      import { parseOptions } from "./node_modules/@flower/auth/options.js";
      parseOptions({ revocation: true });
      assert.throws(() => parseOptions({ revocation: false }), /remove revocation: false/);
      assert.throws(() => parseOptions({ session: { cookieCache: { enabled: true } } }), /remove session.cookieCache/);`,
  });
  run("node check.js");
});

test("the client shares and keeps tokens, but neither errors nor a missing session", async () => {
  const responses = [401, 503, 200, 200].map((status, index) => Response.json({ token: `token ${index}`, expiresIn: 3_600 }, { status }));
  const userToken = sessionToken("/api/auth", { fetch: async () => responses.shift() });
  assert.equal(await userToken(), null);
  await assert.rejects(userToken(), /status 503/);
  assert.deepEqual(await Promise.all([userToken(), userToken({ refresh: true })]), ["token 2", "token 2"]);
  assert.equal(await userToken(), "token 2");
  assert.equal(await userToken({ refresh: true }), "token 3");
});
