// End-user tokens against real nodes and a local JWKS endpoint.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { constants, createHmac, generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { test } from "node:test";
import { connect } from "../../sdk/client/client.js";
import { binary, data, until } from "./dev-cluster.mjs";
import { cluster, secret } from "./secure-cluster.mjs";

const rsa = generateKeyPairSync("rsa", { modulusLength: 2048 });
const curve = (namedCurve) => generateKeyPairSync("ec", { namedCurve });
const keys = { RS256: rsa, RS512: rsa, PS256: rsa, ES256: curve("P-256"), ES384: curve("P-384"), EdDSA: generateKeyPairSync("ed25519") };
const pem = (key) => key.publicKey.export({ type: "spki", format: "pem" });
const part = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");
const now = () => Date.now() / 1000;

function jwt(claims, { alg = "ES256", kid = alg, key = keys[kid] } = {}) {
  const text = `${part({ alg, kid })}.${part({ iss: "issuer", aud: "app", exp: now() + 600, ...claims })}`;
  if (alg === "none") return `${text}.`;
  if (alg === "HS256") return `${text}.${createHmac("sha256", key).update(text).digest("base64url")}`;
  const pss = alg === "PS256" && { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 };
  const options = { key: key.privateKey, dsaEncoding: "ieee-p1363", ...pss };
  return `${text}.${sign(alg === "EdDSA" ? null : `sha${alg.slice(2)}`, Buffer.from(text), options).toString("base64url")}`;
}

let status = 200;
const provider = createServer((_, response) => {
  const all = Object.entries(keys).map(([kid, key]) => ({ kid, ...key.publicKey.export({ format: "jwk" }) }));
  response.writeHead(status, { connection: "close" }).end(JSON.stringify({ keys: all }));
});
await once(provider.listen(0, "127.0.0.1").unref(), "listening");
const issuer = { FLOWER_JWT_ISSUER: "issuer", FLOWER_JWT_AUDIENCE: "app" };
const nodes = await cluster([3, 1], { ...issuer, FLOWER_JWT_JWKS_URL: `http://127.0.0.1:${provider.address().port}` });
const [first, follower, , other] = nodes;
await first.flower("deploy -", readFileSync(new URL("users-app.js", import.meta.url)));
await first.flower("partition create acme --group 1");

const clients = [];
function client(options, url = follower.url) {
  clients.push(connect(url, options));
  return clients.at(-1);
}
const user = (sub, claims, url) => client({ userToken: jwt({ sub, ...claims }) }, url);
const [alice, bob, anonymous, service] = [user("alice"), user("bob"), client({}), client({ token: secret("client") })];

function watch(db, name) {
  const seen = [];
  db.watch(name, {}, (value) => seen.push(value), { onError: ({ code }) => seen.push(code) });
  return seen;
}

function send(path, token, { url = follower.url, headers, ...request } = {}) {
  return fetch(`${url}/v1/p/${path}`, { ...request, headers: { ...(token && { authorization: `Bearer ${token}` }), ...headers } });
}

await test("tokens are verified", async () => {
  for (const alg of Object.keys(keys)) {
    const me = await client({ userToken: jwt({ sub: alg, name: "Zoë", jti: "x" }, { alg }) }).query("me");
    assert.deepEqual(me, { kind: "user", id: alg, claims: { iss: "issuer", aud: "app", sub: alg, name: "Zoë" } });
  }
  const sub = "alice";
  const rejected = [
    [jwt({ sub, iss: "other" }), /'iss'/],
    [jwt({ sub, iss: undefined }), /'iss'/],
    [jwt({ sub, aud: ["other"] }), /'aud'/],
    [jwt({ sub, aud: undefined }), /'aud'/],
    [jwt({ sub, exp: undefined }), /'exp'/],
    [jwt({ sub, exp: now() - 1 }), /expired/],
    [jwt({ sub, nbf: now() + 500 }), /'nbf'/],
    [jwt({ sub: "a\0b" }), /'sub'/],
    [jwt({}), /'sub'/],
    [jwt({ sub, partition: 7 }), /'partition'/],
    [jwt({ sub }, { key: curve("P-256") }), /signature/],
    [jwt({ sub }, { alg: "none" }), /algorithm/],
    [jwt({ sub }, { alg: "HS256", kid: "RS256", key: pem(rsa) }), /current keys/],
    [String(execFileSync(binary, ["token", sub])).trim(), /current keys/],
    [secret("admin"), /invalid token/],
  ];
  for (const [token, reason] of rejected) {
    const problem = await (await send("_/q/me", token)).json();
    assert.equal(problem.status, 401);
    assert.match(problem.detail, reason);
  }
  assert.equal((await send("_/q/me", null, { headers: { authorization: "Flower-Hop 00,client,," } })).status, 401);
  assert.equal((await fetch(`${first.url}/v1/dev/token`, { method: "POST", body: '{"sub":"a"}' })).status, 404);
});

await test("functions are private unless they allow the caller", async () => {
  assert.equal(await service.query("backend"), "private");
  for (const name of ["backend", "missing"]) await assert.rejects(alice.query(name), { code: "forbidden" });
  assert.equal(await alice.query("count"), 0);
  for (const name of ["backend", "count", "review"]) await assert.rejects(anonymous.query(name), { code: "unauthenticated" });
  for (const db of [alice, service, user("eve", { role: "editor" })]) assert.deepEqual(await db.query("review", { user: "alice" }), []);
  for (const db of [bob, user("eve")]) await assert.rejects(db.query("review", { user: "alice" }), { code: "forbidden" });
  await assert.rejects(alice.mutate("truthy"), { code: "forbidden" });
  await assert.rejects(alice.query("viaDerived"), { code: "internal" });
  const denied = watch(alice, "backend");
  assert.equal(await until(() => denied[0]), "forbidden");
});

await test("every node forwards the caller, with small and large arguments", async () => {
  for (const { url, adminUrl } of nodes) {
    for (const args of [{}, { padding: "x".repeat(10_000) }]) {
      assert.equal((await user("carol", {}, url).mutate("stamp", args)).id, "carol");
      assert.equal((await client({ userToken: null }, url).mutate("stamp", args)).kind, "anonymous");
      await assert.rejects(client({ token: secret("client") }, url).mutate("migrate", args), { code: "forbidden" });
      const call = (token) => client({ token }, `${adminUrl}/v1/admin/call`).mutate("migrate", args);
      assert.equal(await call(secret("admin")), "migrated");
      for (const token of [secret("client"), jwt({ sub: "a" }), ""]) await assert.rejects(call(token), { code: "unauthenticated" });
    }
  }
});

await test("a claim confines a user to a partition", async () => {
  const tenant = user("dave", { partition: "acme" });
  const seen = watch(tenant.partition("acme"), "mine");
  await tenant.partition("acme").mutate("add", { text: "tenant" });
  await until(() => seen.at(-1)?.[0] === "tenant");
  await assert.rejects(tenant.query("me"), { code: "forbidden" });
  await assert.rejects(alice.partition("acme").query("me"), { code: "forbidden" });
  assert.equal((await user("dave", { partition: ["_", "acme"] }).query("me")).id, "dave");
});

await test("results, watches and receipts stay with their user", async () => {
  const users = [user("alice"), user("bob")];
  const seen = users.flatMap((db) => [watch(db, "mine"), watch(db, "turning")]);
  await until(() => seen.every((values) => values.length === 1));
  const id = await alice.mutate("add", { text: "a" }, { key: "same" });
  assert.equal((await send("_/receipts/same", jwt({ sub: "bob" }))).status, 404);
  assert.equal((await send("_/receipts/same", jwt({ sub: "alice" }))).status, 200);
  await bob.mutate("add", { text: "b" }, { key: "same" });
  assert.equal(await users[0].mutate("add", { text: "a" }, { key: "same" }), id);
  await until(() => seen.every((values) => values.length === 2));
  assert.deepEqual(seen, [[[], ["a"]], ["empty", "alice"], [[], ["b"]], ["empty", "bob"]]);
  assert.deepEqual([await alice.query("mine"), await bob.query("mine")], [["a"], ["b"]]);
  for (const db of users) db.close();
  await assert.rejects(anonymous.mutate("stamp", {}, { key: "1" }), { code: "malformed" });
  assert.equal((await send(`_/receipts/${randomUUID()}`)).status, 401);

  const stream = (await send("_/watch", jwt({ sub: "alice" }), { method: "POST", body: '{"queries":[]}' })).body.getReader();
  let text = "";
  while (!/"watch":"(.*?)"/.test(text)) text += Buffer.from((await stream.read()).value);
  const patch = { method: "PATCH", body: '{"add":[{"id":"x","name":"me"}]}', url: first.url };
  const path = `_/watch/${text.match(/"watch":"(.*?)"/)[1]}`;
  assert.equal((await send(path, jwt({ sub: "bob" }), patch)).status, 410);
  assert.equal((await send(path, jwt({ sub: "alice" }), patch)).status, 200);
  await stream.cancel();
});

await test("users share the evaluation of a query that ignores the caller", async () => {
  const users = Array.from({ length: 20 }, (_, n) => user(`reader${n}`));
  const before = await follower.metric("flower_query_evaluations_total");
  for (const db of users) assert.equal(await db.query("count"), 2);
  const seen = users.map((db) => watch(db, "count"));
  await until(() => seen.every((values) => values.at(-1) === 2));
  await bob.mutate("add", { text: "c" });
  await until(() => seen.every((values) => values.at(-1) === 3));
  assert.equal((await follower.metric("flower_query_evaluations_total")) - before, 2);
});

await test("a query that reads the caller is evaluated once for each user", async () => {
  const [learner, ...others] = Array.from({ length: 6 }, (_, n) => user(`person${n}`));
  const own = (db, n) => db.query("review", { user: `person${n}` });
  await own(learner, 0);
  const before = await follower.metric("flower_query_evaluations_total");
  for (const [n, db] of others.entries()) assert.deepEqual(await own(db, n + 1), []);
  assert.equal((await follower.metric("flower_query_evaluations_total")) - before, others.length);
});

await test("an expired watch ends, and resumes with a refreshed token", async () => {
  const short = jwt({ sub: "frank", exp: now() + 2 });
  let token = short;
  const db = client({
    userToken({ refresh }) {
      if (refresh) token = jwt({ sub: "frank" });
      return token;
    },
  });
  const [renewed, expired] = [watch(db, "mine"), watch(client({ userToken: short }), "mine")];
  await until(() => token !== short && renewed.length > 0 && expired.includes("token-expired"));
  await db.mutate("add", { text: "later" });
  await until(() => renewed.length > 1);
  assert.deepEqual(renewed, [[], ["later"]]);
  assert.equal(expired.at(-1), "token-expired");
});

await test("keys rotate, and known keys outlast an outage of the provider", async () => {
  const seen = watch(client({ userToken: jwt({ sub: "old" }, { alg: "EdDSA" }) }), "count");
  await until(() => seen.length > 0);
  delete keys.EdDSA;
  keys.next = curve("P-256");
  status = 500;
  const token = jwt({ sub: "new" }, { kid: "next" });
  assert.equal((await send("_/q/me", token)).status, 503);
  assert.equal((await user("known").query("me")).id, "known");
  status = 200;
  assert.equal((await send("_/q/me", token)).status, 200);
  await until(() => seen.at(-1) === "unauthenticated");
});

await test("a key file is reloaded, and each caller has its own quota", async () => {
  const file = `${data}/keys`;
  writeFileSync(file, pem(rsa) + pem(keys.ES256));
  const limits = { FLOWER_LIMIT_CALLER_RATE: "2", FLOWER_LIMIT_CALLER_WATCHES: "1", FLOWER_CLIENT_ADDRESS_HEADER: "X-Forwarded-For" };
  other.env = { ...issuer, ...limits, FLOWER_JWT_KEYS_FILE: file };
  await other.restart();
  const { url } = other;
  const tenant = (sub, options) => jwt({ sub, partition: "acme" }, options);
  const code = async (token, from) => (await (await send("acme/q/me", token, { url, headers: { "x-forwarded-for": from } })).json()).code;
  await until(async () => (await code(tenant("busy"))) === "rate-limited");
  await until(async () => (await code(null, `${randomUUID()}, 192.0.2.1`)) === "rate-limited");
  assert.equal(await code(tenant("quiet", { alg: "RS256" })), undefined);
  assert.equal(await code(null, "192.0.2.2"), undefined);
  for (let n = 0; n < 10; n++) {
    assert.equal(await code(secret("client")), undefined);
    assert.equal((await send("acme/q/me")).status, 200, "only the first node counts a request");
  }
  const open = () => send("acme/watch", tenant("tabs"), { url, method: "POST", body: '{"queries":[]}' });
  const stream = await open();
  assert.equal((await (await open()).json()).setting, "FLOWER_LIMIT_CALLER_WATCHES");

  const key = secret("hmac");
  writeFileSync(file, JSON.stringify({ kty: "oct", k: Buffer.from(key).toString("base64url") }));
  await until(async () => (await code(tenant("shared", { alg: "HS256", key }))) === undefined);
  assert.match(await stream.text(), /unauthenticated/);
});

await test("a user token that is not a JWT is never sent", async () => {
  for (const userToken of ["undefined", () => ({ token: "x" })]) {
    await assert.rejects(client({ userToken }).query("me"), /userToken must be a JWT/);
  }
});

for (const db of clients) db.close();
