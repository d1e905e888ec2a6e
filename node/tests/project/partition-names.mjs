// Applications that delete partitions, and names that are used again.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../sdk/client/client.js";
import { startWithBackups } from "./backups.mjs";
import { eventually } from "./dev-cluster.mjs";
import { fileStore } from "./files-support.mjs";

const APP = `
import { action, endpoint, files, mutation, query, t, table } from "@flower/sdk";

table("notes", { text: t.text() });
const papers = files("papers", { maxBytes: 100, upload: "users", read: "users" });
const manager = { managesPartitions: true };
export const notes = query({ allow: "users" }, (db) => db.notes.all().map(({ text }) => text));
export const add = mutation({ args: { text: t.text() }, allow: "users" }, (tx, note) => tx.notes.insert(note));
export const link = action((ctx, { id }) => ctx.fileUrl(papers, id));
export const peek = action({ ...manager, allow: "users" }, (ctx) => ctx.query(notes, {}, { partition: "acme", as: ctx.caller }).catch(({ code }) => code));
export const whoami = endpoint(async (ctx, request) => Response.json((await ctx.authenticate(request))?.id ?? null));
export const close = action(manager, (ctx, { name }) => ctx.deletePartition(name).catch(({ code }) => code));
export const closeWithoutGrant = action((ctx) => ctx.deletePartition("acme").catch(({ code }) => code));
export const list = action(manager, (ctx) => ctx.listPartitions());
export const closeLater = mutation((tx) => job.schedule(tx, {}));
export const job = action({ ...manager, attempts: 1 }, async (ctx) => {
  if (await ctx.deletePartition("acme")) throw new Error("a crash after the deletion");
  await ctx.mutation(add, { text: "spared" });
});`;

test("partition names", async (t) => {
  const dev = await startWithBackups(t, APP, { groups: 2, env: (await fileStore(t)).env });
  async function token(claims = { iat: Math.floor(Date.now() / 1_000) }) {
    const body = JSON.stringify({ sub: "ann", partition: ["_", "acme"], ...claims });
    return (await (await fetch(`${dev.url}/v1/dev/token`, { method: "POST", body })).json()).token;
  }
  function client(userToken) {
    const db = connect(dev.url, { userToken, partition: "acme" });
    t.after(() => db.close());
    return db;
  }
  assert.doesNotMatch(await dev.flower("partition create acme --group 1"), /warning/);

  await t.test("an application deletes neither _ nor a declared partition", async () => {
    const declare = (names) => fetch(`${dev.adminUrl}/v1/admin/partitions/declared`, { method: "POST", body: JSON.stringify(names) });
    assert.equal(await dev.client.action("closeWithoutGrant"), "forbidden");
    await declare(["acme"]);
    for (const [name, result] of [["_", "malformed"], ["Acme", "malformed"], ["nobody", false], ["acme", "forbidden"]]) {
      assert.equal(await dev.client.action("close", { name }), result);
    }
    assert.deepEqual(await dev.client.action("list"), ["acme"]);
    await declare([]);
  });

  await t.test("tokens and links from before a deletion reach no later partition", async () => {
    const former = await token();
    const db = client(former);
    const id = await db.upload("papers", "terms");
    const linksOf = async (user) => [await user.fileUrl("papers", id), await dev.client.partition("acme").action("link", { id })];
    const links = await linksOf(db);
    await dev.flower("export acme.jsonl --partition acme");
    const before = await dev.moment();
    assert.equal(await dev.client.action("close", { name: "acme" }), true);
    assert.match(await dev.flower("partition create acme --group 0 --for-import"), /warning: the name 'acme' belonged to a deleted partition/);
    // The same rows, so that the links name a file that exists.
    await dev.flower("import acme.jsonl --partition acme");
    const fresh = await token();
    const refreshing = client(({ refresh }) => (refresh ? fresh : former));
    const freshLinks = await linksOf(refreshing);

    for (const change of [() => {}, () => dev.flower("partition move acme --group 1"), () => dev.restore("acme", before)]) {
      await change();
      const watch = () => new Promise((resolve, onError) => client(former).watch("notes", {}, resolve, { onError }));
      const calls = [watch, () => db.query("notes"), () => db.mutate("add", { text: "" }), () => db.action("peek"), () => db.upload("papers", ""), () => db.download("papers", id)];
      for (const call of calls) await assert.rejects(call, { code: "token-expired" }, `${call}`);
      assert.equal(await db.partition("_").action("peek"), "token-expired");
      assert.equal(await (await fetch(`${dev.url}/v1/p/acme/http/whoami`, { headers: { authorization: `Bearer ${former}` } })).json(), null);
      assert.deepEqual(await Promise.all([...links, ...freshLinks].map(async (url) => (await fetch(url)).status)), [403, 403, 200, 200]);
      for (const allowed of [refreshing, client(await token({}))]) assert.deepEqual(await allowed.query("notes"), []);
    }
  });

  await t.test("a retried job spares a later partition", async () => {
    await dev.client.mutate("closeLater");
    await eventually(async () => assert.match(await dev.flower("queues list job --failed"), /a crash/));
    await dev.flower("partition create acme");
    await dev.flower("queues retry job --failed");
    await eventually(async () => assert.deepEqual(await dev.read("_", "notes"), ["spared"]));
    assert.deepEqual(await dev.client.action("list"), ["acme"]);
  });
});
