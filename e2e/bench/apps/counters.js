// Counters for the density benchmark.
import { mutation, query, t, table } from "@flower/sdk";

table("counters", { k: t.text(40), v: t.int() }, { indexes: { byK: ["k"] } });

/** Increments `count` consecutive counters, creating those that are missing. */
export const fill = mutation({ args: { from: t.int(), count: t.int() } }, (tx, { from, count }) => {
  for (let i = from; i < from + count; i++) {
    const k = `k${i}`;
    const row = tx.counters.byK.range({ k }).first();
    if (row) tx.counters.patch(row.id, { v: row.v + 1 });
    else tx.counters.insert({ k, v: 1 });
  }
});

/** Reads a counter. `n` only defeats the query cache. */
export const get = query(
  { args: { k: t.text(40), n: t.int().optional() } },
  (db, { k }) => db.counters.byK.range({ k }).first()?.v ?? null,
);
