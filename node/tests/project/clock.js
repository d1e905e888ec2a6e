import { cron, mutation, query, t, table, timer } from "@flower/sdk";

table("runs", { name: t.text(), at: t.time() });

const ring = timer("ring", { args: { left: t.int() } }, (tx, { left }) => {
  tx.runs.insert({ name: "ring", at: tx.now });
  if (left > 1) ring.set(tx, { left: left - 1 }, { afterMs: 3_600_000 });
});
const broken = timer("broken", { args: {}, attempts: 3 }, () => {
  throw new Error(crypto.randomUUID());
});
cron("daily", { schedule: "@daily" }, (tx) => {
  tx.runs.insert({ name: "daily", at: tx.now });
});

export const arm = mutation({}, (tx) => ring.set(tx, { left: 3 }, { afterMs: 3_600_000 }));
export const fail = mutation({}, (tx) => broken.set(tx, {}, { key: "k" }));
export const failure = query({}, (db) => broken.get(db, "k"));
export const runs = query({}, (db, { name }) => db.runs.all().filter((run) => run.name === name).map(({ at }) => at));
export const now = query({}, (db) => db.now);
export const me = query({ allow: "users" }, ({ caller }) => [caller.id, caller.claims.role]);
export const secret = mutation({}, () => crypto.randomUUID());
// The unfinished promise makes the worker replace its isolate.
export const recycle = mutation({}, () => void Promise.resolve().then(() => {}));
