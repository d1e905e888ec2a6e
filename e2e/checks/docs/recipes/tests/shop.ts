// An application that reaches a service in every possible way. The service's URL stands for a key that is stored in a row.
import { flowerAuth } from "@flower/auth";
import { action, type Context, cron, endpoint, files, mutation, query, queue, secret, t, table } from "@flower/sdk";

const mailKey = secret("MAIL_KEY");
table("services", { url: t.text() });
files("invoices", { maxBytes: 1000 });

export const serviceUrl = query({ internal: true }, (db) => db.services.range().first()?.url);

async function send(ctx: Context, path: string): Promise<void> {
  const response = await fetch(`${await ctx.query(serviceUrl, {})}/${path}`, { headers: { "x-key": mailKey.get(ctx) } });
  if (!response.ok) throw new Error(`the service responded with ${response.status}`);
}

export const { auth, authRead, authWrite, authMail } = flowerAuth({
  emailAndPassword: { enabled: true, requireEmailVerification: false },
  sendMail: (ctx) => send(ctx, "mail"),
});

export const me = query({ allow: "users" }, (db) => db.caller.id);
export const charge = action((ctx) => send(ctx, "charge"));
export const remind = action((ctx) => send(ctx, "remind"));
export const renew = action({ attempts: 100 }, (ctx) => send(ctx, "renew"));
export const parcels = queue("parcels", { body: {} });

export const hook = endpoint(async (ctx) => {
  await send(ctx, "hook");
  return new Response("sent");
});

cron("reminders", { schedule: "*/2 * * * * *" }, (tx) => remind.schedule(tx, {}, { key: "reminder", replace: true }));

export const setUp = mutation({ args: { url: t.text() } }, (tx, service) => {
  tx.services.insert(service);
  renew.schedule(tx, {});
  parcels.send(tx, {});
});
