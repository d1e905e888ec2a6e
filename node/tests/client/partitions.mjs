// The client and the pizza example on two groups.

import assert from "node:assert/strict";
import { connect } from "../../sdk/client/client.js";
import { reservePorts } from "../ports.mjs";
import { admin, dev, until } from "./dev-cluster.mjs";

const port = await reservePorts();
const { nodes, stop } = await dev(port, "--groups=2");
const [first, second] = nodes();
await admin(first, "partitions", { name: "acme", group: 1 });
await admin(first, "partitions", { name: "acme-eu", group: 0 });

const db = connect(first.url);
for (const partition of ["", "..", "a/b", "Acme", "a".repeat(64), 7, null, undefined]) {
  assert.throws(() => connect(first.url, { partition }), /invalid partition name/);
  assert.throws(() => db.partition(partition), /invalid partition name/);
}
await assert.rejects(db.mutate("tip", {}, { partition: "acme" }), /use partition\(name\)/);
await assert.rejects(db.partition("nobody").query("ranking"), { code: "unknown-partition" });
await assert.rejects(db.partition("nobody").work("deliveries", assert.fail), { code: "unknown-partition" });

// Rows, idempotency keys and sessions belong to one partition.
const [acme, europe] = [db.partition("acme"), db.partition("acme-eu")];
assert.equal(europe.partition("acme"), acme);
assert.equal(acme.partition("_"), db);
const shop = await acme.mutate("openShop", { name: "Harbour", bakeMs: 50 }, { key: "open" });
assert.deepEqual([acme.revision > 0, europe.revision, db.revision], [true, 0, 0]);
await europe.mutate("openShop", { name: "Station", bakeMs: 50 }, { key: "open" });
const names = async (client) => (await client.query("listShops")).map(({ name }) => name);
assert.deepEqual(await Promise.all([acme, europe, db].map(names)), [["Harbour"], ["Station"], []]);

/** Returns a function that makes three queries and lists the origins they were sent to. */
function routed(groupUrl) {
  const origins = [];
  const recording = (url, request) => {
    origins.push(new URL(url).origin);
    return fetch(url, request);
  };
  const client = connect(first.url, { partition: "acme", groupUrl, fetch: recording });
  return async () => {
    for (let n = 0; n < 3; n++) assert.deepEqual(await names(client), ["Harbour"]);
    return origins.splice(0);
  };
}
const direct = routed((group) => [first, second][group].url);
assert.deepEqual(await direct(), [first.url, second.url, second.url]);
const unused = `http://127.0.0.1:${port + 6}`;
assert.deepEqual(await routed(() => unused)(), [first.url, unused, first.url, first.url]);

// Calls, a watch and a worker continue through a move.
const [revenues, errors] = [[], []];
const onError = (error) => errors.push(error);
acme.watch("shop", { shop }, ({ revenue }) => revenues.push(revenue), { onError });
const worker = acme.work("deliveries", (_, { complete }) => complete("deliver"), { leaseMs: 60_000, onError });
let rounds = 0;
async function round() {
  await acme.mutate("placeOrder", { shop, pizzas: 1 });
  assert.equal(await acme.mutate("tip", { shop, cents: 1 }), ++rounds);
  assert.equal((await acme.query("shop", { shop })).tips, rounds);
}
await round();
await until(() => revenues.at(-1) === 1_201);
let moved;
admin(first, "partitions/move", { name: "acme", group: 0 }).then((placement) => {
  moved = placement;
});
await until(() => round().then(() => moved));
await round();
await until(() => revenues.at(-1) === rounds * 1_201);
assert.deepEqual(revenues, revenues.toSorted((a, b) => a - b));
assert.deepEqual(errors, []);
assert.deepEqual(await acme.query("ranking"), [{ shop, value: rounds * 1_201 }]);
assert.deepEqual(await direct(), [second.url, first.url, first.url]);

europe.close();
await assert.rejects(names(europe), { code: "closed" });
assert.deepEqual(await names(db.partition("acme-eu")), ["Station"]);
db.close();
await worker;
await assert.rejects(names(acme), { code: "closed" });
await assert.rejects(names(db.partition("acme")), { code: "closed" });
assert.equal(await stop(), 0);
