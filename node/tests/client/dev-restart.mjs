// A local cluster survives the loss of a node, and keeps its data across restarts.

import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { connect } from "../../sdk/client/client.js";
import { areFree, reservePorts } from "../ports.mjs";
import { admin, data, dev, until } from "./dev-cluster.mjs";

const port = await reservePorts();
await assert.rejects(dev(65_530, "--replicas=3"), /--port must be from 1 to 65527/);
let cluster = await dev(port, "--replicas=3", "--groups=2");
const node = (wanted) => cluster.nodes().find(({ name }) => name === wanted);
assert.deepEqual(cluster.nodes().map(({ name }) => name), ["g0-0", "g0-1", "g0-2", "g1-0", "g1-1", "g1-2"]);
await admin(node("g0-0"), "partitions", { name: "acme", group: 1 });
const db = connect(node("g0-0").url, { partition: "acme" });
const shop = await db.mutate("openShop", { name: "Harbour", bakeMs: 0 });

const { pid } = node("g1-0");
process.kill(pid, "SIGKILL");
assert.equal(await db.mutate("tip", { shop, cents: 5 }), 5);
await until(() => node("g1-0").pid !== pid);
assert.equal(await cluster.stop(), 0);
assert.ok(await areFree(port, 18));

for (const args of [[port, "--replicas=1"], [port, "--groups=1"], [port + 1]]) {
  await assert.rejects(dev(...args), new RegExp(`--replicas 3 --groups 2 --port ${port}`));
}

// The size comes from the directory, and a node that lost its data is replaced.
rmSync(`${data}/g1-0`, { recursive: true });
cluster = await dev(port);
assert.equal(await db.mutate("tip", { shop, cents: 2 }), 7);
const replaced = connect(node("g1-0").url, { partition: "acme" });
assert.equal((await replaced.query("shop", { shop }, { read: "fresh" })).tips, 7);
assert.equal((await admin(node("g1-0"), "report")).configuration.voters[0].length, 3);

cluster.child.kill(process.platform === "linux" ? "SIGKILL" : "SIGTERM");
await cluster.closed;
await until(() => areFree(port, 18));
