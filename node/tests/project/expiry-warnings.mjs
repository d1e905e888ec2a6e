// Deployments, imports and restores say how many rows they let expire, and can keep them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, startDev } from "./dev-cluster.mjs";
import { moment, newArchive, newNode, startShop } from "./serve-node.mjs";

const app = (expires, fields = "") => `
import { migration, mutation, query, t, table } from "@flower/sdk";
const orders = table("orders", { made: t.time().optional(), paid: t.time().optional(), ${fields} }, { expires: ${JSON.stringify(expires)} });
table("controls", { until: t.time() }, { expires: "until" });
export const add = mutation((tx, { table, count, row }) => { for (let i = 0; i < count; i++) tx[table].insert(row); });
export const count = query((db, { table }) => db[table].count());
`;
const FUTURE = 4e12;
const add = (db, count, row, table = "orders") => db.mutate("add", { table, count, row });
const count = (db, table = "orders") => db.query("count", { table }, { read: "fresh" });
const shrinksTo = (db, rows, table) => eventually(async () => assert.equal(await count(db, table), rows));

/** Counts the orders once a later row of another table has expired. */
async function survivors(db) {
  await add(db, 1, { until: 1000 }, "controls");
  await shrinksTo(db, 0, "controls");
  return count(db);
}

test("a deployment counts the rows of all partitions before they expire", async (t) => {
  const dev = await startDev(t, app("made"), { groups: 2 });
  await dev.deploy(app());
  await dev.flower("partition create 0-first --group 0");
  await dev.flower("partition create acme --group 1");
  const acme = dev.client.partition("acme");
  // More than one page of the count.
  for (let batch = 0; batch < 9; batch++) await add(acme, 500, { made: 1 });
  await add(acme, 1, { made: FUTURE });
  await add(acme, 1, { paid: 1 });
  await add(dev.client.partition("0-first"), 20, { made: 1 });
  await add(dev.client, 3, { made: 1 });

  dev.write("made.js", app("made"));
  dev.write("default.js", app("due", "due: t.time().default(0)"));
  for (const how of ["--rollback", "made.js", "made.js --allow-partial"]) {
    assert.match(await dev.flower(`deploy ${how}`, 3), /nothing was changed: expiry deletes 4523 rows of orders as/);
  }
  assert.match(await dev.flower("deploy default.js", 3), /4525 rows of orders/);
  dev.write("filled.js", `${app("due", "due: t.time().optional()")} migration("fill", orders, () => ({ due: 1 }));`);
  assert.match(await dev.flower("deploy filled.js", 3), /cannot count .* migration 'fill'/);
  assert.equal(await survivors(acme), 4502);

  const direct = () => fetch(`${dev.adminUrl}/v1/admin/deploy`, { method: "POST", body: JSON.stringify({ fence: {}, source: app("made") }) });
  await eventually(async () => assert.match((await (await direct()).json()).detail, /4523 rows of orders.*--accept-expiry/));

  await dev.flower("deploy made.js --stage");
  await add(acme, 1, { made: 1 });
  assert.match(await dev.flower("deploy --activate", 3), /4524 rows/);
  assert.match((await dev.json("deploy --activate --accept-expiry")).changes.join(), /warning: expiry deletes 4524 rows/);
  await shrinksTo(acme, 2);

  dev.write("same.js", app("made", "note: t.text().optional()"));
  assert.doesNotMatch(await dev.flower("deploy same.js"), /warning/);
  dev.write("paid.js", app("paid"));
  assert.match(await dev.flower("deploy paid.js --accept-expiry"), /warning: expiry deletes 1 row of orders/);
});

test("restores and imports report expired rows, and a restore can hold them", async (t) => {
  const archive = newArchive();
  const shop = await startShop(t, app("paid"), { ...archive, FLOWER_HOLD_JOBS: "true" });
  await shop.flower("partition create acme");
  await shop.archived();
  const acme = shop.client.partition("acme");
  await add(acme, 5, { made: 1 });
  await add(acme, 2, { made: 1, paid: 1 });
  const time = await moment();
  await shop.kill();
  shop.start({ FLOWER_HOLD_JOBS: "false" });
  await shop.ready();
  shop.write("made.js", app("made"));
  await shop.flower("deploy made.js --accept-expiry");
  await shrinksTo(acme, 0);
  await shop.archived();

  await t.test("a partition goes by the cluster's application", async () => {
    const restore = (flags, code) => shop.flower(`partition restore acme --confirm acme --time ${time} ${flags}`, code);
    assert.match(await restore("--id plain"), /deletes 7 rows of orders.*undo this restore first.*without the timer expiry.orders/);
    await shrinksTo(acme, 0);
    assert.match(await restore("--id typo --without-timer expiry.order", 1), /no table 'order' whose rows expire/);
    const held = await restore("--id held --without-timer expiry.orders");
    assert.match(held, /expiry of orders is held, with 7 of its rows/);
    assert.equal(await survivors(acme), 7);
    assert.match(await shop.flower("timers list expiry.orders --failed --partition acme"), /a restore holds/);
    await shop.flower(held.match(/`flower (.*)`/)[1]);
    await shrinksTo(acme, 0);
  });

  await t.test("an export and its import", async () => {
    const command = `restore --from ${archive.FLOWER_BACKUP_URL} --partition acme --time ${time} --export old.ndjson`;
    assert.match(await shop.flower(`${command} --without-timer expiry.orders`, 1), /an export cannot hold/);
    assert.match(await shop.flower(command), /deletes 2 rows of orders/);
    await shop.flower("partition create look --for-import");
    assert.match(await shop.flower("import old.ndjson --partition look", 3), /deletes 5 rows of orders/);
    assert.match((await shop.json("import old.ndjson --partition look --accept-expiry")).warning, /deletes 5 rows of orders.*deletes 2 rows/);
    // In `_`, the export's application also reaches the other partitions.
    await add(acme, 10, { paid: 1 });
    assert.match(await shop.flower("import old.ndjson --replace-application", 3), /deletes 10 rows of orders/);
  });

  await t.test("a table import", async () => {
    shop.write("rows.csv", "made\n2001-01-01T00:00:00Z\n2101-01-01T00:00:00Z\n");
    assert.match(await shop.flower("import rows.csv --table orders", 3), /deletes 1 row of orders/);
    assert.equal(await count(shop.client), 0);
    assert.match((await shop.json("import rows.csv --table orders --accept-expiry")).warning, /deletes 1 row of orders/);
  });

  await t.test("a whole cluster holds its expiry", async () => {
    const offline = await newNode(t);
    assert.match(await offline.restore(archive, `--time ${time}`), /expiry are held, because this cluster was restored to an earlier state/);
    const online = await newNode(t);
    online.start();
    const store = { url: archive.FLOWER_BACKUP_URL };
    const call = { bootstrap: await online.bootstrap("west"), store, target: { timeMs: Date.parse(time) }, groups: 1 };
    await online.admin("restore", call, ({ phase }) => phase === "completed");
    assert.deepEqual(await online.json("jobs"), { jobsHeld: { reason: "earlier-state" } });
  });
});
