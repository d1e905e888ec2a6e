import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, startDev } from "./dev-cluster.mjs";

/** The application, with this name field and these migrations. `runs` counts a row's migrations. */
const app = (name, migrations = "") => `
import { migration, mutation, query, t, table } from "@flower/sdk";

const field = "${name.split(":")[0]}";
const items = table("items", { n: t.int(), runs: t.int(), ${name} }, { indexes: { byName: [field] } });
table("notes", { n: t.int() });

export const fill = mutation({ args: { from: t.int(), count: t.int() } }, (tx, { from, count }) => {
  for (let n = from; n < from + count; n++) tx.items.insert({ n, runs: 0, [field]: "item " + n });
});
export const note = mutation({ args: { n: t.int() } }, (tx, row) => tx.notes.insert(row));
export const all = query({ args: {} }, (db) => db.items.range().all().map(({ id, ...row }) => row));
export const notes = query({ args: {} }, (db) => db.notes.range().all().map(({ n }) => n));
export const named = query({ args: { text: t.text() } }, (db, { text }) => db.items.byName.range({ [field]: text }).first()?.n);
${migrations}`;

const NAME = "name: t.text()";
const COUNT = "({ runs: item.runs + 1 })";
/** Counts a run, but throws at row `n` until a note exists. */
const blockedAt = (n) => `(item, tx) => {
  if (item.n === ${n} && !tx.notes.range().first()) throw new Error("stuck on purpose");
  return ${COUNT};
}`;

const range = (length) => Array.from({ length }, (_, n) => n);
const read = (dev, partition, name = "all", args = {}) => dev.client.partition(partition).query(name, args, { read: "fresh" });
const runs = async (dev, partition) => (await read(dev, partition)).map((item) => item.runs);

/** Creates the named partitions, alternating between groups, and fills each with its number of rows. */
async function populate(dev, sizes, groups = 1) {
  for (const [index, [partition, size]] of Object.entries(sizes).entries()) {
    if (partition !== "_") await dev.flower(`partition create ${partition} --group ${index % groups}`);
    for (let from = 0; from < size; from += 500) await dev.client.partition(partition).mutate("fill", { from, count: Math.min(500, size - from) });
  }
}

test("migrations in four partitions of two groups", async (t) => {
  const sizes = { _: 10, acme: 300, beta: 128, empty: 0 };
  const dev = await startDev(t, app(NAME), { groups: 2 });
  await populate(dev, sizes, 2);
  const TITLE = "title: t.text()";
  async function expectRuns(expected) {
    for (const [partition, size] of Object.entries(sizes)) assert.deepEqual(await runs(dev, partition), range(size).map(expected), partition);
  }

  await t.test("a rename is one deployment", async () => {
    assert.match(await dev.flower("migrations"), /No migrations are declared/);
    assert.match(await dev.deploy(app(TITLE), 3), /title|name/);
    await dev.deploy(app(`${TITLE}.renamedFrom("name")`));
    async function expectTitles() {
      for (const [partition, size] of Object.entries(sizes)) {
        assert.deepEqual(await read(dev, partition), range(size).map((n) => ({ n, runs: 0, title: `item ${n}` })));
      }
      assert.equal(await read(dev, "acme", "named", { text: "item 299" }), 299);
    }
    await expectTitles();
    assert.match(await dev.flower("migrations --wait"), /rename:items\.name:title +items +finished +4\/4 +438\/438/);
    await dev.deploy(app(TITLE));
    await expectTitles();
  });

  const broken = app(TITLE, `migration("count", items, ${blockedAt(200)});`);
  await t.test("a dry run reports changes and failures, and writes nothing", async () => {
    dev.write("dry.js", broken);
    const text = await dev.flower("migrations --dry-run dry.js", 3);
    assert.match(text, /count: 438 rows, 437 would change, 1 would fail/);
    assert.match(text, /acme\/\w{16}: .*"n":200.*\n +fails: .*stuck on purpose/);
    const [{ rows, changed, failed, samples }] = await dev.json("migrations --dry-run dry.js --partition beta");
    assert.deepEqual([rows, changed, failed, samples[0].before.runs, samples[0].after.runs], [128, 128, 0, 0, 1]);
    await expectRuns(() => 0);
  });

  await t.test("a function that throws stops its partition at that row", async () => {
    await dev.deploy(broken);
    assert.match(await dev.flower("migrations --wait", 3), /count in acme: .*row \w{16}: stuck on purpose/);
    await eventually(async () => assert.match(await dev.flower("migrations", 3), /count +items +failed in 1 +3\/4 +338\/438/));
    const [{ rows, failures }] = await dev.json("migrations --partition acme", 3);
    assert.deepEqual([rows, failures.map(({ partition }) => partition)], [200, ["acme"]]);
    await expectRuns((n) => (n < 200 ? 1 : 0));
    assert.match(await dev.flower("logs --no-follow --failed --function count"), /acme migration count.*stuck on purpose/s);
  });

  await t.test("an export keeps the progress, and a fix finishes both copies", async () => {
    await dev.flower("export acme.ndjson --partition acme");
    await dev.flower("partition create copy --for-import --group 0");
    await dev.flower("import acme.ndjson --partition copy");
    sizes.copy = sizes.acme;
    await expectRuns((n) => (n < 200 ? 1 : 0));
    // A row that is newer than the migration is not migrated.
    await dev.client.partition("acme").mutate("fill", { from: 300, count: 1 });
    sizes.acme++;
    await dev.deploy(app(TITLE, `migration("count", items, (item) => ${COUNT});`));
    assert.match(await dev.flower("migrations --wait"), /count +items +finished +5\/5 +738\/738/);
    await expectRuns((n) => (n < 300 ? 1 : 0));
  });

  await t.test("a name runs once, and migrations run in order", async () => {
    await dev.deploy(app(TITLE));
    await dev.flower("partition create late --group 1");
    await dev.client.partition("late").mutate("fill", { from: 0, count: 1 });
    const again = app(
      TITLE,
      `migration("count", items, (item) => ${COUNT});
      migration("tenfold", items, (item) => ({ runs: item.runs * 10 }));
      migration("add-two", items, (item) => ({ runs: item.runs + 2 }));`,
    );
    assert.match(await dev.deploy(again, 3), /migration count has run before/);
    await dev.flower("deploy next.js --accept-unmigrated");
    await dev.flower("migrations --wait");
    await expectRuns((n) => (n < 300 ? 12 : 2));
    assert.deepEqual(await runs(dev, "late"), [2], "a partition created after its removal does not run it either");
  });

  await t.test("a migration can move rows to another table", async () => {
    const move = "(item, tx) => { if (item.n >= 5) { tx.notes.insert({ n: item.n }); tx.items.delete(item.id); } }";
    await dev.deploy(app(TITLE, `migration("move", items, ${move});`));
    await dev.flower("migrations --wait");
    assert.equal((await read(dev, "acme")).length, 5);
    assert.deepEqual(await read(dev, "acme", "notes"), range(301).slice(5));
  });

  await t.test("bad results and declarations are reported", async () => {
    for (const [handler, message] of [["() => ({ runs: 'many' })", /fails: .*runs/], ["() => 7", /returns the fields to change/]]) {
      dev.write("dry.js", app(TITLE, `migration("bad", items, ${handler});`));
      assert.match(await dev.flower("migrations --dry-run dry.js --partition _", 3), message);
    }
    for (const [declarations, message] of [
      ['migration("a", "nowhere", () => {});', /nowhere/],
      ['migration("twice", items, () => {}); migration("twice", items, () => {});', /twice/],
      ['migration("later", items, async () => {});', /later/],
    ]) {
      assert.match(await dev.deploy(app(TITLE, declarations), 3), message);
    }
  });

  await t.test("a rename is undone by another, not by the earlier bundle", async () => {
    await dev.deploy(app(NAME), 3);
    await dev.deploy(app(`${NAME}.renamedFrom("title")`));
    await dev.flower("migrations --wait");
    await dev.deploy(app(NAME));
    assert.deepEqual((await read(dev, "beta"))[4], { n: 4, runs: 12, name: "item 4" });
    // Unlike other migrations, a rename runs again when it is declared again.
    await dev.deploy(app(`${TITLE}.renamedFrom("name")`));
    await dev.flower("migrations --wait");
    await dev.deploy(app(TITLE));
    assert.deepEqual((await read(dev, "beta"))[4], { n: 4, runs: 12, title: "item 4" });
  });
});

test("a rename stays declared until it has finished, also across an export", async (t) => {
  const dev = await startDev(t, app(NAME));
  await populate(dev, { _: 20 });
  // The rename waits behind a migration of an earlier declaration.
  const waiting = (name) => app(name).replace("const field", `migration("first", "items", ${blockedAt(10)});\nconst field`);
  await dev.deploy(waiting('title: t.text().renamedFrom("name")'));
  assert.match(await dev.flower("migrations --wait", 3), /rename:items\.name:title +items +running +0\/1/);
  assert.match(await dev.deploy(waiting("title: t.text()"), 3), /name/);
  await dev.flower("export all.ndjson");
  await dev.flower("partition create copy --for-import");
  await dev.flower("import all.ndjson --partition copy");
  const expected = range(20).map((n) => ({ n, runs: n < 10 ? 1 : 0, title: `item ${n}` }));
  for (const partition of ["_", "copy"]) {
    assert.deepEqual(await read(dev, partition), expected);
    assert.equal(await read(dev, partition, "named", { text: "item 19" }), 19);
  }
});

test("each row is migrated once although the leader is killed", async (t) => {
  const ROWS = 2000;
  const dev = await startDev(t, app(NAME), { replicas: 3 });
  await populate(dev, { _: 0, acme: ROWS });
  const leader = await dev.leader(0);
  // The loop keeps batches in flight, and the last row keeps the migration from finishing before the kill.
  const slow = `(item, tx) => { for (let i = 0; i < 5000; i++); return (${blockedAt(ROWS - 1)})(item, tx); }`;
  await dev.deploy(app(NAME, `migration("count", items, ${slow});`));
  const before = await eventually(async () => {
    const [{ rows }] = await (await fetch(`${leader.adminUrl}/v1/admin/p/acme/migrations`)).json();
    assert.ok(rows > 0);
    return rows;
  });
  process.kill(leader.pid, "SIGKILL");
  t.diagnostic(`killed the leader after ${before} of ${ROWS} rows`);
  await dev.client.partition("acme").mutate("note", { n: 0 });
  const [{ rows, finished }] = await eventually(() => dev.json("migrations --wait --partition acme"));
  assert.deepEqual([rows, finished], [ROWS, 1]);
  assert.deepEqual(await runs(dev, "acme"), Array(ROWS).fill(1));
});

test("migrations work in a full partition", async (t) => {
  const dev = await startDev(t, app(NAME));
  await populate(dev, { acme: 300 });
  await dev.flower("partition quota acme --stored-bytes 1000");
  const note = () => dev.client.partition("acme").mutate("note", { n: 0 });
  await eventually(() => assert.rejects(note, { code: "storage-quota-exceeded" }));
  await dev.deploy(app('displayName: t.text().renamedFrom("name")', 'migration("grow", items, () => ({ runs: 1000 }));'));
  await dev.flower("migrations --wait");
  await dev.deploy(app("displayName: t.text()"));
  assert.deepEqual((await read(dev, "acme"))[299], { n: 299, runs: 1000, displayName: "item 299" });
});

test("no partition is left behind in silence", async (t) => {
  const dev = await startDev(t, app(NAME), { groups: 2 });
  await populate(dev, { small: 1, acme: 1 }, 2);
  const fill = (partition, from, count = 1) => dev.client.partition(partition).mutate("fill", { from, count });
  const count = `migration("count", items, (item) => ${COUNT});`;

  await t.test("one that has rejected the bundle counts as unfinished", async () => {
    await fill("acme", 0);
    dev.write("unique.js", app(NAME, count).replace("byName: [field]", "byName: { on: [field], unique: true }"));
    await dev.flower("deploy unique.js --allow-partial", 3);
    for (const flags of ["", " --partition acme"]) {
      assert.match(await dev.flower(`migrations --wait${flags}`, 3), /count: not started in acme\n.*count in acme: it has rejected/s);
    }
    await dev.flower("migrations --wait --partition small");
  });

  await t.test("removing the migration names it, and declaring it again covers its old rows only", async () => {
    assert.match(await dev.deploy(app(NAME, "// Counted."), 3), /migration count has not finished in partition 'acme'/);
    await dev.flower("deploy next.js --accept-unmigrated");
    await fill("acme", 1);
    assert.match(await dev.deploy(app(NAME, count), 3), /migration count has run before.*new name/);
    await dev.flower("deploy next.js --accept-unmigrated");
    await dev.flower("migrations --wait");
    assert.deepEqual([await runs(dev, "acme"), await runs(dev, "small")], [[1, 1, 0], [1]]);
  });

  await t.test("a name keeps its table", async () => {
    const moved = app(NAME, 'migration("count", "notes", () => {});');
    assert.match(await dev.deploy(moved, 3), /cannot change its table from items to notes/);
    assert.doesNotMatch(await dev.deploy(app(NAME)), /warning/);
    dev.write("next.js", moved);
    assert.match(await dev.flower("deploy next.js --accept-unmigrated", 3), /cannot change its table from items to notes/);
  });

  await t.test("after a failure and a rollback, the dry run counts the rows that will change", async () => {
    await fill("small", 1, 9);
    await dev.deploy(app(NAME, `migration("again", items, ${blockedAt(6)});`));
    await eventually(async () => assert.equal((await dev.json("migrations --partition small", 3))[0].rows, 6));
    assert.match(await dev.flower("deploy --rollback --accept-unmigrated"), /warning: migration again has not finished in partition 'small'/);
    await fill("small", 10, 3);
    const fixed = app(NAME, `migration("again", items, (item) => ${COUNT});`);
    dev.write("dry.js", fixed);
    assert.match(await dev.flower("migrations --dry-run dry.js --partition small"), /again: 4 rows, 4 would change/);
    assert.match(await dev.flower("deploy dry.js --accept-unmigrated"), /adds migration again again/);
    await dev.flower("migrations --wait");
    assert.deepEqual((await runs(dev, "small")).slice(5), [1, 1, 1, 1, 1, 0, 0, 0]);
  });
});

test("a former name cannot be reused while rows may have it", async (t) => {
  const OLD = "name: t.text().optional()";
  const dev = await startDev(t, app(OLD));
  await populate(dev, { _: 0, acme: 3 });
  const waiting = (name) => app(name).replace("const field", `migration("first", "items", ${blockedAt(0)});\nconst field`);
  await dev.deploy(waiting('login: t.text().optional().renamedFrom("name")'));
  for (const other of [OLD, 'alias: t.text().optional().renamedFrom("name")']) {
    dev.write("next.js", app(`login: t.text().optional(), ${other}`));
    assert.match(await dev.flower("deploy next.js --accept-unmigrated", 3), /acme.*cannot reuse the name 'name'/s);
  }
  await dev.client.partition("acme").mutate("note", { n: 0 });
  await eventually(() => dev.flower("migrations --wait"));
  await dev.deploy(app(`login: t.text().optional(), ${OLD}`));
  assert.deepEqual((await read(dev, "acme"))[2], { n: 2, runs: 1, login: "item 2" });
});
