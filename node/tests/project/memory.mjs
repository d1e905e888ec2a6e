// The heaps that a node keeps across deployments, and other memory that must fit its limit.

import assert from "node:assert/strict";
import { scryptSync } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { mockService } from "./actions-support.mjs";
import { eventually } from "./dev-cluster.mjs";
import { startShop } from "./serve-node.mjs";

const app = (version, unique = false) => `
import { action, mutation, query, t, table } from "@flower/sdk";

table("items", { name: t.text() }, { indexes: { byName: { on: ["name"], unique: ${unique} } } });
export const add = mutation((tx) => tx.items.insert({ name: "same" }));
export const read = query(() => ${version});
export const lookups = query((db, { seed }) => Array.from({ length: 200 }, (_, n) => db.items.byName.range({ name: \`\${seed} \${n}\`.padEnd(900) }).first()).length);
export const act = action(async (_, { url }) => (url ? \`${version} \${await (await fetch(url)).text()}\` : ${version}));
export const verify = action((ctx, { hash }) => ctx.verifyPassword("secret", hash));
`;

test("replaced bundles are unloaded, unless a partition or an action still runs them", async (t) => {
  const service = await mockService(t);
  // With one worker, a bundle has one heap for calls and one for actions.
  const node = await startShop(t, app(1), { FLOWER_WORKERS: "1", FLOWER_EGRESS_ALLOW: "127.0.0.1" });
  await node.flower("partition create acme");
  const acme = node.client.partition("acme");
  const use = async (client, version) => assert.deepEqual([await client.query("read"), await client.action("act")], [version, version]);
  const heaps = (count) => eventually(async () => assert.equal(Number((await node.metrics()).match(/^flower_javascript_heaps (\d+)/m)[1]), count));

  for (const version of [2, 3, 4]) {
    await node.deploy(app(version));
    await use(acme, version);
  }
  await heaps(2);

  const waiting = acme.action("act", { url: `${service.url}/slow` });
  await eventually(() => assert.equal(service.received("/slow").length, 1));
  await node.deploy(app(5));
  await use(acme, 5);
  await heaps(3);
  service.received("/slow")[0].response.end("done");
  assert.equal(await waiting, "4 done");
  await heaps(2);

  // The partition rejects a unique index, and stays on its bundle.
  await Promise.all([acme.mutate("add"), acme.mutate("add")]);
  node.write("unique.js", app(6, true));
  await node.flower("deploy unique.js --allow-partial", 3);
  await use(node.client, 6);
  await heaps(4);
  await use(acme, 5);
  await node.deploy(app(7));
  await use(acme, 7);
  await heaps(2);
});

test("a small node", async (t) => {
  const node = await startShop(t, app(1), { FLOWER_PROFILE: "small", FLOWER_MEMORY_LIMIT_BYTES: "128Mi" });

  await t.test("verifies an imported scrypt hash", async () => {
    const salt = "0".repeat(32);
    const key = scryptSync("secret", salt, 64, { N: 16_384, r: 16, p: 1, maxmem: 1 << 26 });
    assert.equal(await node.client.action("verify", { hash: `${salt}:${key.toString("hex")}` }), true);
  });

  await t.test("keeps no read sets while it builds the update of a watch", { skip: process.platform !== "linux" }, async () => {
    const peakMib = () => readFileSync(`/proc/${node.pid()}/status`, "utf8").match(/^VmHWM:\s+(\d+)/m)[1] / 1024;
    const before = peakMib();
    // Their read sets add up to 100 MiB.
    const queries = Array.from({ length: 300 }, (_, seed) => ({ id: `${seed}`, name: "lookups", args: { seed } }));
    const response = await fetch(`${node.url}/v1/p/_/watch`, { method: "POST", body: JSON.stringify({ queries }) });
    let events = "";
    for await (const text of response.body.pipeThrough(new TextDecoderStream())) {
      events += text;
      if (events.includes('"299"')) break;
    }
    assert.match(events, /"value":200/);
    assert.ok(peakMib() - before < 30, `the peak rose from ${before} to ${peakMib()} MiB`);
  });

  await t.test("takes no huge pages", { skip: process.platform !== "linux" }, () => {
    assert.match(readFileSync(`/proc/${node.pid()}/status`, "utf8"), /^THP_enabled:\s+0$/m);
  });
});
