// The client in a partition that has reached its quotas.

import assert from "node:assert/strict";
import { connect } from "../../sdk/client/client.js";
import { reservePorts } from "../ports.mjs";
import { admin, dev, until } from "./dev-cluster.mjs";

const { nodes, stop } = await dev(await reservePorts(), "--groups=2");
const [node] = nodes();
await admin(node, "partitions", { name: "acme" });
const setQuota = (quota) => admin(node, "partitions/quota", { name: "acme", ...quota });

const statuses = [];
async function recording(url, request) {
  const response = await fetch(url, request);
  statuses.push(response.status);
  return response;
}
const open = (options) => connect(node.url, { partition: "acme", fetch: recording, ...options });
const db = open();
const shop = await db.mutate("openShop", { name: "Harbour", bakeMs: 50 });

// A full partition fails a call at once, and an ordered client goes on with the next.
await setQuota({ storedBytes: 1 });
const ordered = open({ ordered: true });
const station = { name: "Station", bakeMs: 50 };
statuses.length = 0;
await assert.rejects(db.mutate("openShop", station), { code: "storage-quota-exceeded", outcome: "not-applied" });
assert.deepEqual(statuses, [409]);
const both = await Promise.allSettled([ordered.mutate("openShop", station), ordered.mutate("openShop", station)]);
assert.deepEqual(both.map(({ reason }) => reason.code), ["storage-quota-exceeded", "storage-quota-exceeded"]);

// Calls above the rate wait their turn, run once, and keep their order.
await setQuota({ callsPerSecond: 5 });
let tips = 0;
await until(async () => {
  await Promise.all(Array.from({ length: 8 }, () => db.mutate("tip", { shop, cents: 1 })));
  tips += 8;
  return statuses.includes(429);
});
const totals = await Promise.all(Array.from({ length: 12 }, () => ordered.mutate("tip", { shop, cents: 1 })));
assert.deepEqual(totals, totals.map((_, index) => tips + index + 1));

// A call whose time is up gets the quota's error.
await setQuota({ callsPerSecond: 1 });
const refusal = await until(() => db.query("shop", { shop }, { timeoutMs: 900 }).then(() => false, (error) => error.problem && error));
assert.equal(refusal.code, "call-quota-exceeded");

// A watch reports the quota, and starts when another client has left.
await setQuota({ watches: 1 });
const [first, second, errors] = [[], [], []];
db.watch("shop", { shop }, (value) => first.push(value));
await until(() => first.length > 0);
ordered.watch("shop", { shop }, (value) => second.push(value), { onError: (error) => errors.push(error.code) });
await until(() => errors.length > 0);
assert.deepEqual(second, []);
db.close();
await until(() => second.length > 0);
assert.deepEqual(errors, ["watch-quota-exceeded"]);

ordered.close();
assert.equal(await stop(), 0);
