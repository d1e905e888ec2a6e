import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { startWithBackups } from "./backups.mjs";
import { eventually } from "./dev-cluster.mjs";

/** `work` writes "first", calls the service, and writes "second" here and "remote" in `_`. */
const app = (service) => `
import { action, endpoint, mutation, query, t, table } from "@flower/sdk";

table("events", { name: t.text() });
export const record = mutation({ args: { name: t.text() } }, (tx, row) => tx.events.insert(row));
export const events = query({ args: {} }, (db) => db.events.all().map(({ name }) => name));
export const start = mutation({ args: {} }, (tx) => work.schedule(tx, {}));
export const work = action({ args: {}, attempts: 1, managesPartitions: true }, async (ctx) => {
  await ctx.mutation(record, { name: "first" }, { key: "first" });
  const response = await fetch("${service}");
  if (!response.ok) throw new Error("the service is down");
  await ctx.mutation(record, { name: "second" }, { key: "second" });
  await ctx.mutation(record, { name: "remote" }, { key: "remote", partition: "_" });
});
export const hook = endpoint(async (ctx) => {
  await ctx.mutation(record, { name: "hook" }, { ...ctx.asService, key: "event-1" });
  return new Response("ok");
});
`;

/** A cluster with the partition `acme`, and a service whose `status` the test sets. Without one, requests wait. */
async function start(t, { groups, env } = {}) {
  const service = { status: 500, waiting: [] };
  const server = createServer((_, response) => (service.status ? response.writeHead(service.status).end() : service.waiting.push(response)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const dev = await startWithBackups(t, app(`http://127.0.0.1:${server.address().port}/`), { groups, env });
  await dev.flower("partition create acme --group 0");
  /** Waits until no job is pending, and this many have failed. */
  const settled = (failed, partition = "acme") =>
    eventually(async () => {
      const [work] = await dev.json(`queues --partition ${partition}`);
      assert.deepEqual([work.pending, work.failed], [0, failed]);
    });
  return {
    ...dev,
    service,
    settled,
    events: (partition = "acme") => dev.read(partition, "events"),
    /** Runs the failed job again, while the service responds with this status. */
    async retry(status) {
      service.status = status;
      await dev.flower("queues retry work --failed --partition acme");
      await settled(status === 200 ? 0 : 1);
    },
  };
}

test("the mutations of a job exist once after restores, undos, moves and imports", async (t) => {
  const dev = await start(t, { groups: 2 });
  await dev.mutate("acme", "start");
  await dev.settled(1);
  const halfDone = await dev.moment();
  await dev.retry(200);
  assert.deepEqual(await dev.events(), ["first", "second"]);

  await dev.restore("acme", halfDone);
  assert.deepEqual(await dev.events(), ["first"]);
  const restored = await dev.moment();
  await dev.flower("partition move acme --group 1");
  await dev.retry(200);
  assert.deepEqual(await dev.events(), ["first", "second"]);

  // The undo returns to a half-done job, whose second mutation has two receipts by now.
  await dev.restore("acme", restored);
  await dev.restore("acme", halfDone);
  await dev.retry(200);
  await dev.undo("acme");
  assert.deepEqual(await dev.events(), ["first"]);
  await dev.flower("export acme.ndjson --partition acme");
  await dev.retry(200);
  assert.deepEqual(await dev.events(), ["first", "second"]);

  await dev.flower("partition delete acme --confirm acme");
  await eventually(() => dev.flower("partition create acme --for-import"));
  await dev.flower("import acme.ndjson --partition acme");
  await dev.retry(200);
  assert.deepEqual(await dev.events(), ["first", "second"]);
  assert.deepEqual(await dev.events("_"), ["remote"], "the other partition was never rolled back");
});

test("an undo brings the receipts of the replaced data back into force", async (t) => {
  const dev = await start(t);
  const empty = await dev.moment();
  await dev.mutate("acme", "start");
  await dev.settled(1);
  await dev.restore("acme", empty);
  await dev.undo("acme");
  await dev.retry(200);
  assert.deepEqual(await dev.events(), ["first", "second"]);

  await t.test("an endpoint repeats a call that was rolled back, and a client learns of it", async () => {
    const deliver = async () => assert.equal((await fetch(`${dev.url}/v1/p/acme/http/hook`, { method: "POST" })).status, 200);
    const pay = () => dev.client.partition("acme").mutate("record", { name: "paid" }, { key: "payment-1" });
    await deliver();
    await pay();
    await dev.restore("acme", empty);
    await assert.rejects(pay(), { code: "fault:rolled-back" });
    await deliver();
    await deliver();
    assert.deepEqual(await dev.events(), ["hook"]);
    await dev.undo("acme");
    await deliver();
    await pay();
    assert.deepEqual(await dev.events(), ["first", "second", "hook", "paid"]);
    await dev.restore("acme", empty);
  });

  await t.test("a table import inserts the rows that were rolled back", async () => {
    await dev.mutate("acme", "record", { name: "older" });
    const before = await dev.moment();
    dev.write("events.csv", "name\na\nb\n");
    const inserted = async () => (await dev.json("import events.csv --table events --partition acme --append")).inserted;
    assert.equal(await inserted(), 2);
    await dev.restore("acme", before);
    assert.deepEqual([await inserted(), await inserted()], [2, 0]);
    await dev.undo("acme");
    assert.equal(await inserted(), 0);
    assert.deepEqual(await dev.events(), ["older", "a", "b"]);
  });

  await t.test("a restore stops the attempt of a job that it removes", async () => {
    dev.service.status = undefined;
    await dev.mutate("acme", "start");
    await eventually(() => assert.equal(dev.service.waiting.length, 1));
    const aborted = once(dev.service.waiting[0], "close");
    await dev.restore("acme", empty);
    await aborted;
    assert.deepEqual(await dev.events(), []);
  });
});

test("a restored job does not repeat a mutation whose receipt has expired since", async (t) => {
  const dev = await start(t, { env: { FLOWER_RECEIPT_RETENTION_MS: "4000" } });
  await dev.mutate("acme", "start");
  await dev.settled(1);
  const halfDone = await dev.moment();
  await eventually(async () => assert.doesNotMatch(await dev.flower("export - --partition acme"), /"mutation":"record"/));
  await dev.restore("acme", halfDone);
  await dev.retry(200);
  assert.deepEqual(await dev.events(), ["first", "second"]);
});
