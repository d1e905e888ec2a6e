// A pizza chain: a timer bakes each order, a queue hands it to a courier, and a derived value ranks
// the shops. Each chain is a tenant with its own partition. See pizza.md.
import { derived, fault, mutation, query, queue, t, table, timer } from "@flower/sdk";

const PIZZA_CENTS = 1_200;

const shops = table("shops", {
  name: t.text(80),
  bakeMs: t.int(0),
  tips: t.int(0),
  baked: t.int(0),
  delivered: t.int(0),
});

const orders = table(
  "orders",
  {
    shop: t.id(shops),
    pizzas: t.int(1, 20),
    placedAt: t.time(),
    bakedAt: t.time().optional(),
    deliveredAt: t.time().optional(),
  },
  { indexes: { byShop: ["shop"] } },
);

// Separate from `revenue`, so that a tip does not reread the shop's orders.
const sales = derived("sales", { shop: t.id(shops) }, t.int(0), (db, key) => {
  let pizzas = 0;
  for (const order of db.orders.byShop.range(key)) if (order.deliveredAt) pizzas += order.pizzas;
  return pizzas * PIZZA_CENTS;
});

const revenue = derived(
  "revenue",
  { shop: t.id(shops) },
  t.int(0),
  (db, key, get) => get(sales, key) + db.shops.get(key.shop).tips,
  { materialize: { each: shops }, index: "byValue" },
);

export const deliveries = queue("deliveries", { body: { order: t.id(orders) }, leaseMs: 2_000, attempts: 100 });

const bake = timer("bake", { args: { order: t.id(orders) } }, (tx, { order }) => {
  const { shop, pizzas } = tx.orders.get(order);
  tx.orders.patch(order, { bakedAt: tx.now });
  tx.shops.patch(shop, { baked: tx.shops.get(shop).baked + pizzas });
  deliveries.send(tx, { order });
});

export const openShop = mutation({ args: { name: t.text(80), bakeMs: t.int(0) } }, (tx, shop) =>
  tx.shops.insert({ ...shop, tips: 0, baked: 0, delivered: 0 }),
);

export const placeOrder = mutation(
  { args: { shop: t.id(shops), pizzas: t.int(1, 20) }, errors: { "no-shop": 404 } },
  (tx, { shop, pizzas }) => {
    const { bakeMs } = tx.shops.get(shop) ?? fault.throw("no-shop");
    const order = tx.orders.insert({ shop, pizzas, placedAt: tx.now });
    bake.set(tx, { order }, { at: tx.now + bakeMs });
    return order;
  },
);

// Returns the shop's total tips in cents.
export const tip = mutation(
  { args: { shop: t.id(shops), cents: t.int(1, 10_000) }, errors: { "no-shop": 404 } },
  (tx, { shop, cents }) => {
    const tips = (tx.shops.get(shop) ?? fault.throw("no-shop")).tips + cents;
    tx.shops.patch(shop, { tips });
    return tips;
  },
);

// Fails with `stale-lease`, and writes nothing, if the courier's lease has expired.
export const deliver = mutation({ args: { lease: t.lease() } }, (tx, { lease }) => {
  const { order } = deliveries.ack(tx, lease);
  const { shop, pizzas } = tx.orders.get(order);
  tx.orders.patch(order, { deliveredAt: tx.now });
  tx.shops.patch(shop, { delivered: tx.shops.get(shop).delivered + pizzas });
});

export const shop = query({ args: { shop: t.id(shops) } }, (db, key) => {
  const row = db.shops.get(key.shop);
  return row && { ...row, revenue: db.get(revenue, key) };
});

// The 100 shops with the highest revenue, as `{ shop, value }`.
export const ranking = query({ args: {} }, (db) => db.revenue.byValue.range().desc().take(100).all());

// The first 1,000 shops.
export const listShops = query({ args: {} }, (db) => db.shops.range().take(1000).all());

export const listOrders = query({ args: { cursor: t.text().optional() } }, (db, { cursor }) =>
  db.orders.range().page({ cursor, size: 100 }),
);
