// A rollback keeps the fields that the rolled-back release has added.

import assert from "node:assert/strict";
import { test } from "node:test";
import { admin } from "../launcher.mjs";
import { eventually, startDev } from "./dev-cluster.mjs";

const source = (fields = "", version = 1) => `import { mutation, query, t, table } from "@flower/sdk";
  table("products", { name: t.text(), ${fields} });
  export const add = mutation((tx, row) => tx.products.insert(row));
  export const rename = mutation((tx, { id, name }) => (tx.products.patch(id, { name }), tx.products.replace(id, tx.products.get(id))));
  export const rows = query((db) => db.products.all().map(({ id, ...row }) => row));
  export const version = query(() => ${version});`;
const ADDED = 'unit: t.text().default("piece"), note: t.text().optional()';

test("the old code does not see added fields, and the next release gets them back", async (t) => {
  const dev = await startDev(t, source(), { groups: 2 });
  await dev.deploy(source(ADDED, 2));
  await dev.flower("partition create acme --group 1");
  const clients = [dev.client, dev.client.partition("acme")];
  const ids = await Promise.all(clients.map((db) => db.mutate("add", { name: "tea", unit: "kg", note: "green" })));
  const all = (name, expected) => Promise.all(clients.map((db) => eventually(async () => assert.deepEqual(await db.query(name), expected))));

  assert.match(await dev.deploy(source("", 3), 3), /removes the field 'unit'/, "only a rollback keeps fields");
  await dev.flower("check app.js --deployed");
  assert.match(await dev.flower("deploy --rollback"), /hides 'note'/);
  await all("version", 1);
  for (const [n, db] of clients.entries()) {
    await db.mutate("rename", { id: ids[n], name: "chai" });
    await db.mutate("add", { name: "rice" });
    await assert.rejects(db.mutate("add", { name: "salt", note: "fine" }), /note: unknown field/);
  }
  const hidden = [{ name: "chai" }, { name: "rice" }];
  await all("rows", hidden);
  assert.equal((await dev.json("deploy app.js")).changed, false);

  await t.test("through a fix of the old code, a move, and an export", async () => {
    await dev.deploy(source("", 4));
    await dev.flower("partition move acme --to 0");
    await dev.flower("export acme.ndjson --partition acme");
    await dev.flower("partition create copy --for-import");
    await dev.flower("import acme.ndjson --partition copy");
    clients.push(dev.client.partition("copy"));
    await all("version", 4);
    await all("rows", hidden);
  });

  assert.match(await dev.deploy(source("note: t.int().optional()", 5), 3), /changes 'note'.*a rollback has hidden this field/);
  assert.match(await dev.flower("check next.js --deployed", 3), /loses data.*changes 'note'/);
  await dev.deploy(source(ADDED, 6));
  await all("rows", [{ name: "chai", unit: "kg", note: "green" }, { name: "rice", unit: "piece" }]);

  // The operator rolls back by deploying the previous source.
  await dev.deploy(source("", 4));
  await all("rows", hidden);
});

test("a canary that is stopped keeps the fields that it has added", async (t) => {
  const dev = await startDev(t, source(), { groups: 2 });
  await dev.flower("partition create acme --group 1");
  const acme = dev.client.partition("acme");
  const canaries = (route, body) => admin(dev, `canaries/${route}`, body);
  await canaries("start", { fence: {}, partitions: ["acme"], source: source(ADDED, 2) });
  await acme.mutate("add", { name: "tea", note: "green" });
  await canaries("stop", {});
  await eventually(async () => assert.deepEqual(await acme.query("rows"), [{ name: "tea" }]));
  await dev.deploy(source(ADDED, 3));
  assert.deepEqual(await acme.query("rows"), [{ name: "tea", unit: "piece", note: "green" }]);
});

test("a rollback does not hide a renamed field", async (t) => {
  const dev = await startDev(t, source("text: t.text().optional()"));
  await dev.deploy(source('note: t.text().optional().renamedFrom("text")'));
  await dev.client.mutate("add", { name: "tea", note: "green" });
  assert.match(await dev.flower("deploy --rollback --accept-unmigrated", 3), /removes the field 'note'/);
});
