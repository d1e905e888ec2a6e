// Actions and endpoints on several nodes and on `flower serve`, against mocks on loopback.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:http2";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { admin, until } from "../client/dev-cluster.mjs";
import { bodies, dev, dotenv, isDone, KEY, mockService, serve } from "./actions-support.mjs";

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

  await t.test("HEAD gets the headers of GET and no body, over both versions of HTTP", async (t) => {
    const session = connect(cluster.url);
    t.after(() => session.close());
    for (const [name, status, length] of [["page", 200, /^18$/], ["sized", 200, /^7$/], ["nothing", 404, /^[1-9]/]]) {
      const path = `/v1/p/far/http/${name}`;
      const old = await fetch(`${cluster.url}${path}`, { method: "HEAD" });
      const stream = session.request({ ":method": "HEAD", ":path": path });
      const [[headers], body] = await Promise.all([once(stream, "response"), text(stream)]);
      assert.deepEqual([old.status, headers[":status"], body], [status, status, ""]);
      for (const value of [old.headers.get("content-length"), headers["content-length"]]) assert.match(value, length);
    }
    assert.equal((await fetch(`${cluster.url}/v1/p/far/http/sized`)).headers.get("content-length"), "3");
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
