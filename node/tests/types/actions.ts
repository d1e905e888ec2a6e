// Actions, endpoints, secrets and variables, and their calls from clients and workers.
import { connect } from "@flower/client";
import { action, endpoint, mutation, query, queue, secret, t, variable } from "@flower/sdk";

const key = secret("KEY");
const spare = secret("SPARE", { optional: true });
const base = variable("BASE", { default: "https://example.com" });
const region = variable("REGION", { optional: true });
// @ts-expect-error: a secret has no default.
secret("KEY", { default: "x" });

const total = query({ args: { of: t.text() } }, (_, { of }) => of.length);
const record = mutation({ args: { n: t.int() }, internal: true }, (_, { n }) => `${n}`);

const charge = action(
  { args: { cents: t.int(), note: t.text().default("") }, allow: (caller, { cents }) => caller.id.length > cents, timeoutMs: 1, attempts: 2 },
  async (ctx, { cents, note }) => {
    const response = await fetch(base.get(ctx).concat(note), { headers: { key: key.get(ctx) } });
    // @ts-expect-error: an optional secret may be absent.
    spare.get(ctx).length;
    // @ts-expect-error: so may an optional variable.
    region.get(ctx).length;
    const n: number = await ctx.query(total, { of: ctx.partition });
    const text: string = await ctx.mutation(record, { n: n + cents }, { key: `${ctx.job?.id}` });
    // @ts-expect-error: n is a number.
    await ctx.mutation(record, { n: text });
    // @ts-expect-error: the arguments are required.
    await ctx.mutation(record);
    // @ts-expect-error: record is not a query.
    await ctx.query(record, { n });
    // @ts-expect-error: an action has no tables.
    ctx.payments;
    return { ok: response.ok, isNew: await ctx.createPartition(text, { quota: { watches: 1 } }) };
  },
);
const ping = action(async () => {});
action({}, async (ctx) => {
  const paid = await ctx.step("pay", async () => ({ key: ctx.job?.idempotencyKey, at: new Date(), cents: [1] }));
  const stored: { key?: string; at: string; cents: number[] } = paid;
  // @ts-expect-error: a stored date is a string.
  paid.at.getTime();
  // @ts-expect-error: a step takes a function.
  await ctx.step("pay", Promise.resolve(stored));
});
// @ts-expect-error: an action's rule cannot read the database.
action({ allow: (_caller, _args, db) => db }, () => {});

const pay = mutation((tx) => {
  const id: string = charge.schedule(tx, { cents: 1 }, { afterMs: 1, key: "k", replace: true });
  ping.schedule(tx);
  // @ts-expect-error: cents is a number.
  charge.schedule(tx, { cents: "1" });
  // @ts-expect-error: the arguments are required.
  charge.schedule(tx);
  // @ts-expect-error: a mutation cannot read a secret.
  key.get(tx);
  return charge.get(tx, id)?.attempts ?? charge.cancel(tx, id);
});
// @ts-expect-error: a query cannot schedule.
query((db) => ping.schedule(db));

const hook = endpoint({ managesPartitions: true }, async (ctx, request) => {
  const user = await ctx.authenticate(request, { anyPartition: true });
  return Response.json({ id: user?.id.length, body: await request.text() });
});
// @ts-expect-error: an endpoint returns a Response.
endpoint(() => "ok");
// @ts-expect-error: an endpoint checks its callers itself.
endpoint({ allow: "users" }, () => new Response());

const mail = queue("mail", { body: { to: t.text() } });
const app = { charge, ping, pay, total, hook, mail };
const db = connect<typeof app>("http://node");

export const isOk: boolean = (await db.action("charge", { cents: 1 }, { timeoutMs: 1 })).ok;
export const nothing: null = await db.partition("acme").action("ping");
// @ts-expect-error: cents is required.
db.action("charge");
// @ts-expect-error: an action has no idempotency key.
db.action("ping", {}, { key: "k" });
// @ts-expect-error: pay is not an action.
db.action("pay");
// @ts-expect-error: nor is an endpoint.
db.action("hook");
// @ts-expect-error: charge is not a mutation.
db.mutate("charge", { cents: 1 });
db.work("mail", ({ partition, body }) => partition.concat(body.to), { allPartitions: true });

export const mounted = endpoint({ path: "/teams/{partition}/api", maxBodyBytes: 1_000 }, async (ctx, request) => {
  const where: [string | null, string, string | null] = [ctx.clientAddress, ctx.baseUrl, ctx.publicUrl];
  const read = query(() => 1);
  ctx.waitUntil(ctx.query(read, {}, { as: await ctx.authenticate(request) }));
  await ctx.query(read, {}, { as: { id: "key", claims: { role: "reader" } } });
  // @ts-expect-error: a user has an id
  await ctx.query(read, {}, { as: "ann" });
  return Response.json(where);
});
