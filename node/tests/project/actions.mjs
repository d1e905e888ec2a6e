// Actions and secrets on one node, against mocks on loopback.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { admin, until } from "../client/dev-cluster.mjs";
import { bodies, dev, dotenv, isDone, KEY_MIDDLE, mockService } from "./actions-support.mjs";

const MAX_BODY = 2 << 20;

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
  });

  await t.test("a keyed mutation runs again after a fault, and then never again", async () => {
    for (const n of [1, 1, 2]) await assert.rejects(db.action("passGate", { n }), { code: "fault:closed" });
    await db.mutate("mark", { tag: "open" });
    const id = await db.action("passGate", { n: 1 });
    assert.equal(await db.action("passGate", { n: 1 }), id);
    await assert.rejects(db.action("passGate", { n: 3 }), { code: "different-arguments" });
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
    // On a busy machine, the time can run out before the fetch begins.
    const { outcome, message } = await until(async () => {
      const error = await db.action("getBriefly", { url: `${service.url}/silent` }).then(assert.fail, (error) => error);
      return error.message.includes("while it waited for a fetch") && error;
    });
    assert.equal(outcome, "unknown");
    assert.match(message, /exceeded its timeoutMs of 1000/);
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
