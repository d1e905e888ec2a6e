// Each number passes through a timer and then a queue, and every step leaves a row.
import { mutation, query, queue, t, table, timer } from "@flower/sdk";

table("events", { kind: t.text(), n: t.int(), token: t.int().optional() }, { indexes: { byKind: ["kind", "n"] } });

export const mail = queue("mail", { body: { n: t.int() }, attempts: 100, backoffMs: 1 });

const ring = timer("ring", { args: { n: t.int() }, attempts: 2, backoffMs: 1 }, (tx, { n }) => {
  tx.events.insert({ kind: "fired", n });
  if (n === -1) throw new Error("out of order");
  while (n === -2);
  mail.send(tx, { n });
});

export const start = mutation((tx, { from, to, afterMs }) => {
  for (let n = from; n < to; n++) ring.set(tx, { n }, { key: `k${n}`, afterMs });
});

export const cancel = mutation((tx, { n }) => {
  if (ring.cancel(tx, `k${n}`)) tx.events.insert({ kind: "cancelled", n });
});

export const claim = mutation((tx, options) => {
  const messages = mail.claim(tx, options);
  for (const { body, lease } of messages) tx.events.insert({ kind: "claimed", n: body.n, token: lease.token });
  return messages;
});

export const finish = mutation({ args: { lease: t.lease() } }, (tx, { lease }) => {
  tx.events.insert({ kind: "finished", n: mail.ack(tx, lease).n, token: lease.token });
});

export const numbers = query((db, { kind }) => Array.from(db.events.byKind.range({ kind }), ({ n }) => n));
export const events = query((db) => db.events.all());
