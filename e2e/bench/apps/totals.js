// Sales with a maintained count and sum per shop, for the totals benchmark.
import { mutation, query, t, table } from "@flower/sdk";

table("sales", { shop: t.int(), cents: t.int() }, { indexes: { byShop: { on: ["shop"], sum: ["cents"] } } });

export const sell = mutation({ args: { shop: t.int(), count: t.int() } }, (tx, { shop, count }) => {
  for (let i = 0; i < count; i++) tx.sales.insert({ shop, cents: 250 });
});

/** Deletes the last sale, so that the size stays constant. */
export const undo = mutation({ args: { shop: t.int() } }, (tx, { shop }) => {
  const last = tx.sales.byShop.range({ shop }).desc().first();
  if (last) tx.sales.delete(last.id);
});

export const totals = query({ args: { shop: t.int() } }, (db, { shop }) => {
  const sales = db.sales.byShop.range({ shop });
  return [sales.count(), sales.sum("cents")];
});
