// Actions, endpoints and secrets on real nodes, against mocks on loopback.

import assert from "node:assert/strict";
import { createHash, generateKeyPairSync, randomBytes } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { start } from "../../sdk/testing.js";
import { admin, until } from "../client/dev-cluster.mjs";
import { inspectKeys, signAll, signTokens, verifyAll, verifyTokens } from "./actions-crypto.js";
import { dev, mockService, serve, source } from "./actions-support.mjs";
import { project } from "./project.mjs";

const MAX_BODY = 2 << 20;
/** Every encoded form of the key contains its middle part. */
const [KEY, KEY_MIDDLE] = ['a "hunter2hunter2" &/', "hunter2hunter2"];
const dotenv = (service, key = KEY) => `SERVICE=${service.url}\nAPI_KEY='${key}'\n`;
const bodies = (requests) => requests.map(({ body }) => JSON.parse(body));
const isDone = (db, tag) => until(async () => (await db.query("job", { tag })) === null);

await test("one node", async (t) => {
  const service = await mockService(t);
  const node = await dev(t, "API_KEY=\n");
  const { db, flower } = node;
  const get = (path, init) => db.action("get", { url: `${service.url}${path}`, ...init });

  await t.test("missing settings fail the deployment by name, until they are added", async () => {
    const [{ problem }] = node.named("refused");
    assert.equal(problem.code, "missing-variable");
    assert.match(problem.detail, /a value for API_KEY, SERVICE;/);
    node.files.write(".env", dotenv(service));
    await until(() => node.named("deployed")[0]);
  });

  const ann = node.client({ userToken: (await flower("token", "ann")).trim() });

  await t.test("calls follow the access rules", async () => {
    const [anonymous, user, backend] = [["anonymous", null], ["user", "ann"], ["service", null]];
    const clients = [node.client({ userToken: null }), ann, db];
    for (const [name, args, expected] of [
      ["forAnyone", {}, [anonymous, user, backend]],
      ["forUsers", {}, ["unauthenticated", user, backend]],
      ["forOwner", { owner: "ann" }, ["unauthenticated", user, backend]],
      ["forOwner", { owner: "bob" }, ["unauthenticated", "forbidden", backend]],
      ["forBackends", {}, ["unauthenticated", "forbidden", backend]],
      ["forNobody", {}, ["unauthenticated", "forbidden", "forbidden"]],
    ]) {
      assert.deepEqual(await Promise.all(clients.map((client) => client.action(name, args).catch(({ code }) => code))), expected, name);
    }
    assert.deepEqual(JSON.parse(await flower("action", "forBackends")), backend);
    await assert.rejects(db.action("forOwner", { owner: 1 }), { code: "invalid-args", outcome: "not-applied" });
    for (const name of ["nothing", "mark", "echo"]) await assert.rejects(db.action(name), { code: "unknown-function" });
    await assert.rejects(db.mutate("forAnyone"), { code: "unknown-function" });
  });

  await t.test("an action's calls run as the service, and pass faults on", async () => {
    assert.deepEqual(await ann.action("markAndRead", { tag: "own" }), ["service", [0]]);
    const { code, problem } = await ann.action("markAndRead", { tag: "refused" }).catch((error) => error);
    assert.deepEqual([code, problem.status, problem.data], ["fault:refused", 409, { tag: "refused" }]);
    await assert.rejects(db.action("forgetful"), { outcome: "unknown", message: /returned before mutation mark finished/ });
    await assert.rejects(db.action("forgetsFetch"), { outcome: "unknown", message: /returned before a fetch finished/ });
  });

  await t.test("a keyed mutation runs again after a fault, and then never again", async () => {
    for (const n of [1, 1, 2]) await assert.rejects(db.action("passGate", { n }), { code: "fault:closed" });
    await db.mutate("mark", { tag: "open" });
    const id = await db.action("passGate", { n: 1 });
    for (const n of [1, 3]) assert.equal(await db.action("passGate", { n }), id);
    assert.equal((await db.query("marks", { tag: "passed" })).length, 1);
  });

  await t.test("a key that would drop a write is refused", async () => {
    await assert.rejects(db.action("markWithKeys", { keys: [""] }), /key must be valid, non-empty text/);
    await assert.rejects(db.action("markWithKeys", { keys: ["a", "a"] }), /same key and different arguments/);
  });

  await t.test("an action of a deleted partition cannot reach a new one with the same name", async () => {
    await flower("partition", "create", "reused");
    const tenant = db.partition("reused");
    const result = tenant.action("outlive");
    const { response } = await until(() => service.received("/outlive")[0]);
    await flower("partition", "delete", "reused", "--confirm", "reused");
    await flower("partition", "create", "reused");
    await tenant.mutate("mark", { tag: "tenant", attempt: 7 });
    response.end();
    assert.deepEqual(await result, ["unknown-partition", "unknown-partition"]);
    assert.deepEqual(await tenant.query("marks", { tag: "tenant" }), [7]);
  });

  await t.test("a job exists only if its mutation commits, and can be cancelled", async () => {
    service.route("/kept", (response) => response.end());
    await assert.rejects(db.mutate("order", { tag: "dropped", refuse: true }), { code: "fault:refused" });
    await db.mutate("order", { tag: "later", afterMs: 600_000 });
    await db.mutate("order", { tag: "kept" });
    await isDone(db, "kept");
    assert.equal(await db.query("job", { tag: "dropped" }), null);
    assert.deepEqual(["/dropped", "/later", "/kept"].map((path) => service.received(path).length), [0, 0, 1]);
    assert.deepEqual([await db.mutate("cancel", { tag: "later" }), await db.mutate("cancel", { tag: "later" })], [true, false]);
  });

  await t.test("a job is retried, and its mutations take effect once", async () => {
    service.route("/flaky", (response) => response.writeHead(service.received("/flaky").length < 3 ? 503 : 200).end());
    const id = await db.mutate("order", { tag: "flaky" });
    await isDone(db, "flaky");
    const seen = bodies(service.received("/flaky"));
    assert.deepEqual(seen, [1, 2, 3].map((attempt) => ({ id, attempt, row: seen[0].row })));
    assert.deepEqual([await db.query("marks", { tag: "flaky" }), await db.query("marks", { tag: "flaky done" })], [[1], [3, 3]]);
  });

  const failJob = async (tag) => {
    service.route(`/${tag}`, (response) => response.writeHead(500).end());
    await db.mutate("order", { tag });
    const failed = () => admin(node, "jobs/list", { name: "deliver", filter: "failed" });
    return until(async () => (await failed()).jobs.find(({ key }) => key === tag));
  };

  await t.test("a job becomes a dead letter, which can be retried", async () => {
    const { attempts, error } = await failJob("dead");
    assert.deepEqual([attempts, service.received("/dead").length], [3, 3]);
    assert.match(error, /status 500/);
    service.route("/dead", (response) => response.end());
    await flower("queues", "retry", "deliver", "--failed");
    await isDone(db, "dead");
    assert.deepEqual([(await db.query("marks", { tag: "dead" })).length, (await db.query("marks", { tag: "dead done" })).length], [1, 2]);
  });

  await t.test("secrets stay out of errors, logs, exports and the data directory", async () => {
    const errors = await Promise.all([false, true].map((asFault) => db.action("leak", { asFault }).catch(({ problem }) => problem)));
    const texts = {
      exception: JSON.stringify(errors[0]),
      fault: JSON.stringify(errors[1]),
      job: (await failJob("secret")).error,
      calls: await flower("logs", "--no-follow"),
      export: await flower("export", "--partition", "_", "-"),
      log: await until(() => node.output().includes("leaked") && node.output()),
    };
    for (const [where, text] of Object.entries(texts)) {
      assert.ok(text.includes("[secret]") && !text.includes(KEY_MIDDLE), `${where}: ${text}`);
    }
    const files = readdirSync(node.files.path("data"), { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
    assert.notEqual(files.length, 0);
    for (const { parentPath, name } of files) assert.ok(!readFileSync(join(parentPath, name)).includes(KEY_MIDDLE), name);
    await assert.rejects(db.query("readInQuery"), /only in an action or an endpoint/);
  });

  await t.test("fetch follows redirects, but not a loop", async () => {
    service.route("/moved", (response) => response.writeHead(303, { location: "/target" }).end());
    service.route("/target", (response, { method }) => response.end(method));
    service.route("/loop", (response) => response.writeHead(302, { location: "/loop" }).end());
    assert.deepEqual(await get("/moved", { method: "POST", body: "x" }), { status: 200, url: `${service.url}/target`, text: "GET" });
    assert.equal((await get("/moved", { redirect: "manual" })).status, 303);
    assert.match((await get("/loop")).error, /^TypeError: .*more than 10 redirects/);
    assert.equal(service.received("/loop").length, 11);
  });

  await t.test("oversized bodies are refused", async () => {
    service.route("/large", (response) => response.end("x".repeat(MAX_BODY + 1)));
    assert.match((await get("/large")).error, /the response body exceeds .*FLOWER_LIMIT_ACTION_BODY/);
    assert.match((await get("/large", { method: "POST", size: MAX_BODY + 1 })).error, /the request body exceeds/);
    assert.equal(service.received("/large").length, 1);
    const post = (size) => fetch(`${node.url}/v1/p/_/http/echo`, { method: "POST", body: randomBytes(size) });
    assert.equal((await (await post(MAX_BODY)).arrayBuffer()).byteLength, MAX_BODY);
    const { status, setting } = await (await post(MAX_BODY + 1)).json();
    assert.deepEqual([status, setting], [413, "FLOWER_LIMIT_ACTION_BODY"]);
  });

  await t.test("a service that never answers ends in a timeout, and its connection is closed", async () => {
    assert.match((await get("/silent", { abortMs: 200 })).error, /^TimeoutError/);
    const expected = { outcome: "unknown", message: /exceeded its timeoutMs of 1000 while it waited for a fetch/ };
    await assert.rejects(db.action("getBriefly", { url: `${service.url}/silent` }), expected);
    await until(() => service.received("/silent").every(({ response }) => response.closed));
  });

  await t.test("queries and mutations complete while 200 actions wait", async () => {
    const numbers = Array.from({ length: 200 }, (_, n) => `${n}`);
    const results = Promise.all(numbers.map((body) => get("/held", { method: "POST", body })));
    await Promise.race([results, until(() => service.received("/held").length === 200)]);
    for (let count = 1; count <= 10; count++) {
      await db.mutate("mark", { tag: "meanwhile" });
      assert.equal((await db.query("marks", { tag: "meanwhile" })).length, count);
    }
    for (const { response, body } of service.received("/held")) response.end(body);
    assert.deepEqual((await results).map(({ text }) => text), numbers);
  });
});

await test("two groups", async (t) => {
  const service = await mockService(t);
  const cluster = await dev(t, dotenv(service), "--groups=2", "--replicas=1");
  const { db } = cluster;
  const nodes = cluster.named("node");
  assert.equal(nodes.length, 2);
  await admin(cluster, "partitions", { name: "far", group: 1 });

  await t.test("endpoints get and return headers and bytes intact, through every node", async () => {
    const headers = { authorization: "Basic bm90OnVz", cookie: "a=1; b=2", "x-signature": "t=1,v1=é", "idempotency-key": "not valid", "content-type": "a/b" };
    const samples = [Buffer.from(Array.from({ length: 256 }, (_, n) => n)), Buffer.from('\ufeff{ "é":\r\n"\\u00e9" }'), Buffer.alloc(0)];
    for (const { url: base } of nodes) {
      for (const partition of ["_", "far"]) {
        for (const body of samples) {
          const url = `${base}/v1/p/${partition}/http/echo/a%2Fb?c=%20&d`;
          const response = await fetch(url, { method: "PUT", headers, body });
          assert.deepEqual([response.status, Buffer.from(await response.arrayBuffer())], [201, body]);
          assert.deepEqual(response.headers.getSetCookie(), ["a=1", "b=2"]);
          const seen = JSON.parse(response.headers.get("x-seen"));
          assert.deepEqual(seen, { method: "PUT", url, partition, caller: "anonymous", headers: { ...seen.headers, ...headers } });
        }
      }
    }
  });

  await t.test("endpoints are sandboxed, and absent from the admin port", async () => {
    for (const { url, adminUrl } of nodes) {
      const { status, headers } = await fetch(`${url}/v1/p/far/http/page`);
      assert.deepEqual([status, headers.get("content-security-policy"), headers.get("x-content-type-options")], [200, "sandbox", "nosniff"]);
      for (const prefix of ["", "/console", "/console/api"]) {
        const response = await fetch(`${adminUrl}${prefix}/v1/p/far/http/page`);
        assert.equal(response.status, 404, prefix);
      }
    }
  });

  await t.test("an endpoint's failures have clear statuses, and a repeated delivery has one effect", async () => {
    const call = async (base, path, body) => {
      const response = await fetch(`${base}/v1/p/${path}`, { method: "POST", body });
      return { status: response.status, body: await response.json() };
    };
    const paths = ["far/http/broken", "far/http/stuck", "far/http/nothing", "far/http/forAnyone", "nobody/http/page"];
    const failures = await Promise.all(paths.map((path) => call(cluster.url, path)));
    assert.deepEqual(failures.map(({ status }) => status), [500, 504, 404, 404, 404]);
    assert.equal(new Set(failures.slice(2).map(({ body }) => body.code)).size, 1);
    const [first, repeated] = await Promise.all(nodes.map(({ url }) => call(url, "far/http/hook", "event 1")));
    assert.deepEqual([first.status, repeated], [200, first]);
    await call(cluster.url, "far/http/hook", "event 2");
    assert.equal((await db.partition("far").query("marks", { tag: "hook" }, { read: "fresh" })).length, 2);
  });

  await t.test("actions and jobs run in a partition of the other group", async () => {
    service.route("/far", (response) => response.end());
    assert.deepEqual(await db.partition("far").action("markAndRead", { tag: "proxied" }), ["service", [0]]);
    await db.partition("far").mutate("order", { tag: "far" });
    await isDone(db.partition("far"), "far");
    assert.deepEqual([await db.partition("far").query("marks", { tag: "far done" }), await db.query("marks", { tag: "far done" })], [[1, 1], []]);
  });

  await t.test("only an action with the right creates or reaches other partitions", async () => {
    assert.deepEqual(await db.action("signUpWithoutRight", { team: "acme" }), ["CallError", "forbidden"]);
    await assert.rejects(db.partition("acme").query("marks", { tag: "owner" }), { code: "unknown-partition" });
    for (const [from, team] of [["_", "acme"], ["far", "globex"]]) {
      const signUp = () => db.partition(from).action("signUpWithRight", { team });
      assert.deepEqual([await signUp(), await signUp()], [true, false]);
      assert.deepEqual(await db.partition(team).query("marks", { tag: "owner" }, { read: "fresh" }), [0]);
      assert.equal((await admin(cluster, "partitions")).partitions.find(({ name }) => name === team).quota.watches, 7);
    }
    assert.equal(await db.action("peek", { partition: "acme" }), "forbidden");
    await assert.rejects(db.action("signUpWithRight", { team: "Not valid" }), /partition/);
  });
});

await test("a job survives the loss of its node, and a client's call is not repeated", async (t) => {
  const service = await mockService(t);
  const cluster = await dev(t, dotenv(service), "--replicas=3");
  const nodes = cluster.named("node");
  const db = cluster.client({}, nodes.map(({ url }) => url));
  const id = await db.mutate("order", { tag: "job" });
  await until(() => service.received("/job").length === 1);
  const isRunning = async ({ adminUrl }) => /^flower_actions_running\S* 1/m.test(await (await fetch(`${adminUrl}/metrics`)).text());
  const running = await Promise.all(nodes.map(isRunning));
  const victim = nodes[running.indexOf(true)];
  const call = cluster.client({}, [victim, ...nodes].map(({ url }) => url)).action("get", { url: `${service.url}/call` });
  await until(() => service.received("/call").length === 1);

  service.route("/job", (response) => response.end());
  const lost = once(service.received("/job")[0].response, "close");
  process.kill(victim.pid, "SIGKILL");
  await Promise.all([lost, assert.rejects(call, { code: "unreachable", outcome: "unknown" })]);
  await isDone(db, "job");
  const seen = bodies(service.received("/job"));
  assert.deepEqual(seen, [1, 2].map((attempt) => ({ id, attempt, row: seen[0].row })));
  assert.deepEqual([await db.query("marks", { tag: "job" }), await db.query("marks", { tag: "job done" })], [[1], [2, 2]]);
  assert.equal(service.received("/call").length, 1);
});

await test("flower serve", async (t) => {
  const service = await mockService(t);
  service.route("/", (response) => response.end("reached"));
  const [closed, open] = await Promise.all([{}, { FLOWER_EGRESS_ALLOW: "127.0.0.1" }].map((env) => serve(t, dotenv(service), env)));

  await t.test("a loopback destination needs FLOWER_EGRESS_ALLOW", async () => {
    const urls = [service.url, service.url.replace("127.0.0.1", "localhost")];
    for (const url of urls) assert.match((await closed.db.action("get", { url })).error, /loopback.*FLOWER_EGRESS_ALLOW/);
    assert.equal(service.received("/").length, 0);
    for (const url of urls) assert.equal((await open.db.action("get", { url })).text, "reached");
  });

  await t.test("a rotation needs no restart and no deployment", async () => {
    assert.deepEqual(await open.db.action("settings"), [KEY, null, "eu"]);
    open.write(".env", `${dotenv(service, "rotated")}SPARE=spare\nREGION=us\n`);
    assert.deepEqual(await open.db.action("settings"), ["rotated", "spare", "us"]);
  });

  await t.test("an endpoint needs no token, and hides its exception", async () => {
    const response = await fetch(`${closed.url}/v1/p/_/http/broken`);
    assert.equal(response.status, 500);
    assert.doesNotMatch(await response.text(), /on purpose/);
    assert.equal((await fetch(`${closed.url}/v1/p/_/a/forBackends`, { method: "POST", body: "{}" })).status, 401);
  });
});

await test("libraries", async (t) => {
  const { path } = project(t, { "app.js": source("actions-libraries.js"), "actions-crypto.js": source("actions-crypto.js") });
  const { resolve } = createRequire(path("app.js"));
  const [{ default: Stripe }, jose] = await Promise.all(["stripe", "jose"].map((name) => import(resolve(name))));
  const variables = { STRIPE_KEY: "sk_test_mock", STRIPE_WEBHOOK_SECRET: "whsec_mock" };
  const app = await start(path("app.js"), { variables, env: { FLOWER_LIMIT_WALL_MS: "10000" } });
  t.after(app.stop);

  await t.test("Stripe verifies a webhook", async () => {
    const payload = JSON.stringify({ id: "evt_1", object: "event", data: { object: { amount: 500, note: "é" } } }, null, 2);
    const deliver = async (body, options) => {
      const signature = new Stripe("unused").webhooks.generateTestHeaderString({ payload, secret: "whsec_mock", ...options });
      return (await app.endpoint("stripe", { method: "POST", headers: { "stripe-signature": signature }, body })).status;
    };
    const invalid = [deliver(payload.replace("500", "5")), deliver(payload, { secret: "other" }), deliver(payload, { timestamp: 1 })];
    assert.deepEqual(await Promise.all(invalid), [400, 400, 400]);
    assert.deepEqual([await deliver(payload), await deliver(payload)], [200, 200]);
    assert.deepEqual(await app.client.query("payments"), [500]);
  });

  await t.test("Stripe calls a mock, retries, and reports its errors", async () => {
    const declined = { error: { type: "card_error", code: "card_declined" } };
    const responses = [Response.json({ error: {} }, { status: 500 }), Response.json({ id: "pi_1" }), Response.json(declined, { status: 402 })];
    const requests = [];
    app.mockFetch(async (request) => {
      requests.push([request.url, request.headers.get("authorization"), await request.text(), request.headers.get("idempotency-key")]);
      return responses.shift();
    });
    assert.equal(await app.client.action("charge", { amount: 500 }), "pi_1");
    const expected = ["https://api.stripe.com/v1/payment_intents", "Bearer sk_test_mock", "amount=500&currency=eur", requests[0][3]];
    assert.deepEqual(requests, [expected, expected]);
    assert.deepEqual(await app.client.action("charge", { amount: 1 }), ["StripeCardError", "card_declined"]);
  });

  const [rsa, ed25519] = [generateKeyPairSync("rsa", { modulusLength: 2048 }), generateKeyPairSync("ed25519")];
  const [p256, p384] = ["P-256", "P-384"].map((namedCurve) => generateKeyPairSync("ec", { namedCurve }));
  const jwks = ({ privateKey, publicKey }) => [privateKey, publicKey].map((key) => key.export({ format: "jwk" }));
  const shared = randomBytes(64);
  const sharedJwk = { kty: "oct", k: shared.toString("base64url") };

  await t.test("crypto.subtle agrees with Node.js", async () => {
    const hashes = ["SHA-1", "SHA-256", "SHA-384", "SHA-512"];
    for (const hash of hashes) {
      const expected = [...createHash(hash.replace("-", "")).update(shared).digest()];
      assert.deepEqual(await app.client.action("digest", { hash, bytes: [...shared] }), expected);
    }
    const der = (key, format) => ({ format, data: [...key.export({ format: "der", type: format })] });
    const asymmetric = (pair, algorithm) => [
      { algorithm, signing: der(pair.privateKey, "pkcs8"), verifying: der(pair.publicKey, "spki") },
      { algorithm, signing: { format: "jwk", data: jwks(pair)[0] }, verifying: { format: "jwk", data: jwks(pair)[1] } },
    ];
    const cases = [
      ...hashes.map((hash) => ({ algorithm: { name: "HMAC", hash }, signing: { format: "raw", data: [...shared] }, verifying: { format: "jwk", data: sharedJwk } })),
      ...[256, 384, 512].flatMap((bits) => [
        ...asymmetric(rsa, { name: "RSASSA-PKCS1-v1_5", hash: `SHA-${bits}` }),
        ...asymmetric(rsa, { name: "RSA-PSS", hash: `SHA-${bits}`, saltLength: bits / 8 }),
      ]),
      ...asymmetric(p256, { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" }),
      ...asymmetric(p384, { name: "ECDSA", namedCurve: "P-384", hash: "SHA-384" }),
      ...asymmetric(ed25519, { name: "Ed25519" }),
    ];
    const theirs = await app.client.action("subtle", { cases, signatures: await signAll(cases) });
    const expected = cases.map(() => [true, false]);
    assert.deepEqual([theirs.verified, await verifyAll(cases, theirs.signatures)], [expected, expected]);
    assert.deepEqual(theirs.keys, await inspectKeys(cases));
    await assert.rejects(app.client.action("digest", { hash: "MD5", bytes: [] }), /'MD5' is not supported/);
  });

  await t.test("jose agrees with Node.js, and fetches a key set", async () => {
    const keys = { RS256: jwks(rsa), PS256: jwks(rsa), ES256: jwks(p256), ES384: jwks(p384), EdDSA: jwks(ed25519), HS256: [sharedJwk, sharedJwk] };
    const cases = Object.entries(keys).map(([alg, [signing, verifying]]) => ({ alg, signing, verifying }));
    const signed = await signTokens(jose, cases);
    const theirs = await app.client.action("tokens", { cases, signed });
    const expected = cases.map(() => ["ann", "ERR_JWS_SIGNATURE_VERIFICATION_FAILED"]);
    assert.deepEqual([theirs.verified, await verifyTokens(jose, cases, theirs.signed)], [expected, expected]);
    app.mockFetch(() => Response.json({ keys: [keys.RS256[1]] }));
    assert.deepEqual(await app.client.action("verifyRemotely", { token: signed[0], url: "https://issuer.invalid/jwks" }), { sub: "ann" });
  });
});
