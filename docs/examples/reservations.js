// Seat reservations: a timer releases unpaid seats, a queue sends confirmations through an
// outside service, and a cron schedule records the daily total.
import { cron, fault, mutation, query, queue, t, table, timer } from "@flower/sdk";

const seats = table(
  "seats",
  { seat: t.text(8), email: t.text(200), state: t.oneOf("held", "paid", "confirmed") },
  { indexes: { bySeat: ["seat"], byState: ["state"] } },
);
table("totals", { at: t.time(), confirmed: t.int() });

const expire = timer("expire", { args: { id: t.id(seats) } }, (tx, { id }) => {
  tx.seats.delete(id);
});

export const emails = queue("emails", { body: { id: t.id(seats), to: t.text(200) } });

cron("dailyTotal", { schedule: "0 3 * * *", timeZone: "Europe/Paris" }, (tx, { scheduledAt }) => {
  tx.totals.insert({ at: scheduledAt, confirmed: tx.seats.byState.range({ state: "confirmed" }).count() });
});

export const hold = mutation(
  { args: { seat: t.text(8), email: t.text(200) }, errors: { taken: 409 } },
  (tx, { seat, email }) => {
    if (tx.seats.bySeat.range({ seat }).first()) throw fault("taken");
    const id = tx.seats.insert({ seat, email, state: "held" });
    expire.set(tx, { id }, { key: id, afterMs: 10 * 60_000 });
    return id;
  },
);

export const pay = mutation({ args: { id: t.id(seats) }, errors: { "not-held": 409 } }, (tx, { id }) => {
  if (!expire.cancel(tx, id)) throw fault("not-held");
  tx.seats.patch(id, { state: "paid" });
  emails.send(tx, { id, to: tx.seats.get(id).email });
});

export const emailSent = mutation({ args: { lease: t.lease() } }, (tx, { lease }) => {
  const { id } = emails.ack(tx, lease);
  tx.seats.patch(id, { state: "confirmed" });
});

export const status = query(
  { args: { seat: t.text(8) } },
  (db, { seat }) => db.seats.bySeat.range({ seat }).first()?.state ?? "free",
);
