// The application with which testing.mjs tests the fetch mock, variables and endpoints.
import { action, endpoint, mutation, query, secret, t, table } from "@flower/sdk";

const key = secret("MAIL_KEY");
const args = { to: t.text() };
table("mails", args);

export const send = action({ args }, async (ctx, { to }) => {
  const response = await fetch(`https://mail.invalid/send?to=${to}`, { method: "POST", headers: { "x-to": to }, body: key.get(ctx) });
  if (!response.ok) throw new Error(`status ${response.status}`);
  await ctx.mutation(record, { to });
  return response.json();
});

export const invite = mutation({ args }, (tx, { to }) => send.schedule(tx, { to }));
export const record = mutation({ args, internal: true }, (tx, row) => tx.mails.insert(row));
export const sent = query((db) => db.mails.all().map(({ to }) => to));

export const whoami = endpoint(async (ctx, request) =>
  Response.json([ctx.partition, (await ctx.authenticate(request))?.id ?? null, request.url, await request.text()]),
);
