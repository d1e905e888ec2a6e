import assert from "node:assert/strict";
import { test } from "node:test";
import { startWithBackups } from "./backups.mjs";
import { eventually, launch, startDev } from "./dev-cluster.mjs";
import { project, start } from "./project.mjs";

const app = (expires = '"until"') => `
import { derived, mutation, query, t, table } from "@flower/sdk";

table("sessions", { name: t.text(), until: t.time().optional() }, { expires: ${expires}, indexes: { byName: ["name"] } });
table("tabs", { session: t.id("sessions", { onDelete: "cascade" }) });
table("locks", { session: t.id("sessions", { onDelete: "restrict" }) });
table("guards", { name: t.text() }, { indexes: { byName: ["name"] } });
const count = (db, key) => {
  const sessions = db.sessions.byName.range(key).count();
  if (sessions === 0 && db.guards.byName.range(key).count() > 0) throw new Error("still guarded");
  return sessions;
};
derived("named", { name: t.text() }, t.int(), count, { materialize: "always", onError: "reject" });

export const insert = mutation({ args: { table: t.text(), rows: t.list(t.json()) } }, (tx, { table, rows }) => rows.map((row) => tx[table].insert(row)));
export const change = mutation({ args: { id: t.text(), until: t.time().optional() } }, (tx, { id, until }) => tx.sessions.patch(id, { until: until ?? null }));
export const clear = mutation({ args: { table: t.text() } }, (tx, { table }) => tx[table].all().forEach(({ id }) => tx[table].delete(id)));
export const track = mutation({ args: { name: t.text() } }, (tx, key) => tx.named.get(key));
export const named = query({ args: { name: t.text() } }, (db, key) => db.named.get(key));
export const names = query({ args: {} }, (db) => db.sessions.all().map(({ name }) => name));
export const tabs = query({ args: {} }, (db) => db.tabs.count());
`;
const HOUR = 3_600_000;
const many = (count, row) => Array.from({ length: count }, () => row);

/** Runs the application with the test helper's clock. */
async function startApp(t, env) {
  const running = await start(project(t, { "app.js": app() }, { packages: false }).path("app.js"), { env: { FLOWER_LIMIT_WALL_MS: "60000", ...env } });
  t.after(running.stop);
  const insert = (table, ...rows) => running.client.mutate("insert", { table, rows });
  async function timers(...args) {
    const { lines, errors, closed } = launch(t, "flower", ["timers", ...args, "--output=json"], { env: { FLOWER_ADMIN_URL: running.adminUrl } });
    assert.equal((await closed)[0], 0, errors.join("\n"));
    return JSON.parse(lines.join("\n"));
  }
  return { running, client: running.client, insert, timers, names: () => running.client.query("names") };
}

test("a row is deleted at its time, like any other", async (t) => {
  const { running, client, insert, names } = await startApp(t);
  const until = running.now + HOUR;
  const [due, extended, kept] = await insert("sessions", ...["due", "extended", "kept"].map((name) => ({ name, until })));
  await insert("sessions", { name: "forever" }, { name: "ancient", until: -5 }, ...many(600, { name: "crowd", until }));
  await insert("tabs", { session: due }, { session: kept });
  await client.mutate("change", { id: extended, until: until + HOUR });
  await client.mutate("change", { id: kept });
  assert.equal(await client.mutate("track", { name: "crowd" }), 600);
  let watched;
  client.watch("tabs", {}, (value) => {
    watched = value;
  });

  await running.advance(HOUR - 1);
  assert.deepEqual([...new Set(await names())], ["due", "extended", "kept", "forever", "crowd"]);
  await running.advance(1);
  assert.deepEqual(await names(), ["extended", "kept", "forever"]);
  assert.equal(await client.query("named", { name: "crowd" }), 0);
  await eventually(() => assert.equal(watched, 1));
  await running.advance(1_000 * HOUR);
  assert.deepEqual(await names(), ["kept", "forever"]);
});

test("rows that cannot be deleted do not stop the others, and are retried", async (t) => {
  const { running, client, insert, names, timers } = await startApp(t, { FLOWER_LIMIT_ROWS_WRITTEN: "100" });
  const until = running.now + HOUR;
  const crowd = () => insert("sessions", ...many(90, { name: "crowd", until }));
  const [locked, large] = await insert("sessions", { name: "locked", until }, { name: "large", until });
  await crowd();
  const [guarded] = await insert("sessions", { name: "guarded", until });
  await crowd();
  await insert("sessions", { name: "later", until: until + HOUR });
  await insert("locks", { session: locked });
  for (const _ of [1, 2]) await insert("tabs", ...many(60, { session: large }));
  await insert("guards", { name: "guarded" });
  await client.mutate("track", { name: "guarded" });

  await running.advance(HOUR);
  assert.deepEqual(await names(), ["locked", "large", "guarded", "later"]);
  await running.advance(HOUR);
  assert.deepEqual(await names(), ["locked", "large", "guarded"]);
  assert.equal(await client.query("tabs"), 120);
  const [summary] = await timers();
  assert.deepEqual([summary.name, summary.failed], ["expiry.sessions", 3]);
  const listed = JSON.stringify(await timers("list", "expiry.sessions", "--failed"));
  assert.ok(listed.includes(guarded) && listed.includes("still guarded"), listed);

  await client.mutate("clear", { table: "locks" });
  await running.advance(HOUR);
  assert.deepEqual(await names(), ["large", "guarded"]);
  await client.mutate("clear", { table: "guards" });
  await timers("retry", "expiry.sessions", "--failed");
  await running.advance(0);
  assert.deepEqual(await names(), ["large"]);
  await client.mutate("change", { id: large });
  await running.advance(HOUR);
  const [{ pending, failed }] = await timers();
  assert.deepEqual([pending, failed], [0, 0]);
});

test("existing, restored, imported and moved rows expire, even over a quota", async (t) => {
  const dev = await startWithBackups(t, app("undefined"), { groups: 2 });
  await dev.flower("partition create acme --group 0");
  const insert = (partition, ...rows) => dev.mutate(partition, "insert", { table: "sessions", rows });
  const onlyKept = (partition) => eventually(async () => assert.deepEqual(await dev.read(partition, "names"), ["kept"]));
  for (const partition of ["_", "acme"]) await insert(partition, { name: "kept", until: Date.now() + HOUR }, ...many(300, { name: "old", until: 1 }));
  const before = await dev.moment();
  await dev.flower("export acme.ndjson --partition acme");
  await dev.flower("partition quota acme --stored-bytes 1");
  await assert.rejects(insert("acme", { name: "more" }), { code: "storage-quota-exceeded" });

  dev.write("next.js", app());
  assert.match(await dev.flower("deploy next.js --accept-expiry"), /deletes its rows once 'until' has passed/);
  await onlyKept("_");
  await onlyKept("acme");

  await dev.flower("partition quota acme --stored-bytes 100000000");
  await insert("acme", { name: "newer" });
  await dev.restore("acme", before);
  await onlyKept("acme");

  await dev.flower("partition create copy --for-import");
  await dev.flower("import acme.ndjson --partition copy --accept-expiry");
  await onlyKept("copy");

  // The lock keeps an expired row through the move.
  const [session] = await insert("acme", { name: "moved" });
  await dev.mutate("acme", "insert", { table: "locks", rows: [{ session }] });
  await dev.mutate("acme", "change", { id: session, until: 1 });
  await dev.flower("partition move acme --group 1");
  assert.deepEqual(await dev.read("acme", "names"), ["kept", "moved"]);
  await dev.mutate("acme", "clear", { table: "locks" });
  await onlyKept("acme");
});

test("a new expiry is reported as a loss, and waits for migrations, also in an import", async (t) => {
  const dev = await startDev(t, app("undefined"));
  await dev.flower("partition create old");
  await eventually(() => dev.client.partition("old").mutate("insert", { table: "sessions", rows: [{ name: "due", until: 1 }, ...many(600, { name: "kept", until: 2 })] }));
  await dev.flower("export old.ndjson --partition old");
  const next = `${app()}
    import { migration } from "@flower/sdk";
    migration("later", "sessions", ({ name }) => (name === "kept" ? { until: 4e12 } : undefined));`;
  dev.write("next.js", next);
  assert.match(await dev.flower("check next.js --deployed", 3), /loses data.*deletes its rows once 'until' has passed/);
  await dev.flower("deploy next.js --accept-expiry");
  await dev.flower("partition create copy --for-import");
  await dev.flower("import old.ndjson --partition copy --accept-expiry");
  for (const name of ["old", "copy"]) {
    const names = () => dev.client.partition(name).query("names", {}, { read: "fresh" });
    await eventually(async () => assert.ok(!(await names()).includes("due")));
    assert.equal((await names()).length, 600, name);
  }
});

test("expires must name a time field, and can be removed", async (t) => {
  const dev = await startDev(t, app());
  assert.match(await dev.deploy(app('"name"'), 3), /cannot expire at 'name'.*t\.time/s);
  assert.match(await dev.deploy(app('"missing"'), 3), /cannot expire at 'missing'/);
  assert.match(await dev.deploy(app("true"), 3), /expires must be the name of a time field/);
  assert.match(await dev.flower("timers cancel expiry.sessions --all", 3), /cannot be cancelled/);
  assert.match(await dev.deploy(app("undefined")), /no longer deletes expired rows/);
  assert.deepEqual(await dev.json("timers"), []);
});
