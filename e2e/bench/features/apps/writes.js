import { derived, mutation, t, table } from "@flower/sdk";
import { fields, loop, row } from "./rows.js";

export { fill } from "./rows.js";

table("plain", fields);
table("indexed", fields, { indexes: { bySku: { on: ["sku"], unique: true }, byGroup: ["group"], byName: ["name"] } });
table("summed", fields, { indexes: { byGroup: { on: ["group"], sum: ["cents"] } } });
table("texts", fields, { indexes: { byText: { search: ["name", "sku"] } } });
table("parents", { n: t.int() });
table("children", { parent: t.id("parents", { onDelete: "cascade" }) });
table("tagged", { tags: t.list(t.id("parents", { onDelete: "clear" })) });
table("rates", { rate: t.int() });
const priced = table("priced", { rate: t.id("rates"), cents: t.int() });
table("parts", fields, { indexes: { byGroup: ["group"] } });

/** @type {(db: any, key: any) => number} */
function price(db, { id }) {
  const { cents, rate } = db.priced.get(id);
  return cents * db.rates.get(rate).rate;
}
derived("price", { id: t.id(priced) }, t.int(), price, { materialize: { each: priced } });
derived("whole", { all: t.bool() }, t.int(), (db) => db.parts.byGroup.range({ group: { gte: 0 } }).sum("cents"), { materialize: "always" });
derived("level", { group: t.int() }, t.int(), (db, key) => db.summed.byGroup.range(key).sum("cents"), { materialize: "always", onError: "reject" });

/** @type {(table: string, field: string) => (tx: any) => void} */
const raiseFirst = (table, field) => (tx) => {
  const first = tx[table].range().first();
  tx[table].patch(first.id, { [field]: first[field] + 1 });
};

/** @type {Record<string, (tx: any, args: any) => unknown>} */
const jobs = {
  one: (tx) => tx.plain.insert(row(1)),
  upsert: loop((tx, i) => tx.indexed.bySku.range({ sku: row(i).sku }).first() ?? tx.indexed.insert(row(i))),
  number: loop((tx, i) => tx.indexed.insert({ ...row(i), group: (tx.indexed.byGroup.range().desc().first()?.group ?? 0) + 1 })),
  running: loop((tx, i) => [tx.summed.insert({ ...row(i), group: 1 }), tx.summed.byGroup.range({ group: 1 }).sum("cents")]),
  level: loop((tx, i) => [tx.summed.insert({ ...row(i), group: i }), tx.level.get({ group: i })]),
  pop: loop((tx) => tx.indexed.delete(tx.indexed.byGroup.range().first().id)),
  patch(tx, { table }) {
    for (const { id, cents } of tx[table].range()) tx[table].patch(id, { cents: cents + 1 });
  },
  remove(tx) {
    for (const { id } of tx.indexed.range()) tx.indexed.delete(id);
  },
  family(tx, { n, table }) {
    const parent = tx.parents.insert({ n });
    for (let i = 0; i < n; i++) tx[table].insert(table === "tagged" ? { tags: [parent] } : { parent });
    return parent;
  },
  drop: (tx, { id }) => tx.parents.delete(id),
  prices(tx, { n }) {
    const rate = tx.rates.insert({ rate: 1 });
    for (let cents = 0; cents < n; cents++) tx.priced.insert({ rate, cents });
  },
  rate: raiseFirst("rates", "rate"),
  part(tx) {
    raiseFirst("parts", "cents")(tx);
    return tx.whole.get({ all: true });
  },
};

export const write = mutation((tx, /** @type {any} */ args) => jobs[args.job](tx, args) ?? null);
