import { action, endpoint, files, mutation, query, queue, t, table, timer } from "@flower/sdk";
import { fields, row } from "./rows.js";

export { fill } from "./rows.js";

table("items", fields);
table("done", { i: t.int() }, { indexes: { byI: { on: ["i"], count: true } } });
table("brief", { until: t.time() }, { expires: "until" });
const blobs = files("blobs", { maxBytes: 1e9 });
const numbered = { args: { i: t.int() } };
const LONG = { timeoutMs: 600_000 };

export const one = query(numbered, (_, { i }) => i);
export const put = mutation(numbered, (tx, { i }) => tx.items.insert(row(i)));
export const page = query({ args: { cursor: t.text().optional() } }, (db, { cursor }) => db.items.range().page({ cursor, size: 100 }));
export const mark = mutation(numbered, (tx, args) => tx.done.insert(args));
export const done = query((db) => db.done.count());
export const left = query((db) => db.brief.range().first());

const later = timer("later", numbered, (tx, args) => void tx.done.insert(args));
export const work = queue("work", { body: numbered.args });
export const job = action(numbered, (ctx, args) => ctx.mutation(mark, args));
export const limited = action({ ...numbered, concurrency: 4 }, (ctx, args) => ctx.mutation(mark, args));
export const steps = action({ args: { n: t.int() }, ...LONG }, async (ctx, { n }) => {
  for (let i = 0; i < n; i++) await ctx.step(`s${i}`, () => i);
  await ctx.mutation(mark, { i: 0 });
});

/** @type {Record<string, (tx: any, i: number, afterMs: number) => unknown>} */
const additions = {
  timer: (tx, i, afterMs) => later.set(tx, { i }, { afterMs }),
  message: (tx, i) => work.send(tx, { i }),
  job: (tx, i) => job.schedule(tx, { i }),
  limited: (tx, i) => limited.schedule(tx, { i }),
  row: (tx) => tx.brief.insert({ until: tx.now }),
};
export const add = mutation({ args: { kind: t.text(), n: t.int(), afterMs: t.int() } }, (tx, { kind, n, afterMs }) => {
  if (kind === "steps") steps.schedule(tx, { n });
  else for (let i = 0; i < n; i++) additions[kind](tx, i, afterMs);
});

/** @type {(body: (ctx: any, i: number, args: any) => Promise<unknown>) => (ctx: any, args: any) => Promise<void>} */
const loop = (body) => async (ctx, args) => {
  for (let i = 0; i < args.n; i++) await body(ctx, i, args);
};
const hmacKey = () => crypto.subtle.importKey("raw", new Uint8Array(32), { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);

/** @type {Record<string, (ctx: any, args: any) => unknown>} */
const tasks = {
  nothing: () => 1,
  query: loop((ctx, i) => ctx.query(one, { i })),
  mutation: loop((ctx, i) => ctx.mutation(put, { i })),
  fetch: loop(async (_ctx, _i, { url }) => (await fetch(url)).json()),
  body: async (_, { url, n }) => (await (await fetch(`${url}?${n}`)).text()).length,
  hmac: loop(async () => crypto.subtle.sign("HMAC", await hmacKey(), new Uint8Array(500))),
  async pages(ctx) {
    let cursor;
    do ({ cursor } = await ctx.query(page, { cursor }));
    while (cursor);
  },
  write: (ctx, { n }) => ctx.writeFile(blobs, "x".repeat(n * 1_000), { name: "a" }),
};
export const act = action(LONG, async (ctx, /** @type {any} */ args) => (await tasks[args.task](ctx, args)) ?? null);

export const hook = endpoint(async (_, request) => Response.json((await request.text()).length));
export const form = endpoint(async (_, request) => Response.json(/** @type {File} */ ((await request.formData()).get("file")).size));
export const stream = endpoint(LONG, (_, request) => {
  function* lines() {
    for (let i = Number(request.url.split("?")[1]); i > 0; i--) yield `a line of a report,${i}\n`;
  }
  return new Response(/** @type {any} */ (ReadableStream).from(lines()).pipeThrough(new TextEncoderStream()));
});
