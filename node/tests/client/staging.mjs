// Staged deployments and rollbacks across two groups.

import assert from "node:assert/strict";
import { connect } from "../../sdk/client/client.js";
import { until } from "./dev-cluster.mjs";
import { cluster, secret } from "./secure-cluster.mjs";

const app = (version, max = 1000) => `
  import { derived, mutation, query, t, table } from "@flower/sdk";
  const items = table("items", { n: t.int(0, ${max}) }, { indexes: { by${version}: ["n"] } });
  derived("scaled", { item: t.id(items) }, t.int(), (db, { item }) => db.items.get(item).n * ${version},
    { materialize: { each: items }, index: "byValue" });
  export const add = mutation((tx, { values }) => values.map((n) => tx.items.insert({ n }))[0]);
  export const remove = mutation((tx, { id }) => tx.items.delete(id));
  export const state = query((db) =>
    [${version}, db.items.by${version}.range().sum("n"), db.scaled.byValue.range().sum((cell) => cell.value)]);`;

const nodes = await cluster([1, 1]);
const deploy = (flags, source) => nodes[1].flower(`deploy ${flags}`, source);
await assert.rejects(deploy("--stage -", app(1)), /without --stage/);
await deploy("-", app(1));
await assert.rejects(deploy("--rollback"), /no previous bundle/);
await assert.rejects(deploy("--activate"), /nothing is staged/);
for (const name of ["acme", "empty"]) await nodes[0].flower(`partition create ${name} --group 1`);

const root = connect(nodes[0].url, { token: secret("client") });
const sums = { _: 0, acme: 0, empty: 0 };
async function add(values, names = Object.keys(sums)) {
  for (const name of names) {
    await root.partition(name).mutate("add", { values });
    sums[name] += values.reduce((a, b) => a + b);
  }
}
async function runs(version) {
  for (const [name, sum] of Object.entries(sums)) {
    assert.deepEqual(await root.partition(name).query("state", {}, { read: "fresh" }), [version, sum, sum * version], name);
  }
}
const stagedCount = async () => (await nodes[0].flower("partition list --output json")).match(/"ready"/g)?.length ?? 0;
await add(Array(300).fill(1), ["_", "acme"]);

// A staged bundle survives writes, a move and restarts.
assert.match(await deploy("--stage -", app(2)), /Staged.*adds index items.by2 on n \(300 rows in the default partition\)/s);
assert.equal(await stagedCount(), 3);
await add([5, 6]);
await nodes[0].flower("partition move acme --to 0");
await Promise.all(nodes.map((node) => node.restart()));
await add([7]);
assert.match(await nodes[0].flower("status"), /ready to activate/);
await runs(1);
assert.match(await deploy("--activate"), /Activated/);
await runs(2);

// Aborting a staging of the previous bundle keeps it available for a rollback.
await deploy("--stage -", app(1));
await deploy("--abort");
assert.equal(await stagedCount(), 0);
await add([8]);
await runs(2);
await deploy("--rollback");
await runs(1);

// One partition's rows block the activation everywhere.
const id = await root.partition("empty").mutate("add", { values: [500] });
await assert.rejects(deploy("--stage -", app(3, 10)), /Partition 'empty'/);
await assert.rejects(deploy("--activate"), /not activated/);
await root.partition("empty").mutate("remove", { id });
await deploy("--stage -", app(3, 10));

// A later write that the staged schema rejects succeeds, and fails the staging instead.
await add([500], ["_"]);
await until(async () => (await nodes[0].admin("deployments")).failed);
await assert.rejects(deploy("--activate"), /do not match the new schema/);
await runs(1);
root.close();
