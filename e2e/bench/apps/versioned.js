// A versioned value for each row, and a mutation that leaves only its receipt.
import { derived, mutation, query, t, table } from "@flower/sdk";

const items = table("items", { cents: t.int() });

const gross = derived(
  "gross",
  { item: t.id(items) },
  t.int(),
  (db, { item }) => (db.items.get(item)?.cents ?? 0) + 20,
  { materialize: { each: items }, version: 1 },
);

export const fill = mutation({ args: { count: t.int() } }, (tx, { count }) => {
  for (let cents = 0; cents < count; cents++) tx.items.insert({ cents });
});

export const last = query({ args: {} }, (db) => {
  const item = db.items.range().desc().first();
  return item && db.get(gross, { item: item.id });
});

// The arguments are those of the key-value workload.
export const put = mutation({ args: { k: t.text(40), v: t.text(80) } }, () => {});
