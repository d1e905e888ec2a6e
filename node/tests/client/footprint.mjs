// Versioned derived values, short retentions and job metrics on real nodes.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { connect, uuidv7 } from "../../sdk/client/client.js";
import { binary, data, until } from "./dev-cluster.mjs";
import { cluster, secret } from "./secure-cluster.mjs";

const [node] = await cluster([1], {});
const application = (version, fee) => `
  import { derived, mutation, query, queue, t, table } from "@flower/sdk";
  const items = table("items", { cents: t.int() });
  const mail = queue("mail", { body: {} });
  const gross = derived("gross", { item: t.id(items) }, t.int(), (db, { item }) => db.items.get(item).cents + ${fee},
    { materialize: { each: items }, version: ${version} });
  export const add = mutation((tx) => tx.items.insert({ cents: 100 }));
  export const ping = mutation({ args: {}, retentionMs: 3000 }, (tx) => void mail.send(tx, {}));
  export const send = mutation((tx) => void mail.send(tx, {}));
  export const grossOf = query((db, { item }) => db.get(gross, { item }));`;
await node.flower("deploy -", application(1, 1));
await node.flower("partition create acme");
const client = (partition) => connect(node.url, { token: secret("client"), partition });

await test("cells stay until their version changes", async () => {
  const items = await Promise.all(["_", "acme"].map(async (name) => [client(name), await client(name).mutate("add")]));
  const values = () => Promise.all(items.map(([db, item]) => db.query("grossOf", { item }, { read: "fresh" })));
  for (const [version, expected] of [[1, 101], [2, 105]]) {
    writeFileSync(`${data}/app.js`, application(version, 5));
    const report = await node.flower(`check ${data}/app.js --deployed`);
    assert.equal(/gross will be recomputed: its version changes/.test(report), version === 2, report);
    await node.flower(`deploy ${data}/app.js --keep-cells`);
    assert.deepEqual(await values(), [expected, expected]);
  }
});

await test("an edit under the same version is reported", async () => {
  writeFileSync(`${data}/app.js`, application(2, 6));
  for (const command of [["check", "--deployed"], ["deploy", "--keep-cells"]]) {
    const args = [...command, `${data}/app.js`, `--admin-url=${node.adminUrl}`, `--admin-token=${secret("admin")}`];
    const { stderr } = await promisify(execFile)(binary, args);
    assert.match(stderr, /derived value gross has changed, but its version is still 2/);
  }
});

await test("a key that is older than its mutation's retention is refused", async () => {
  const [db, old] = [client("acme"), uuidv7()];
  // On a busy machine, a key can expire on its way.
  const recent = await until(() => {
    const key = uuidv7();
    return db.mutate("ping", {}, { key }).then(() => key, (error) => assert.equal(error.code, "key-expired"));
  });
  await setTimeout(3_100);
  await assert.rejects(db.mutate("ping", {}, { key: old }), { code: "key-expired" });
  await db.mutate("ping", {}, { key: recent }).catch((error) => assert.equal(error.code, "key-expired"));
  assert.equal(await node.metric(`flower_queue_messages{queue="mail",state="pending"}`), 1);
  await db.mutate("add", {}, { key: old });
});

await test("each scrape shows the partitions' changes since the last", async () => {
  const pending = () => node.metric(`flower_queue_messages{queue="mail",state="pending"}`);
  const before = await pending();
  await node.flower("partition create other");
  for (const count of [1, 2, 3]) {
    await client("other").mutate("send");
    assert.equal(await pending(), before + count);
  }
  await node.flower("partition delete other --confirm other");
  assert.equal(await pending(), before);
});
