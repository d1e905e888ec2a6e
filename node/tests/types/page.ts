// A page that calls the functions of `app.ts`, and one that knows no application.
import { connect } from "@flower/client";
import type * as app from "./app.js";

const db = connect<typeof app>("http://127.0.0.1:7700");
const customer = "0000000000000001";

const order: string = await db.mutate("placeOrder", { customer, note: "soon" }, { key: "k" });
const found = await db.query("ordersOf", { customer });
const cents: number = found[0].total;
const stop = db.watch("ordersOf", { customer }, (orders) => orders.map((one) => one.placedAt + 1));
stop();
// @ts-expect-error: no such query
db.query("ordersOff", { customer });
// @ts-expect-error: a mutation
db.query("placeOrder", { customer });
// @ts-expect-error: an argument is missing
db.query("ordersOf");
// @ts-expect-error: of another type
db.query("ordersOf", { customer: 5 });

const untyped = connect("http://127.0.0.1:7700");
const any: { n: number } = await untyped.query<{ n: number }>("whatever", { n: 1 });
console.log(order, cents, any, untyped.revision, db.revision);
