import assert from "node:assert/strict";
import { test } from "node:test";
import { startWithBackups } from "./backups.mjs";
import { eventually } from "./dev-cluster.mjs";

/** An application with `items` of these fields, `lines`, and further declarations. */
const app = (fields, more = "") => `
import { action, cron, migration, mutation, query, t, table, timer } from "@flower/sdk";

const items = table("items", { ${fields} });
const lines = table("lines", { amount: t.int() });
export const insert = mutation({ args: { table: t.text(), rows: t.json() } }, (tx, { table, rows }) => rows.map((row) => tx[table].insert(row)));
export const rows = query({ args: { table: t.text() } }, (db, { table }) => db[table].all().map(({ id, ...row }) => row));
${more}`;

const AMOUNT = "amount: t.int()";
const TO_CENTS = 'migration("to-cents", items, (item) => ({ amount: item.amount * 100 }));';

/** A cluster whose last group has the partition `acme` with these items, a time, and an export of then. */
async function start(t, source, items, groups = 1) {
  const dev = await startWithBackups(t, source, { groups });
  await dev.flower(`partition create acme --group ${groups - 1}`);
  const insert = (table, rows, partition = "acme") => dev.mutate(partition, "insert", { table, rows });
  await insert("items", items);
  await dev.flower("export old.ndjson --partition acme");
  return {
    ...dev,
    insert,
    before: await dev.moment(),
    rows: (table = "items", partition = "acme") => dev.read(partition, "rows", { table }),
    /** Deploys each version, and waits for its migrations. */
    async release(...versions) {
      for (const version of versions) {
        await dev.deploy(version);
        await dev.flower("migrations --wait");
      }
    },
    /** Deploys a version that declares a removed migration again, and waits for that. */
    async declareAgain(version) {
      assert.match(await dev.deploy(version, 3), /has run before/);
      await dev.flower("deploy next.js --accept-unmigrated");
      await dev.flower("migrations --wait");
    },
    async importCopy() {
      await dev.flower(`partition create copy --for-import --group ${groups - 1}`);
      return dev.flower("import old.ndjson --partition copy");
    },
    async isCurrent(partition = "acme") {
      const { partitions } = await dev.json("partition list");
      return partitions.find(({ name }) => name === partition).deployment === partitions[0].deployment;
    },
  };
}

test("migrations replay in the order of their deployments", async (t) => {
  const items = Array.from({ length: 300 }, (_, amount) => ({ amount }));
  const dev = await start(t, app(AMOUNT), items, 2);
  // It stops at row 200 while an item has the amount -1.
  const split = `migration("split", items, (item, tx) => {
    if (item.amount === 200 && tx.items.range().desc().first().amount === -1) throw new Error("stuck on purpose");
    if (item.amount >= 0) tx.lines.insert({ amount: item.amount });
  });`;
  const cents = 'migration("cents", lines, (line) => ({ amount: line.amount * 100 }));';
  const expected = items.map(({ amount }) => ({ amount: amount * 100 }));
  await dev.insert("items", [{ amount: -1 }]);
  const stuck = await dev.moment();
  await dev.insert("items", [{ amount: -2 }]);
  // The later migration is declared first.
  await dev.release(app(AMOUNT, split), app(AMOUNT, cents + split));
  assert.deepEqual(await dev.rows("lines"), expected);

  assert.doesNotMatch((await dev.restore("acme", dev.before)) + (await dev.importCopy()), /warning/);
  await dev.flower("migrations --wait");
  for (const partition of ["acme", "copy"]) assert.deepEqual(await dev.rows("lines", partition), expected);

  await t.test("rows that the application inserts meanwhile are left alone, also after a move", async () => {
    await dev.restore("acme", stuck);
    await eventually(async () => assert.equal((await dev.rows("lines")).length, 200));
    await dev.insert("lines", [{ amount: 7 }]);
    await dev.flower("partition move acme --group 0");
    await dev.insert("items", [{ amount: -2 }]);
    await eventually(() => dev.flower("migrations --wait"));
    assert.deepEqual(await dev.rows("lines"), expected.toSpliced(200, 0, { amount: 7 }));
  });
});

test("a partition passes through the wider schemas that its migrations need", async (t) => {
  // More rows than a deployment validates at once.
  const dev = await start(t, app("urgent: t.bool()"), Array(1200).fill({ urgent: true }), 2);
  const priority = 'migration("priority", items, (item) => ({ priority: item.urgent ? 1 : 3, urgent: undefined }));';
  await dev.release(
    app("urgent: t.bool().optional(), priority: t.int().optional()", priority),
    app("priority: t.int()", priority),
    app('rank: t.int().renamedFrom("priority")', priority),
    app("rank: t.int(), priority: t.text().optional()", priority),
  );
  assert.doesNotMatch((await dev.restore("acme", dev.before)) + (await dev.importCopy()), /warning/);
  for (const partition of ["acme", "copy"]) {
    assert.ok(await dev.isCurrent(partition));
    assert.deepEqual(await dev.rows("items", partition), Array(1200).fill({ rank: 1 }));
  }

  await t.test("a removed one is named, and runs once it is declared again", async () => {
    await dev.release(app("rank: t.int()"));
    assert.match(await dev.restore("acme", dev.before), /warning: .*stays on an earlier application.*migration 'priority'/);
    await dev.declareAgain(app("rank: t.int()", priority));
    await eventually(async () => assert.ok(await dev.isCurrent()));
    assert.deepEqual(await dev.rows(), Array(1200).fill({ rank: 1 }));
  });
});

test("a partition does not switch past a migration that was removed", async (t) => {
  const dev = await start(t, app(AMOUNT), [{ amount: 5 }]);
  await dev.release(app(AMOUNT, TO_CENTS), app(AMOUNT, "// In cents."));
  assert.match(await dev.restore("acme", dev.before), /warning: .*'to-cents'/);
  assert.match(await dev.importCopy(), /warning: .*'to-cents'/);
  assert.match(await dev.flower("migrations --wait", 3), /to-cents in acme: .*to-cents in copy: /s);
  assert.deepEqual([await dev.isCurrent(), await dev.isCurrent("copy")], [false, false]);
  await dev.undo("acme");
  await dev.declareAgain(app(AMOUNT, TO_CENTS));
  for (const partition of ["acme", "copy"]) assert.deepEqual(await dev.rows("items", partition), [{ amount: 500 }]);

  await t.test("it is also named if the cluster has returned to the bundle in the data", async () => {
    await dev.release(app(AMOUNT));
    assert.match(await dev.restore("acme", dev.before), /warning: .*runs the cluster's application, but .*'to-cents'/);
  });
});

test("the jobs of a restored partition wait for the cluster's bundle", async (t) => {
  const jobs = (amount) => `
    const write = (tx) => tx.lines.insert({ amount: ${amount} });
    export const note = mutation({ args: {} }, write);
    export const work = action({ args: {} }, (ctx) => ctx.mutation(note, {}));
    const once = timer("once", { args: {} }, write);
    cron("often", { schedule: "* * * * * *" }, () => {});
    export const plan = mutation({ args: {} }, (tx) => {
      once.set(tx, {}, { afterMs: 1000 });
      work.schedule(tx, {}, { afterMs: 1000 });
      return tx.now;
    });`;
  const dev = await start(t, app(AMOUNT, jobs(1)), [{ amount: 5 }]);
  const planned = new Date(await dev.mutate("acme", "plan")).toISOString();
  await eventually(async () => assert.equal((await dev.rows("lines")).length, 2));
  await dev.release(app(AMOUNT, jobs(1) + TO_CENTS), app(AMOUNT, jobs(2)));

  const report = await dev.restore("acme", planned);
  for (const job of ["timer 'once'", "cron 'often'", "action 'work'"]) assert.match(report, new RegExp(`${job} was overdue`));
  assert.match(report, /its jobs wait/);
  await dev.declareAgain(app(AMOUNT, jobs(3) + TO_CENTS));
  await eventually(async () => assert.equal((await dev.rows("lines")).length, 2));
  assert.deepEqual(await dev.rows("lines"), [{ amount: 3 }, { amount: 3 }]);

  await t.test("any of them can be left out", async () => {
    assert.doesNotMatch(await dev.restore("acme", planned, "--without-timer once --without-job often --without-job work"), /warning/);
    const [work] = await dev.json("queues --partition acme");
    assert.deepEqual([work.pending, await dev.rows("lines")], [0, []]);
    const command = `restore --from ${dev.archive} --partition acme --time ${planned} --export`;
    assert.match(await dev.flower(`${command} all.ndjson`), /action 'work' is overdue/);
    assert.equal((await dev.json(`${command} some.ndjson --without-job work --without-job once`)).rows, 1);
  });
});

test("a migration that removes duplicates runs before the unique index that needs it", async (t) => {
  const dev = await start(t, app(AMOUNT), [{ amount: 5 }, { amount: 5 }]);
  const distinct = 'migration("distinct", items, (item, tx) => void (tx.items.range().first().id !== item.id && tx.items.delete(item.id)));';
  const unique = `${AMOUNT} }, { indexes: { byAmount: { on: ["amount"], unique: true } }`;
  await dev.release(app(AMOUNT, distinct), app(unique, distinct));
  assert.doesNotMatch(await dev.restore("acme", dev.before), /warning/);
  assert.deepEqual([await dev.isCurrent(), await dev.rows()], [true, [{ amount: 5 }]]);
});
