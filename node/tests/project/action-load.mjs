// Tenants whose actions compete for memory and threads, and bundles that nearly fill a heap.

import assert from "node:assert/strict";
import { test } from "node:test";
import { mockService } from "./actions-support.mjs";
import { eventually, startDev } from "./dev-cluster.mjs";
import { project } from "./project.mjs";

const app = (service) => `
import { action, endpoint, mutation, query, t, table } from "@flower/sdk";
table("totals", { total: t.int() });
export const save = mutation((tx, row) => tx.totals.insert(row));
export const totals = query((db) => db.totals.all().map((row) => row.total));
const post = async (path, body = "") => (await fetch("${service.url}" + path, { method: "POST", body })).text();
let total = 0;

export const read = action({ timeoutMs: 600_000 }, async (ctx, { tag, pages, pause, keep }) => {
  for (let page = 0; page < pages; page++) total += (await post("/page", tag + page)).length;
  if (pause) await post("/pause");
  const kept = new Uint8Array(keep ?? 0);
  if (keep) await post("/kept");
  if (ctx.job) await ctx.mutation(save, { total });
  return total + kept.length;
});
export const start = mutation((tx, args) => read.schedule(tx, args, { key: args.tag }));
export const job = query((db, { tag }) => read.get(db, tag));
export const hold = action({ timeoutMs: 600_000 }, async () => (await post("/small")).length + (await post("/pause")).length);
export const overflow = action(async () => {
  for (const all = []; ; ) all.push(new Uint8Array(1 << 20));
});
export const spin = action({ timeoutMs: 600_000 }, async () => {
  await post("/spin");
  for (;;);
});
export const hook = endpoint(async (ctx, request) => Response.json([(await request.text()).length, total]));`;

const PAGE = 500_000;
const memory = (mib) => ({ FLOWER_MEMORY_LIMIT_BYTES: `${mib}Mi` });
const arrived = (service, path, count) => eventually(() => assert.equal(service.received(path).length, count));
const resume = (service, path) => service.received(path).map(({ response }) => response.end());

/** Starts the application with these tenants. `call` returns the status and the JSON of a response. */
async function start(t, env, tenants = []) {
  const service = await mockService(t);
  service.route("/page", (response) => response.end("x".repeat(PAGE)));
  const dev = await startDev(t, app(service), { env });
  async function call(partition, path, args = {}) {
    const response = await fetch(`${dev.url}/v1/p/${partition}/${path}`, { method: "POST", body: JSON.stringify(args) });
    return [response.status, await response.json()];
  }
  for (const name of tenants) await dev.flower(`partition create ${name}`);
  for (const name of tenants) await eventually(async () => assert.equal((await call(name, "http/hook"))[0], 200));
  /** Checks that this many pages were requested, each once. */
  function requested(count) {
    const pages = service.received("/page").map(({ body }) => body);
    assert.deepEqual([pages.length, new Set(pages).size], [count, count]);
  }
  return { service, dev, call, requested };
}

for (const env of [memory(256), { ...memory(128), FLOWER_PROFILE: "small" }]) {
  test(`an action reads more than fits in ${env.FLOWER_MEMORY_LIMIT_BYTES}, whatever others do meanwhile`, async (t) => {
    const { service, call, requested } = await start(t, env, ["other"]);
    const reading = call("_", "a/read", { tag: "a", pages: 60, pause: true });
    await Promise.race([arrived(service, "/pause", 1), reading.then((early) => assert.fail(JSON.stringify(early)))]);
    assert.equal((await call("other", "a/overflow"))[1].setting, "FLOWER_LIMIT_HEAP");
    assert.deepEqual(await call("other", "http/hook", "x".repeat(100_000)), [200, [100_002, 0]]);
    resume(service, "/pause");
    assert.deepEqual(await reading, [200, 60 * PAGE]);
    requested(60);
  });
}

test("jobs and calls that each read more than fits take turns, and repeat no request", async (t) => {
  const { dev, call, requested } = await start(t, memory(256));
  const calls = await Promise.all([..."xyz"].map((tag) => call("_", "a/read", { tag, pages: 16 })));
  assert.deepEqual(calls, Array(3).fill([200, 16 * PAGE]));
  await Promise.all([..."abcde"].map((tag) => call("_", "m/start", { tag, pages: 24 })));
  await eventually(async () => assert.deepEqual(await dev.client.query("totals"), Array(5).fill(24 * PAGE), dev.log()));
  requested(3 * 16 + 5 * 24);
});

test("a tenant that has used its share of memory leaves room for the others", async (t) => {
  const { service, call } = await start(t, memory(256), ["busy", "quiet"]);
  service.route("/small", (response) => response.end("x".repeat(300_000)));
  const held = [];
  for (let isFull = false; !isFull; ) {
    held.push(call("busy", "a/hold").finally(() => (isFull = true)));
    await eventually(() => assert.ok(isFull || service.received("/pause").length === held.length));
  }
  assert.match((await held.pop())[1].detail, /this partition's share/);
  assert.ok(held.length >= 20, `${held.length}`);
  assert.deepEqual(await call("quiet", "http/hook", "x".repeat(900_000)), [200, [900_002, 0]]);
  await call("quiet", "m/start", { tag: "a", pages: 2 });
  await eventually(async () => assert.deepEqual(await call("quiet", "q/totals"), [200, [2 * PAGE]]));
  resume(service, "/pause");
  for (const result of await Promise.all(held)) assert.deepEqual(result, [200, 300_000]);
});

test("a job that loses a heap that cannot be replayed is not retried", async (t) => {
  const tenants = [..."abcde"];
  const { service, dev, call, requested } = await start(t, memory(512), tenants);
  for (const [index, tag] of tenants.entries()) {
    await call(tag, "m/start", { tag, pages: 8, pause: true, keep: 26 << 20 });
    await arrived(service, "/pause", index + 1);
  }
  resume(service, "/pause");
  const dead = async () => {
    const jobs = await Promise.all(tenants.map(async (tag) => (await call(tag, "q/job", { tag }))[1]));
    return jobs.filter((job) => job.dueAt === null);
  };
  await eventually(async () => assert.equal((await dead()).length + service.received("/kept").length, 5, dev.log()));
  assert.match(JSON.stringify(await dead()), /too much to be replayed/);
  assert.ok(service.received("/kept").length > 0);
  requested(5 * 8);
});

test("computing delays neither new calls nor the actions that waited on its thread", async (t) => {
  // The node is killed, so its data goes where the test removes it.
  const endless = { TMPDIR: project(t, { keep: "" }, { packages: false }).path(""), FLOWER_LIMIT_WALL_MS: "60000", FLOWER_LIMIT_GAS: "10000000" };
  const { service, dev, call, requested } = await start(t, { ...memory(512), ...endless }, ["other"]);
  const waiting = call("other", "a/read", { tag: "a", pages: 1, pause: true });
  await arrived(service, "/pause", 1);
  let ended = 0;
  for (let n = 0; n < 3; n++) call("_", "a/spin").then(() => ended++, () => {});
  await arrived(service, "/spin", 3);
  resume(service, "/spin");
  for (let n = 0; n < 10; n++) assert.deepEqual(await call(n % 2 ? "_" : "other", "http/hook"), [200, [2, 0]]);
  resume(service, "/pause");
  assert.deepEqual(await waiting, [200, PAGE]);
  assert.equal(ended, 0);
  requested(1);
  dev.kill();
});

test("a deployment warns if calls must load the bundle again", async (t) => {
  const filled = (kib) => `import { query } from "@flower/sdk";
    const library = Array.from({ length: ${kib} }, () => new Uint8Array(900));
    export const size = query(() => library.length);`;
  const dev = await startDev(t, filled(1_500), { env: { ...memory(128), FLOWER_PROFILE: "small", FLOWER_LOG: "warn" } });
  assert.doesNotMatch((await dev.flower("deploy app.js")) + dev.log(), /FLOWER_LIMIT_HEAP/);
  const warning = /the bundle fills [\d.]+ of the 8.0 MiB .* raise FLOWER_LIMIT_HEAP/;
  dev.write("large.js", filled(5_400));
  for (const flag of [" --stage", "", ""]) assert.match(await dev.flower(`deploy large.js${flag}`), warning);
  await eventually(() => assert.match(dev.log(), warning));
  assert.equal(await dev.client.query("size"), 5_400);
});
