// Jobs that exceed the memory for actions or their own concurrency, and jobs on a node that stops.

import assert from "node:assert/strict";
import { test } from "node:test";
import { mockService } from "./actions-support.mjs";
import { eventually, startDev } from "./dev-cluster.mjs";

const app = (service) => `
import { action, endpoint, mutation, query, t, table } from "@flower/sdk";
table("done", { n: t.int() });
export const save = mutation((tx, row) => tx.done.insert(row));
export const count = query((db) => db.done.count());
const post = async (path, n) => (await fetch("${service.url}" + path, { method: "POST", body: String(n) })).text();
const paid = async (ctx, { n }) => {
  await post("/pay", n);
  await ctx.mutation(save, { n });
};
export const large = action({ attempts: 1 }, async (ctx, args) => {
  await post("/document", args.n);
  await paid(ctx, args);
});
export const limited = action({ concurrency: 2 }, paid);
export const other = action(async (ctx, args) => void (await ctx.mutation(save, args)));
export const ask = endpoint(async () => new Response(await post("/ask", 0)));
const actions = { large, limited, other };
export const start = mutation((tx, { name, count }) => {
  for (let n = 0; n < count; n++) actions[name].schedule(tx, { n });
});`;

const finished = (dev, count) => eventually(async () => assert.equal(await dev.client.query("count"), count, dev.log()));
const arrived = (service, path, count) => eventually(() => assert.equal(service.received(path).length, count));

test("jobs wait for memory instead of failing", async (t) => {
  const service = await mockService(t);
  // The node has 8 MiB for all responses, and these add up to 24 MB.
  service.route("/document", (response) => response.end("x".repeat(200_000)));
  service.route("/pay", (response) => setTimeout(() => response.end("y".repeat(100_000)), 300));
  const dev = await startDev(t, app(service), { env: { FLOWER_MEMORY_LIMIT_BYTES: String(256 << 20) } });
  await dev.client.mutate("start", { name: "large", count: 80 });
  await finished(dev, 80);
  assert.equal(service.received("/pay").length, 80);
});

test("concurrency limits one action's jobs, and no others", async (t) => {
  const service = await mockService(t);
  const dev = await startDev(t, app(service));
  await dev.client.mutate("start", { name: "limited", count: 50 });
  await arrived(service, "/pay", 2);
  await dev.client.mutate("start", { name: "other", count: 5 });
  await finished(dev, 5);
  for (let n = 0; n < 50; n++) {
    await arrived(service, "/pay", Math.min(n + 2, 50));
    service.received("/pay")[n].response.end();
  }
  await finished(dev, 55);
});

test("a stopping leader finishes its jobs and calls, and starts no others", async (t) => {
  const service = await mockService(t);
  const dev = await startDev(t, app(service), { replicas: 3, env: { FLOWER_STOP_GRACE_MS: "1" } });
  const leader = await dev.leader(0);
  await dev.client.mutate("start", { name: "limited", count: 1 });
  const ask = (path) => fetch(`${leader.url}/v1/p/_/${path}`, { method: "POST", body: '{"n":"invalid"}' });
  const call = ask("http/ask");
  await Promise.all([arrived(service, "/pay", 1), arrived(service, "/ask", 1)]);
  process.kill(leader.pid, "SIGTERM");
  await eventually(async () => assert.equal((await ask("a/other")).status, 503));
  for (const path of ["/pay", "/ask"]) service.received(path)[0].response.end("late");
  assert.equal(await (await call).text(), "late");
  await finished(dev, 1);
  assert.equal(service.received("/pay").length, 1);
});
