// Uses every kind of state that a partition holds.
import { derived, mutation, query, queue, t, table, timer } from "@flower/sdk";

table("items", { list: t.text(), n: t.int() }, { indexes: { byList: ["list"] } });

const sum = derived("sum", { list: t.text() }, t.int(), (db, key) => db.items.byList.range(key).sum(({ n }) => n), {
  materialize: "always",
});

export const mail = queue("mail", { body: { n: t.int() }, leaseMs: 3_600_000 });

const later = timer("later", { args: { n: t.int() } }, (tx, { n }) => {
  tx.items.insert({ list: "timed", n });
  mail.send(tx, { n });
});

export const add = mutation((tx, { list = "main", n, times = 1 }) => {
  for (let i = 0; i < times; i++) tx.items.insert({ list, n });
  return tx.get(sum, { list });
});

export const clear = mutation((tx) => {
  for (const { id } of tx.items.all()) tx.items.delete(id);
});

export const schedule = mutation((tx, { n, afterMs }) => {
  later.set(tx, { n }, { key: "same", afterMs });
});

export const claim = mutation((tx) => mail.claim(tx)[0]);

export const finish = mutation({ args: { lease: t.lease() } }, (tx, { lease }) => mail.ack(tx, lease).n);

export const total = query((db, { list = "main" }) => db.get(sum, { list }));

export const count = query((db) => db.items.count());
