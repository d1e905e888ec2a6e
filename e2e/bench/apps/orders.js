// The footprint benchmark appends these functions to node/bench/src/workload.js, which declares the tables.
import * as sdk from "@flower/sdk";

export const latest = sdk.query({ args: { count: sdk.t.int(1) } }, (db, { count }) =>
  Array.from(db.orders.range().desc().take(count), (order) => order.id),
);

/**
 * Returns the total that the order's materialized value must have afterwards.
 * @param {sdk.Tx} tx
 * @param {string} order
 */
function addItemTo(tx, order) {
  const items = tx.lines.byOrder.range({ order }).all();
  tx.lines.patch(items[0].id, { qty: items[0].qty + 1 });
  let cents = items[0].cents + (tx.orders.get(order).express ? 990 : 490);
  for (const item of items) cents += item.qty * item.cents;
  return cents;
}

export const addItem = sdk.mutation({ args: { order: sdk.t.text() } }, (tx, { order }) => addItemTo(tx, order));

export const addItems = sdk.mutation({ args: { orders: sdk.t.list(sdk.t.text()) } }, (tx, { orders }) =>
  orders.map((order) => addItemTo(tx, order)),
);
