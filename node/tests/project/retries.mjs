// Steps, retries with different arguments, and requests that an action leaves behind.

import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, startDev } from "./dev-cluster.mjs";
import { project, start } from "./project.mjs";

const ENTRY = new URL("retries-app.js", import.meta.url);
const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/;

async function metric(adminUrl, name) {
  const page = await (await fetch(`${adminUrl}/metrics`)).text();
  return Number(page.match(new RegExp(`^${name}\\S* (\\d+)`, "m"))[1]);
}

await test("one node", async (t) => {
  const app = await start(ENTRY);
  t.after(app.stop);
  const mismatches = () => metric(app.adminUrl, "flower_retry_mismatches_total");
  const logged = async (name) => {
    const { calls } = await (await fetch(`${app.adminUrl}/v1/admin/logs?function=${name}`)).json();
    return calls.flatMap(({ console, error }) => [...console.map(({ text }) => text), error?.message ?? ""]).join("\n");
  };
  /** Runs a job in a new partition, through all its attempts. */
  async function run(partition, name, args = {}) {
    const db = await app.createPartition(partition);
    await db.mutate("schedule", { name, args });
    await app.advance(10_000);
    return { job: await db.query("job", { name }), notes: await db.query("notes") };
  }

  await t.test("a step runs until it succeeds, and later attempts get its result", async () => {
    const keys = [];
    app.mockFetch((request) => Response.json({ id: keys.length }, { status: keys.push(request.headers.get("idempotency-key")) > 1 ? 200 : 503 }));
    const { job, notes } = await run("steps", "charge");
    assert.equal(job, null);
    const payment = { id: 1, at: "1970-01-01T00:00:00.000Z" };
    assert.deepEqual(notes, [{ payment, at: "string", others: ["undefined", "null", ""], random: notes[0].random }]);
    assert.match(keys[0], UUID);
    assert.deepEqual(keys, [keys[0], keys[0]]);
    assert.equal(await mismatches(), 0);
  });

  await t.test("a retry does not mistake one step's mutation for another's", async () => {
    assert.deepEqual(await run("keyed", "transfer", { keyed: true }), { job: null, notes: [{ amount: 5 }, { amount: 5 }] });
    const { job, notes } = await run("keyless", "transfer");
    assert.match(job.error, /note needs a key while step 'debit' runs/);
    assert.deepEqual(notes, []);
  });

  await t.test("an abandoned step is reported", async () => {
    await run("hasty", "hasty");
    assert.match(await logged("hasty"), /step 'slow' was abandoned/);
  });

  await t.test("different arguments fail the job at once, even if the handler catches errors", async () => {
    const { job, notes } = await run("strict", "strict");
    assert.deepEqual([job.dueAt, job.attempts, notes], [null, 2, [{ order: 7, status: "s3cret-failed", gone: 1 }]]);
    assert.match(job.error, /called note with different arguments \(gone, status\)/);
    assert.doesNotMatch(job.error, /s3cret/);
    assert.equal(await mismatches(), 1);
  });

  await t.test("the same holds for the key of an endpoint", async () => {
    const post = async (body) => {
      const response = await app.endpoint("hook", { method: "POST", body: JSON.stringify(body) });
      const value = await response.json();
      return value.code ?? value;
    };
    const id = await post({ a: 1, b: { c: 1, d: 1 } });
    assert.equal(await post({ b: { d: 1, c: 1 }, a: 1 }), id);
    assert.equal(await post({ b: { d: 1, c: 1 }, a: 2 }), "different-arguments");
    assert.match(await logged("hook"), /different arguments \(a\)/);
    assert.equal(await mismatches(), 2);
  });

  await t.test("a result that cannot be stored fails the job without repeating its step", async () => {
    for (const [n, [sizes, error]] of [
      [[null], /the result of step 'step 0'.* the job is not retried/],
      [[200_000], /step 'step 0' takes the job's results above 262144 bytes/],
      [[100_000, 40_000], /step 'step 1' takes/],
    ].entries()) {
      let requests = 0;
      app.mockFetch(() => Response.json(++requests));
      const { job } = await run(`unstorable${n}`, "unstorable", { sizes });
      assert.deepEqual([job.dueAt, job.attempts, requests], [null, 1, sizes.length]);
      assert.match(job.error, error);
    }
  });

  await t.test("outside a job a step just runs, with the same checks", async () => {
    const [date, repeated, ...invalid] = await app.client.action("twice");
    assert.equal(date, "1970-01-01T00:00:00.000Z");
    assert.match(repeated, /step 'one' was already run/);
    assert.deepEqual(invalid.map((message) => /takes a name/.test(message)), [true, true]);
  });

  await t.test("the result stands, and leftover mutations finish first", async () => {
    const db = await app.createPartition("leftovers");
    app.mockFetch(() => new Promise(() => {}));
    assert.deepEqual([await db.action("race"), await db.action("caught")], ["winner", "handled"]);
    await assert.rejects(db.action("throws"), /at once/);
    assert.deepEqual((await db.query("notes")).map(({ from }) => from), ["loser", "caught", "thrown"]);
    const log = await logged("race");
    assert.match(log, /mutation refuse failed after the action had ended/);
  });
});

await test("steps and the idempotency key follow a job through deployments, moves and exports", async (t) => {
  const source = (type) => `
    import { action, mutation, query, t } from "@flower/sdk";
    export const work = action({ args: { n: ${type} }, attempts: 1 }, async (ctx) => {
      throw new Error(ctx.job.idempotencyKey + " " + (await ctx.step("draw", () => crypto.randomUUID())));
    });
    export const schedule = mutation((tx) => work.schedule(tx, { n: 1 }, { key: "job" }));
    export const job = query((db) => work.get(db, "job"));`;
  const [dev, other] = await Promise.all([2, 1].map((groups) => startDev(t, source("t.int()"), { groups })));
  const failure = (cluster, partition) =>
    eventually(async () => {
      const { dueAt, error } = await cluster.client.partition(partition).query("job", {}, { read: "fresh" });
      assert.equal(dueAt, null);
      return error.match(/^Error: (\S+) (\S+)/).slice(1);
    });
  const retry = async (cluster) => {
    await cluster.flower("queues retry work --failed --partition acme");
    return failure(cluster, "acme");
  };

  await dev.flower("partition create acme --group 0");
  await dev.client.partition("acme").mutate("schedule");
  const first = await failure(dev, "acme");
  for (const uuid of first) assert.match(uuid, UUID);

  await dev.deploy(source("t.int(0, 9)"));
  await dev.flower("partition move acme --to 1");
  assert.deepEqual(await retry(dev), first);

  const file = project(t, {}, { packages: false }).path("../export.ndjson");
  await dev.flower(`export --partition acme ${file}`);
  await other.flower("partition create acme --for-import");
  await other.flower(`import --partition acme ${file}`);
  assert.deepEqual(await retry(other), first);

  await Promise.all([dev, other].map(({ client }) => client.mutate("schedule")));
  const [[one], [another]] = await Promise.all([failure(dev, "_"), failure(other, "_")]);
  assert.equal(new Set([first[0], one, another]).size, 3);
});
