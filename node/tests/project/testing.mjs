import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { start } from "../../sdk/testing.js";
import { project } from "./project.mjs";

const ENTRY = new URL("clock.js", import.meta.url);
const HOUR = 3_600_000;

test("advance runs each timer and cron occurrence at its due time, in every partition", async (t) => {
  const app = await start(ENTRY);
  t.after(app.stop);
  execFileSync("flower", ["partition", "create", "acme"], { env: { ...process.env, FLOWER_ADMIN_URL: app.adminUrl } });
  for (const client of [app.client.partition("acme"), app.client]) {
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
