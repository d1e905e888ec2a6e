// Defaults, unions, dates, list indexes and filters.
import { mutation, type Type, t, table } from "@flower/sdk";

const card = t.record({ kind: t.oneOf("card"), digits: t.text(4) });
const cash = t.record({ kind: t.oneOf("cash"), paidAt: t.time() });
const sales = table(
  "sales",
  { at: t.time(), tags: t.list(t.text()).default([]), payment: t.union(card, cash), until: t.time().optional() },
  { indexes: { byTag: { on: ["tags", "at"], count: true }, byTime: { on: ["at"], unique: true, sum: ["at"] } } },
);

declare module "@flower/sdk" {
  interface Schema {
    tables: [typeof sales];
  }
}

export const plain: Type<number> = t.time();

export const sell = mutation({ args: { count: t.int().default(1), at: t.time() } }, (tx, { count, at }) => {
  const id = tx.sales.insert({ at: new Date(at + count), payment: { kind: "cash", paidAt: new Date() } });
  tx.sales.patch(id, { until: new Date() });
  // @ts-expect-error: a member of the union is incomplete
  tx.sales.patch(id, { payment: { kind: "card" } });
  // @ts-expect-error: a list is searched by one item
  tx.sales.byTag.range({ tags: ["a"] });
  // @ts-expect-error: the default has the wrong type
  t.int().default("1");
  const range = tx.sales.byTag.range({ tags: "a", at: { gte: new Date() } }).filter((sale) => sale.tags.length > 1);
  return range.page({ endCursor: null }).rows.map(({ at, payment }) => at + (payment.kind === "cash" ? payment.paidAt : 0));
});
