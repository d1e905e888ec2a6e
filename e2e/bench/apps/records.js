// Rows of about 850 bytes, for the volume benchmark. An argument `n` only defeats the query cache.
import { mutation, query, t, table } from "@flower/sdk";

table(
  "records",
  { key: t.int(), owner: t.int(), balance: t.int(), filler: t.text(900) },
  { indexes: { byKey: { on: ["key"], unique: true }, byOwner: ["owner"] } },
);
table("ticks", { number: t.int() });

export const add = mutation(
  { args: { from: t.int(), owners: t.int(), fillers: t.list(t.text(900)) } },
  (tx, { from, owners, fillers }) => {
    for (const [offset, filler] of fillers.entries()) {
      const key = from + offset;
      tx.records.insert({ key, owner: key % owners, balance: 0, filler });
    }
  },
);

export const update = mutation({ args: { key: t.int(), n: t.int() } }, (tx, { key, n }) => {
  const row = tx.records.byKey.range({ key }).first();
  if (!row) throw new Error(`there is no row ${key}`);
  tx.records.patch(row.id, { balance: n });
  return row.owner;
});

export const lookup = query(
  { args: { key: t.int(), n: t.int() } },
  (db, { key }) => db.records.byKey.range({ key }).first()?.owner ?? null,
);

/** The sum of the keys of the owner `key`, whose rows are spread over the whole table. */
export const scan = query({ args: { key: t.int(), n: t.int() } }, (db, { key }) =>
  db.records.byOwner.range({ owner: key }).sum("key"),
);

/** Stores a rising number, which shows how far a follower has come. */
export const tick = mutation({ args: { number: t.int() } }, (tx, { number }) => {
  const row = tx.ticks.range().first();
  if (row) tx.ticks.patch(row.id, { number });
  else tx.ticks.insert({ number });
});

export const lastTick = query({ args: { n: t.int() } }, (db) => db.ticks.range().first()?.number ?? 0);
