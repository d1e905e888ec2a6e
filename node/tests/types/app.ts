// An application whose tables and derived values `db` and `tx` know.
import { derived, fault, mutation, query, t, table } from "@flower/sdk";

const customers = table("customers", { name: t.text(80), since: t.time() });
const orders = table(
  "orders",
  { customer: t.id(customers), placedAt: t.time(), note: t.text(200).optional() },
  { indexes: { byCustomer: ["customer", "placedAt"], byTime: { on: ["placedAt"] } } },
);
const lines = table(
  "lines",
  { order: t.id(orders), sku: t.text(64), qty: t.int(1, 999), cents: t.int(0) },
  { indexes: { byOrder: ["order"] } },
);

const subtotal = derived("subtotal", { order: t.id(orders) }, t.int(0), (db, { order }) =>
  db.lines.byOrder.range({ order }).sum((line) => line.qty * line.cents),
);
const total = derived(
  "total",
  { order: t.id(orders) },
  t.int(0),
  (db, key, get) => get(subtotal, key) + 490,
  { materialize: { each: orders }, index: "byValue" },
);

// Reads itself.
const nested = derived("nested", { order: t.id(orders) }, t.int(0), (db, { order }, get): number =>
  db.lines.byOrder.range({ order }).sum((line) => get(nested, { order: line.sku })),
);

declare module "@flower/sdk" {
  interface Schema {
    tables: [typeof customers, typeof orders, typeof lines];
    derived: [typeof subtotal, typeof total, typeof nested];
  }
}

export const placeOrder = mutation(
  { args: { customer: t.id(customers), note: t.text(200).optional() }, returns: t.id(orders) },
  (tx, { customer, note }) => {
    const found = tx.customers.get(customer) ?? fault.throw("no-customer");
    const name: string = found.name;
    // @ts-expect-error: a field that there is not
    found.nmae;
    // @ts-expect-error: no such table
    tx.ordres;
    // @ts-expect-error: a wrong type
    tx.orders.insert({ customer, placedAt: "now" });
    // @ts-expect-error: a field is missing
    tx.orders.insert({ customer });
    const order = tx.orders.insert({ customer, placedAt: tx.now, note: note ?? name });
    tx.orders.patch(order, { note: null });
    // @ts-expect-error: no such field
    tx.orders.patch(order, { notes: "x" });
    tx.lines.insert({ order, sku: "tea", qty: 1, cents: 100 });
    return order;
  },
);

export const ordersOf = query({ args: { customer: t.id(customers) } }, (db, { customer }) => {
  const some = db.orders.byCustomer.range({ customer, placedAt: { gte: 0 } }).desc().take(3);
  // @ts-expect-error: no field of this index
  db.orders.byTime.range({ customer });
  // @ts-expect-error: a query cannot write
  db.orders.insert({ customer, placedAt: 1 });
  const cents: number = db.total.byValue.range({ value: { gt: 0 } }).first()?.value ?? 0;
  db.orders.byTime.range({ placedAt: 5, id: { gt: "0" } });
  db.total.byValue.range({ value: 5, order: { gt: "0" } });
  // @ts-expect-error: no such index
  db.total.byAge;
  return some.all().map((order) => ({ ...order, cents, total: db.get(total, { order: order.id }) }));
});
