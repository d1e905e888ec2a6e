// The application of the tests of steps and retries.
import { action, endpoint, fault, mutation, query, t, table } from "@flower/sdk";

table("notes", { value: t.json() });
export const note = mutation((tx, value) => tx.notes.insert({ value }));
export const notes = query((db) => db.notes.all().map(({ value }) => value));
export const refuse = mutation({ errors: { refused: 409 } }, () => {
  throw fault("refused");
});

const PAY = "https://pay.example.com/";
const retries = { attempts: 3, backoffMs: 1_000 };
const failFirst = (ctx) => {
  if (ctx.job.attempt === 1) throw new Error("first attempt");
};

export const charge = action(retries, async (ctx) => {
  const payment = await ctx.step("charge", async () => {
    const response = await fetch(PAY, { headers: { "idempotency-key": ctx.job.idempotencyKey } });
    if (!response.ok) throw new Error("declined");
    return { ...(await response.json()), at: new Date(0) };
  });
  const others = await Promise.all([undefined, null, ""].map((value, n) => ctx.step(`value ${n}`, () => value)));
  await ctx.mutation(note, { payment, at: typeof payment.at, others: others.map(String), random: await ctx.step("__proto__", Math.random) });
  if (ctx.job.attempt < 3) throw new Error("after the charge");
});

async function drift(ctx) {
  const first = ctx.job.attempt === 1;
  await ctx.mutation(note, { order: 7, status: first ? "s3cret-failed" : "s3cret-paid", ...(first && { gone: 1 }) }).catch(() => {});
  failFirst(ctx);
}
export const strict = action(retries, drift);

export const hook = endpoint(async (ctx, request) => Response.json(await ctx.mutation(note, await request.json(), { ...ctx.asService, key: "event" })));

export const unstorable = action(retries, async (ctx, { sizes }) => {
  for (const [n, size] of sizes.entries()) {
    const run = async () => {
      const response = await fetch(PAY);
      return size === null ? response : '"'.repeat(size);
    };
    await ctx.step(`step ${n}`, run).catch(() => {});
  }
});

export const twice = action(async (ctx) => {
  await ctx.step("one", () => Promise.reject(new Error("again"))).catch(() => {});
  const results = [await ctx.step("one", () => new Date(0))];
  for (const args of [["one", () => 2], ["", () => 2], ["two", 2]]) results.push(await ctx.step(...args).catch(({ message }) => message));
  return results;
});

export const transfer = action(retries, async (ctx, { keyed }) => {
  for (const side of ["debit", "credit"]) {
    await ctx.step(side, () => ctx.mutation(note, { amount: 5 }, keyed ? { key: side } : {}));
    failFirst(ctx);
  }
});
export const hasty = action(retries, (ctx) => Promise.race([ctx.step("slow", () => 1), null]));

export const race = action(async (ctx) => {
  const losers = [ctx.mutation(note, { from: "loser" }), ctx.mutation(refuse), ctx.query(notes), fetch(`${PAY}never`)];
  return Promise.race([...losers, Promise.resolve("winner")]);
});
export const caught = action(async (ctx) => {
  const calls = [Promise.reject(new Error("at once")), ctx.query(notes), ctx.mutation(note, { from: "caught" })];
  return Promise.all(calls).catch(() => "handled");
});
export const throws = action((ctx) => Promise.all([Promise.reject(new Error("at once")), ctx.mutation(note, { from: "thrown" })]));

const actions = { charge, strict, unstorable, transfer, hasty };
export const schedule = mutation((tx, { name, args }) => actions[name].schedule(tx, args, { key: "job", replace: true }));
export const job = query((db, { name }) => actions[name].get(db, "job"));
