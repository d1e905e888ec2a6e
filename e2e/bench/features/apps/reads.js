import { enableIntl, mutation, query, t, table } from "@flower/sdk";
import { fields, loop, row } from "./rows.js";

export { fill } from "./rows.js";

enableIntl();

table("items", fields, {
  indexes: { bySku: ["sku"], byGroup: ["group", "cents"], byCents: { on: ["cents"], sum: ["group"] }, byText: { search: ["name"] } },
});

const BERLIN = { timeZone: "Europe/Berlin" };

/** @type {Record<string, (db: any, args: any) => unknown>} */
const jobs = {
  nothing: () => 1,
  table: (db) => db.items.all(),
  index: (db) => db.items.bySku.range().all(),
  filter: (db) => db.items.range().filter((/** @type {any} */ item) => item.cents < 0).all(),
  page: (db) => db.items.bySku.range().page({ size: 50 }),
  skip: (db, { n }) => db.items.bySku.range().skip(n - 20).take(20).all(),
  get: loop((db, i, { ids }) => db.items.get(ids[i])),
  first: loop((db, i) => db.items.bySku.range({ sku: row(i).sku }).first()),
  merge: (db, { n }) => db.items.byGroup.merge(Array.from({ length: n }, (_, group) => ({ group }))).desc().take(20).all(),
  count: (db) => db.items.bySku.range().count(),
  sum: (db) => db.items.bySku.range().sum("cents"),
  tableSum: (db) => db.items.range().sum("cents"),
  keptSum: (db) => db.items.byCents.range().sum("group"),
  totals: (db) => db.items.byCents.totals().length,
  search: (db, { text }) => db.items.byText.search(text).take(10).all(),
  searchAny: (db, { text }) => db.items.byText.searchAny(text).take(10).all(),
  sort: (_, { n }) => Array.from({ length: n }, (_, i) => row(i).name).sort((a, b) => a.localeCompare(b, "de")).length,
  dayParts(db, args) {
    const format = new Intl.DateTimeFormat("en-US", BERLIN);
    loop((_, i) => format.formatToParts(i * 1e8))(db, args);
  },
  dayText: loop((_, i) => new Date(i * 1e8).toLocaleDateString("en-US", BERLIN)),
  text: (_, { n }) => "x".repeat(n * 1_000),
  echo: (_, { text }) => text.length,
};

export const read = query((db, /** @type {any} */ args) => jobs[args.job](db, args) ?? null);
export const typed = query({ args: { rows: t.list(t.record(fields)), unique: t.int() } }, (_, { rows }) => rows.length);

export const list = query((db) => db.items.all());
export const item = query({ args: { cents: t.int() } }, (db, { cents }) => db.items.byCents.range({ cents }).first());
export const feed = query((db, /** @type {any} */ args) => db.items.range().page({ ...args, size: 50 }));
export const touch = mutation({ args: { name: t.text() } }, (tx, { name }) => tx.items.patch(tx.items.range().first().id, { name }));
