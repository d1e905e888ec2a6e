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
