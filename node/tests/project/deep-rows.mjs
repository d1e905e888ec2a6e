// Whatever a row can hold, every reader can read.
import assert from "node:assert/strict";
import { test } from "node:test";
import { startDev } from "./dev-cluster.mjs";

const APP = `
import { action, derived, migration, mutation, query, t, table } from "@flower/sdk";
const [prefs] = ["prefs", "fromCsv", "fromJson"].map((name) => table(name, { value: t.json(), seen: t.bool().optional() }));
export const save = mutation({ args: { json: t.text() } }, (tx, { json }) => tx.prefs.insert({ value: JSON.parse(json) }));
export const all = query({ returns: t.json() }, (db) => ({ page: db.prefs.range().page({ size: 10 }) }));
export const store = action({ args: { json: t.text() } }, (ctx, args) => ctx.mutation(save, args));
export const relay = action((ctx) => ctx.query(all, {}));
derived("first", { row: t.id(prefs) }, t.json(), (db, { row }) => db.prefs.get(row).value, { materialize: { each: prefs } });
`;
const arrays = (depth) => "[".repeat(depth) + "]".repeat(depth);
/** The Rust parser gives this field a meaning of its own. */
const RESERVED = '{"$serde_json::private::RawValue":"no JSON"}';
const TEXTS = [arrays(126), `${'{"a":'.repeat(126)}1${"}".repeat(126)}`, RESERVED];
const assertAll = ({ rows }) => assert.deepEqual(rows.map((row) => JSON.stringify(row.value)), TEXTS);

test("the deepest values, and a reserved field name", async (t) => {
  const dev = await startDev(t, APP);
  for (const json of TEXTS) await dev.client.mutate("save", { json });
  const tooDeep = { code: "too-large", message: /126 levels/ };
  await assert.rejects(dev.client.mutate("save", { json: arrays(127) }), tooDeep);
  await assert.rejects(dev.client.action("store", { json: arrays(127) }), tooDeep);
  await dev.flower("data prefs");
  const page = await dev.json("data prefs");
  assertAll(page);
  for (const call of ["query all", "action relay"]) assertAll((await dev.json(`${call} --url ${dev.url}`)).result.page);
  assert.equal(JSON.stringify((await dev.json(`explain cell first ${page.rows[0].id}`)).content.value), TEXTS[0]);

  await dev.flower("export --table prefs prefs.csv");
  dev.write("prefs.json", JSON.stringify(page.rows));
  for (const [table, file] of [["fromCsv", "prefs.csv"], ["fromJson", "prefs.json"]]) {
    await dev.flower(`import --table ${table} ${file}`);
    assertAll(await dev.json(`data ${table}`));
  }
  dev.write("deeper.csv", `value\n1\n${arrays(127)}\n`);
  assert.match(await dev.flower("import --table prefs deeper.csv", 1), /nothing was written\s+line 3: .* 126 levels/);

  await dev.flower("export --tables prefs dataset");
  await dev.flower("export all.ndjson");
  await dev.flower("partition create copy");
  await dev.flower("import all.ndjson --partition copy");
  assertAll(await dev.json("data prefs --partition copy"));

  dev.write("next.js", `${APP} migration("see", prefs, () => ({ seen: true }));`);
  assert.match(await dev.flower("migrations --dry-run next.js"), /seen/);
});
