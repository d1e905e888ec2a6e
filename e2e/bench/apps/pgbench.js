// The tables and transactions of pgbench.
import { mutation, query, t, table } from "@flower/sdk";

table(
  "accounts",
  { aid: t.int(), bid: t.int(), abalance: t.int(), filler: t.text(84) },
  { indexes: { byAid: { on: ["aid"], unique: true } } },
);
table(
  "tellers",
  { tid: t.int(), tbalance: t.int() },
  { indexes: { byTid: { on: ["tid"], unique: true } } },
);
table(
  "branches",
  { bid: t.int(), bbalance: t.int() },
  { indexes: { byBid: { on: ["bid"], unique: true } } },
);
table("history", { tid: t.int(), bid: t.int(), aid: t.int(), delta: t.int(), mtime: t.time() });

export const open = mutation({ args: { scale: t.int() } }, (tx, { scale }) => {
  for (let bid = 0; bid < scale; bid++) tx.branches.insert({ bid, bbalance: 0 });
  for (let tid = 0; tid < 10 * scale; tid++) tx.tellers.insert({ tid, tbalance: 0 });
});

export const transfer = mutation(
  { args: { aid: t.int(), tid: t.int(), bid: t.int(), delta: t.int() } },
  (tx, { aid, tid, bid, delta }) => {
    const account = tx.accounts.byAid.range({ aid }).first();
    const teller = tx.tellers.byTid.range({ tid }).first();
    const branch = tx.branches.byBid.range({ bid }).first();
    if (!account || !teller || !branch) throw new Error("a row is missing");
    const abalance = account.abalance + delta;
    tx.accounts.patch(account.id, { abalance });
    tx.tellers.patch(teller.id, { tbalance: teller.tbalance + delta });
    tx.branches.patch(branch.id, { bbalance: branch.bbalance + delta });
    tx.history.insert({ tid, bid, aid, delta, mtime: tx.now });
    return abalance;
  },
);

// `n` only defeats the query cache.
export const balance = query(
  { args: { aid: t.int(), n: t.int() } },
  (db, { aid }) => db.accounts.byAid.range({ aid }).first()?.abalance ?? null,
);

export const totals = query({ args: {} }, (db) => [
  db.tellers.range().sum((/** @type {{ tbalance: number }} */ teller) => teller.tbalance),
  db.branches.range().sum((/** @type {{ bbalance: number }} */ branch) => branch.bbalance),
]);
