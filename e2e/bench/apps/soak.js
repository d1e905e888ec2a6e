// The notes application, with jobs and uploads.
import { action, files, mutation, query, t, table } from "@flower/sdk";

export * from "./notes.js";

table("totals", { sent: t.int() });

files("attachments", {
  maxBytes: 1_000_000,
  fields: { expiresAt: t.time() },
  expires: "expiresAt",
  upload: "users",
  read: "users",
});

export const markSent = mutation({ internal: true }, (tx) => {
  const [total] = tx.totals.all();
  if (total) tx.totals.patch(total.id, { sent: total.sent + 1 });
  else tx.totals.insert({ sent: 1 });
});

export const send = action({ internal: true }, async (ctx) => {
  await ctx.step("draft", () => crypto.randomUUID());
  await ctx.mutation(markSent, {});
});

export const remind = mutation({ allow: "users" }, (tx) => {
  send.schedule(tx, {});
});

export const sent = query((db) => db.totals.all()[0]?.sent ?? 0);
