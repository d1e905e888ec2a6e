// The application of the action tests. SERVICE is the URL of the test's mock.
import { action, endpoint, fault, mutation, query, secret, t, table, variable } from "@flower/sdk";

const service = variable("SERVICE");
const apiKey = secret("API_KEY");
const spare = secret("SPARE", { optional: true });
const region = variable("REGION", { default: "eu" });

const args = { tag: t.text() };
table("marks", { ...args, attempt: t.int().optional() }, { indexes: { byTag: ["tag"] } });

export const mark = mutation((tx, row) => tx.marks.insert(row));
export const markInternally = mutation({ args, internal: true, errors: { refused: 409 } }, (tx, { tag }) => {
  if (tag === "refused") throw fault("refused", { data: { tag } });
  tx.marks.insert({ tag });
  return tx.caller.kind;
});
export const marks = query({ args }, (db, where) => db.marks.byTag.range(where).all().map(({ attempt }) => attempt ?? 0));

// Calls

const whoami = (ctx) => [ctx.caller.kind, ctx.caller.id];
export const forAnyone = action({ allow: "anyone" }, whoami);
export const forUsers = action({ allow: "users" }, whoami);
export const forOwner = action({ args: { owner: t.text() }, allow: (caller, { owner }) => caller.id === owner }, whoami);
export const forBackends = action(whoami);
export const forNobody = action({ internal: true }, whoami);

export const markAndRead = action({ args, allow: "users", errors: { refused: 409 } }, async (ctx, { tag }) => [
  await ctx.mutation(markInternally, { tag }),
  await ctx.query(marks, { tag }, ctx.asService),
]);

export const markIfOpen = mutation({ internal: true, errors: { closed: 409 } }, (tx) => {
  if (!tx.marks.byTag.range({ tag: "open" }).first()) throw fault("closed");
  return tx.marks.insert({ tag: "passed" });
});
export const passGate = action({ errors: { closed: 409 } }, (ctx, args) => ctx.mutation(markIfOpen, args, { key: "gate" }));
export const markWithKeys = action(async (ctx, { keys }) => {
  for (const [attempt, key] of keys.entries()) await ctx.mutation(mark, { tag: "keyed", attempt }, { key });
});
export const outlive = action(async (ctx) => {
  await fetch(`${service.get(ctx)}/outlive`);
  const calls = [ctx.mutation(mark, { tag: "tenant" }), ctx.query(marks, { tag: "tenant" })];
  return Promise.all(calls.map((call) => call.catch(({ code }) => code)));
});

async function request(_, { url, abortMs, size, ...init }) {
  try {
    const [signal, body] = [abortMs && AbortSignal.timeout(abortMs), size ? "x".repeat(size) : init.body];
    const response = await fetch(url, { ...init, body, signal });
    return { status: response.status, url: response.url, text: await response.text() };
  } catch (error) {
    return { error: `${error.name}: ${error.message}` };
  }
}
export const get = action(request);
export const getHeaders = action(async (_, { url, method }) => Object.fromEntries((await fetch(url, { method })).headers));
export const getBriefly = action({ timeoutMs: 1_000 }, request);

// Jobs

export const deliver = action({ args, internal: true, attempts: 3, backoffMs: 10 }, async (ctx, { tag }) => {
  const { id, attempt } = ctx.job;
  const row = await ctx.mutation(mark, { tag, attempt: await ctx.step("first", () => attempt) });
  const response = await fetch(`${service.get(ctx)}/${tag}`, { method: "POST", body: JSON.stringify({ id, attempt, row }) });
  if (!response.ok) throw new Error(`status ${response.status} with the key ${apiKey.get(ctx)}`);
  for (const key of ["a", "b"]) await ctx.mutation(mark, { tag: `${tag} done`, attempt }, { key });
});
export const order = mutation({ errors: { refused: 409 } }, (tx, { tag, refuse, afterMs }) => {
  const id = deliver.schedule(tx, { tag }, { key: tag, afterMs });
  if (refuse) throw fault("refused");
  return id;
});
export const cancel = mutation((tx, { tag }) => deliver.cancel(tx, tag));
export const job = query((db, { tag }) => deliver.get(db, tag));

// Partitions

async function signUp(ctx, { team }) {
  const isNew = await ctx.createPartition(team, { quota: { watches: 7 } });
  if (isNew) await ctx.mutation(mark, { tag: "owner" }, { ...ctx.asService, partition: team });
  return isNew;
}
export const signUpWithRight = action({ args: { team: t.text() }, allow: "users", managesPartitions: true }, signUp);
export const signUpWithoutRight = action((ctx, given) => signUp(ctx, given).catch(({ name, code }) => [name, code]));
export const peek = action((ctx, { partition }) => ctx.query(marks, { tag: "owner" }, { partition }).catch(({ code }) => code));

// Endpoints

export const echo = endpoint(async (ctx, request) => {
  const { method, url, headers } = request;
  const seen = JSON.stringify({ method, url, partition: ctx.partition, caller: ctx.caller.kind, headers: Object.fromEntries(headers) });
  const own = [["x-seen", seen], ["set-cookie", "a=1"], ["set-cookie", "b=2"]];
  return new Response(await request.arrayBuffer(), { status: 201, headers: own });
});
export const page = endpoint(() => new Response("<script>1</script>", { headers: { "content-type": "text/html" } }));
export const sized = endpoint((_, { method }) => new Response(method === "HEAD" ? null : "abc", { headers: { "content-length": "7" } }));
export const hook = endpoint(async (ctx, request) => Response.json(await ctx.mutation(mark, { tag: "hook" }, { ...ctx.asService, key: await request.text() })));
export const broken = endpoint(() => {
  throw new Error("broken on purpose");
});
export const stuck = endpoint({ timeoutMs: 200 }, () => new Promise((resolve) => setTimeout(resolve, 60_000)));

// Secrets

export const settings = action((ctx) => [apiKey.get(ctx), spare.get(ctx) ?? null, region.get(ctx)]);
export const tryEach = action((ctx) =>
  [apiKey, region].map((setting) => {
    try {
      return setting.get(ctx);
    } catch ({ code, message }) {
      return { code, message };
    }
  }),
);
export const readInQuery = query((db) => apiKey.get(db));
export const leak = action({ errors: { leaked: 400 } }, (ctx, { asFault }) => {
  const key = apiKey.get(ctx);
  const text = `leaked ${key} ${JSON.stringify({ key })} ${encodeURIComponent(key)}`;
  console.log(text);
  throw asFault ? fault("leaked", { message: text, data: { [key]: key } }) : new Error(text);
});
