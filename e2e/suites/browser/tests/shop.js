// The application of the console tests: something for each view.
import { action, cron, derived, fault, mutation, query, queue, t, table, timer } from "@flower/sdk";

const customers = table("customers", {
  name: t.text(80),
  plan: t.oneOf("free", "pro"),
  credit: t.int(0),
  since: t.time(),
  note: t.text().optional(),
  tags: t.list(t.text()).optional(),
});

const orders = table("orders", { customer: t.id(customers), cents: t.int(1) }, { indexes: { byCustomer: ["customer"] } });

const spent = derived("spent", { customer: t.id(customers) }, t.int(), (db, key) =>
  db.orders.byCustomer.range(key).sum((order) => order.cents),
);

derived("balance", { customer: t.id(customers) }, t.int(), (db, key, get) => db.customers.get(key.customer).credit - get(spent, key), {
  materialize: { each: customers },
  index: "byValue",
});

const receipts = queue("receipts", { body: { order: t.id(orders) } });

// It fails until the customer has credit.
const welcome = timer("welcome", { args: { customer: t.id(customers) }, attempts: 1 }, (tx, { customer }) => {
  const { name, credit } = tx.customers.get(customer);
  if (credit === 0) throw new Error(`${name} has no credit`);
  tx.customers.patch(customer, { note: "welcomed" });
});

cron("newYear", { schedule: "0 0 1 1 *" }, (tx) => {
  tx.customers.insert({ name: "New Year", plan: "free", credit: 0, since: tx.now });
});

export const addCustomer = mutation({ args: { name: t.text(80), credit: t.int(0).optional() }, returns: t.id(customers) }, (tx, { name, credit }) =>
  tx.customers.insert({ name, plan: "free", credit: credit ?? 0, since: tx.now }),
);

export const announce = mutation({ args: { text: t.text() } }, (_tx, { text }) => {
  console.warn(text);
});

export const whoami = query({ args: {}, allow: "users" }, (db) => [db.caller.kind, db.caller.id, db.caller.claims.role ?? null]);

export const approve = mutation({ args: {}, allow: (caller) => caller.claims.role === "manager" }, (tx) => `approved by ${tx.caller.id}`);

export const enrol = action({ args: { credit: t.int(0) }, allow: "users" }, async (ctx, { credit }) =>
  ctx.mutation(addCustomer, { name: ctx.caller.id ?? "nobody", credit }, ctx.asService),
);

export const setCredit = mutation({ args: { customer: t.id(customers), credit: t.int(0) } }, (tx, { customer, credit }) => {
  tx.customers.patch(customer, { credit });
});

export const greet = mutation({ args: { customer: t.id(customers) } }, (tx, args) => welcome.set(tx, args));

export const placeOrder = mutation({ args: { customer: t.id(customers), cents: t.int(1) }, errors: { "no-credit": 409 } }, (tx, args) => {
  const { name, credit } = tx.customers.get(args.customer);
  if (credit === 0) throw fault("no-credit", `${name} has no credit`);
  const order = tx.orders.insert(args);
  receipts.send(tx, { order });
  return order;
});

export const customer = query({ args: { id: t.id(customers) } }, (db, { id }) => db.customers.get(id));

export const broken = query({ args: {} }, () => {
  throw new Error("out of petals");
});

export const richest = query({ args: { n: t.int(1, 100).optional() } }, (db, { n }) =>
  db.balance.byValue
    .range()
    .desc()
    .take(n ?? 3)
    .all()
    .map(({ customer, value }) => ({ name: db.customers.get(customer).name, balance: value })),
);
