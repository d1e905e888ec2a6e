// A key-value workload in a bundle of ordinary size. The measured functions use none of its libraries.
import { endpoint, mutation, query, t, table } from "@flower/sdk";
import { addDays, format } from "date-fns";
import Stripe from "stripe";
import { z } from "zod";

table("notes", { k: t.text(40), v: t.text(80), editor: t.text().optional() }, { indexes: { byK: ["k"] } });

export const fill = mutation({ args: { keys: t.list(t.int()) } }, (tx, { keys }) => {
  for (const key of keys) tx.notes.insert({ k: `k${key}`, v: `${key}`.padStart(64, "x") });
});

// `n` only defeats the query cache.
export const get = query({ args: { k: t.text(40), n: t.int() }, allow: "users" }, (db, { k }) => ({
  reader: db.caller.id,
  v: db.notes.byK.range({ k }).first().v,
}));

export const put = mutation({ args: { k: t.text(40), v: t.text(80) }, allow: "users" }, (tx, { k, v }) => {
  tx.notes.patch(tx.notes.byK.range({ k }).first().id, { v, editor: tx.caller.id ?? "service" });
});

export const list = query({ args: { n: t.int() }, allow: "users" }, (db) => ({ reader: db.caller.id, rows: db.notes.byK.range().take(50).all() }));

table("documents", { number: t.int(), lines: t.list(t.json()) }, { indexes: { byNumber: ["number"] } });

export const fillDocuments = mutation({ args: { count: t.int(), lines: t.list(t.json()) } }, (tx, { count, lines }) => {
  for (let number = 0; number < count; number++) tx.documents.insert({ number, lines });
});

export const document = query({ args: { number: t.int(), n: t.int() }, allow: "users" }, (db, { number }) => ({
  reader: db.caller.id,
  rows: db.documents.byNumber.range({ number }).first().lines,
}));

const forms = Array.from({ length: 30 }, (_, i) =>
  z.object({
    [`id${i}`]: z.string().min(1),
    email: z.email(),
    status: z.enum(["open", "paid"]),
    tags: z.array(z.string()),
    address: z.object({ street: z.string(), zip: z.string().regex(/^\d+$/) }),
  }),
);

export const due = query({ args: { form: t.json() }, allow: "users" }, (db, { form }) =>
  forms[0].safeParse(form).success ? format(addDays(db.now, 30), "yyyy-MM-dd") : null,
);

export const webhook = endpoint(async (_ctx, request) => {
  const { webhooks } = new Stripe("unused");
  const event = await webhooks.constructEventAsync(await request.text(), "", "unused").catch(() => null);
  return Response.json({ valid: event !== null });
});
