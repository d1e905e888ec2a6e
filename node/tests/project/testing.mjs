import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { project, start } from "./project.mjs";

const ENTRY = new URL("clock.js", import.meta.url);
const MAIL = new URL("mail.js", import.meta.url);
const HOUR = 3_600_000;

test("advance runs each timer and cron occurrence at its due time, in every partition", async (t) => {
  const app = await start(ENTRY);
  t.after(app.stop);
  for (const client of [await app.createPartition("acme"), app.client]) {
    const began = app.now;
    // In the second round the clock is beyond the lifetime of an idempotency key.
    await client.mutate("arm");
    assert.equal(await client.query("now"), began);
    await app.advance(HOUR - 1);
    assert.equal(await client.query("now"), began + HOUR - 1);
    assert.deepEqual(await client.query("runs", { name: "ring" }), []);
    await app.advance(1);
    assert.deepEqual(await client.query("runs", { name: "ring" }), [began + HOUR]);
    await app.advance(47 * HOUR);
    assert.deepEqual(await client.query("runs", { name: "ring" }), [1, 2, 3].map((n) => began + n * HOUR));
  }
  const daily = await app.client.query("runs", { name: "daily" });
  assert.deepEqual(daily.map((at) => at % (24 * HOUR)), [0, 0, 0, 0]);

  await app.client.mutate("fail");
  await app.advance(HOUR);
  const { attempts, error } = await app.client.query("failure");
  assert.equal(attempts, 3);
  assert.match(error, /Error: [\da-f-]{36}/);
  for (const ms of [-1, 0.5, "1h", 2 ** 53]) await assert.rejects(app.advance(ms), /cannot advance the clock/);
  await app.stop();
  await assert.rejects(app.advance(1), /the node has exited/);
});

test("as gives clients for end users, which outlive their first token", async (t) => {
  const app = await start(ENTRY);
  t.after(app.stop);
  const alice = app.as({ sub: "alice", role: "editor" });
  assert.deepEqual(await alice.query("me"), ["alice", "editor"]);
  assert.deepEqual(await app.as({ sub: "bob" }).query("me"), ["bob", null]);
  await assert.rejects(alice.mutate("arm"), { code: "forbidden" });
  await app.advance(48 * HOUR);
  assert.deepEqual(await alice.query("me"), ["alice", "editor"]);
});

test("actions reach only the fetch mock, and read the given variables", async (t) => {
  await assert.rejects(start(MAIL), /MAIL_KEY; pass it in the variables option/);
  const app = await start(MAIL, { variables: { MAIL_KEY: "one\n'1'" } });
  t.after(app.stop);
  const send = () => app.client.action("send", { to: "ann" });
  await assert.rejects(send(), /POST https:\/\/mail\.invalid\/send\?to=ann is not mocked/);
  app.mockFetch(() => assert.fail("broken on purpose"));
  await assert.rejects(send(), /failed in its mock: broken on purpose/);

  app.mockFetch(async (request) => Response.json([request.method, request.url, request.headers.get("x-to"), await request.text()]));
  assert.deepEqual(await send(), ["POST", "https://mail.invalid/send?to=ann", "ann", "one\n'1'"]);
  app.setVariables({ MAIL_KEY: "two" });
  assert.equal((await send())[3], "two");
  app.setVariables({ MAIL_KEY: undefined });
  await assert.rejects(send(), { code: "missing-variable" });
  assert.throws(() => app.setVariables({ "../up": "x" }), /expected a name/);
});

test("advance runs scheduled actions and their retries", async (t) => {
  const requests = [];
  const fetch = async ({ url }) => {
    await setTimeout(50);
    return Response.json(url, { status: requests.push(url) < 3 ? 503 : 200 });
  };
  const app = await start(MAIL, { variables: { MAIL_KEY: "key" }, fetch });
  t.after(app.stop);
  const acme = await app.createPartition("acme");
  await acme.mutate("invite", { to: "ann" });
  await app.advance(0);
  assert.deepEqual([requests.length, await acme.query("sent")], [1, []]);
  await app.advance(HOUR);
  assert.deepEqual([requests.length, await acme.query("sent")], [3, ["ann"]]);
});

test("endpoint sends a request to a partition", async (t) => {
  const app = await start(MAIL, { variables: { MAIL_KEY: "key" } });
  t.after(app.stop);
  await assert.rejects(app.createPartition("Not valid"), /cannot create partition/);
  await app.createPartition("acme");
  const headers = { authorization: `Bearer ${await app.token({ sub: "ann", partition: "acme" })}` };
  const response = await app.endpoint("whoami/a?b", { partition: "acme", method: "PUT", headers, body: "c" });
  assert.deepEqual(await response.json(), ["acme", "ann", `${app.url}/v1/p/acme/http/whoami/a?b`, "c"]);
  assert.deepEqual((await (await app.endpoint("whoami", { headers })).json()).slice(0, 2), ["_", null]);
});

test("crypto does not repeat across isolates or nodes", async (t) => {
  const secrets = new Set();
  for (const app of await Promise.all([start(ENTRY), start(ENTRY)])) {
    t.after(app.stop);
    for (let n = 0; n < 4; n++) {
      secrets.add(await app.client.mutate("secret"));
      await assert.rejects(app.client.mutate("recycle"), /promise/);
    }
  }
  assert.equal(secrets.size, 8);
});

test("start reports why it failed", async (t) => {
  const { path } = project(t, { "app.js": "throw new Error('broken on purpose');" }, { packages: false });
  await assert.rejects(start(path("app.js")), /broken on purpose/);
  await assert.rejects(start(path("none.js")), /none\.js/);
  await assert.rejects(start(ENTRY, { binary: path("none") }), /put flower on PATH/);
});

test("the test clock is refused wherever data is kept", (t) => {
  const { path } = project(t, {}, { packages: false });
  for (const command of [["serve"], ["dev", fileURLToPath(ENTRY)]]) {
    const { status, stderr } = spawnSync("flower", [...command, "--test-clock", "--data", path("data")]);
    assert.equal(status, 2);
    assert.match(`${stderr}`, /--test-clock/);
  }
});
