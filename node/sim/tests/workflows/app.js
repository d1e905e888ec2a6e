// The application of the workflow scenarios. They deploy it with VERSION from 0 to 3.
import { action, migration, mutation, query, secret, t, table, timer } from "@flower/sdk";

const VERSION = 0;
const apiKey = secret(`KEY_${VERSION}`);

// `form` is the last migration that a row did not need, and `trail` lists those that have visited it.
const row = { serial: t.int(), form: t.int(), trail: t.text(), code: t.int(), at: t.int() };
const orders = table("orders", row);
const lines = table("lines", row);
const event = { serial: t.int(), kind: t.text(), value: t.text() };
table("events", { ...event, code: t.int(), at: t.int() });
// A row here makes its tenant reject every later version.
table("blockers", { version: t.int(VERSION) });

const stamp = (tx) => ({ code: VERSION, at: tx.now });
const newRow = (tx, serial, form) => ({ serial, form, trail: "", ...stamp(tx) });

/** Fails on some rows for one second in three, so that migrations are often half done. */
function visit(number, { serial, trail }, tx) {
  if (serial % 4 === 3 && tx.now % 3_000 < 1_000) throw new Error("not now");
  return { trail: `${trail}${number}` };
}

if (VERSION >= 1) {
  migration("first", orders, (order, tx) => {
    tx.lines.insert(newRow(tx, order.serial, 1));
    return visit(1, order, tx);
  });
}
if (VERSION >= 2) migration("second", lines, (line, tx) => visit(2, line, tx));
if (VERSION >= 3) migration("third", orders, (order, tx) => visit(3, order, tx));

const args = { serial: t.int() };
const remind = timer("remind", { args }, (tx, { serial }) => {
  tx.events.insert({ serial, kind: "reminded", value: "", ...stamp(tx) });
});

export const place = mutation({ args }, (tx, { serial }) => {
  tx.orders.insert(newRow(tx, serial, VERSION));
  if (VERSION >= 1) tx.lines.insert(newRow(tx, serial, VERSION));
  charge.schedule(tx, { serial }, { key: `${serial}` });
  remind.set(tx, { serial }, { key: `${serial}`, afterMs: (serial % 4) * 500 });
});

export const record = mutation({ args: event, internal: true }, (tx, fields) => {
  tx.events.insert({ ...fields, ...stamp(tx) });
});

export const charge = action({ args, internal: true, attempts: 100, backoffMs: 20 }, async (ctx, { serial }) => {
  const note = (kind, value) => ctx.mutation(record, { serial, kind, value }, { key: kind });
  const post = async (service) => {
    const headers = { authorization: apiKey.get(ctx), "idempotency-key": ctx.job.idempotencyKey };
    const response = await fetch(`https://${service}.test/`, { method: "POST", headers, body: `${serial}` });
    if (!response.ok) throw new Error(`${service} responded with ${response.status}`);
    return response.text();
  };
  await note("started", "");
  const confirmation = await ctx.step("charge", () => post("payments"));
  await note("charged", confirmation);
  await post("mail");
  await note("mailed", confirmation);
});

export const block = mutation((tx) => {
  tx.blockers.insert({ version: VERSION });
});
export const unblock = mutation((tx) => {
  for (const { id } of tx.blockers.all()) tx.blockers.delete(id);
});

export const state = query((db) => {
  const all = db.orders.all();
  const jobs = all.flatMap(({ serial }) => [charge.get(db, `${serial}`), remind.get(db, `${serial}`)]);
  return { orders: all, lines: db.lines.all(), events: db.events.all(), jobs: jobs.filter(Boolean) };
});
