// Each form that the SDK's types allow for a parameter. forms.mjs compiles it and runs it.
import { action, cron, type Db, derived, fault, files, migration, mutation, type OldRow, query, queue, type RowOf, secret, t, table, timer, variable } from "@flower/sdk";

const _ = undefined;
const fields = {
  title: t.text(_),
  at: t.time(),
  n: t.int(_, _).default(7),
  due: t.time().optional(),
  note: t.text().nullable(),
  tags: t.list(t.time(), _).default([new Date(5)]),
  place: t.record({ city: t.text().optional() }).optional(),
};
const items = table("items", fields, {
  expires: _,
  indexes: {
    byAt: { on: ["at"], unique: _, count: _, sum: _ },
    byDue: ["due"],
    byN: { on: ["n", "title"], sum: ["at"] },
    byTag: { on: ["tags"], count: true },
    byText: { search: ["title"], on: _, tokenizer: _ },
  },
});
const photos = files("photos", { maxBytes: 100, types: _, upload: _, read: _, fields: _, indexes: _, expires: _ });
const preview = derived("preview", { item: t.id(items, _) }, t.text().nullable(), (db, { item }) => db.items.get(item)?.title.slice(0, 2), {
  materialize: { each: items },
  index: "byValue",
  onError: _,
});
const later = derived("later", { from: t.time() }, t.int(), (db, { from }): number => db.items.byN.range({ n: { gte: from || null, lt: _ } }).count(), _);

declare module "@flower/sdk" {
  interface Schema {
    tables: [typeof items, typeof photos];
    derived: [typeof preview, typeof later];
  }
}

migration("kept", items, (item: OldRow<typeof items, { urgent?: boolean }>) => (item.urgent ? { urgent: _ } : null));
const tick = timer("tick", { args: { at: t.time().optional() }, attempts: _, backoffMs: _ }, () => {});
cron("daily", { schedule: "0 0 * * *", timeZone: _, attempts: _ }, () => {});
const mail = queue("mail", { body: _, leaseMs: _, attempts: _ });
const [key, region] = [secret("KEY", { optional: true }), variable("REGION", { default: "eu", optional: _ })];

const outcome = (run: () => unknown) => {
  try {
    return run();
  } catch (error) {
    return String(error);
  }
};

export const write = mutation({ args: _, returns: _, errors: _, allow: _, internal: _, retentionMs: _ }, (tx) => {
  const first = tx.items.insert({ title: "a🎉", at: new Date(1), n: null, due: null, note: null, tags: _, place: { city: _ } });
  const second = tx.items.insert({ title: "b", at: 2, n: _, due: new Date(9), note: "x", tags: [new Date(6), 7] });
  const row: RowOf<typeof items> = tx.items.get(second) ?? fault.throw("missing", _);
  tx.items.replace(second, { ...row, n: 8 });
  tx.items.patch(second, { ...row, n: 9 });
  tx.items.patch(second, { note: null, place: null });
  tx.items.patch(first, { n: null, tags: null });
  return [first, second];
});

export const edit = mutation({ args: { changes: t.list(t.union(t.bool(), t.record(t.partial(fields)))) } }, (_tx, { changes }) => changes);
export const editLater = action({ args: t.partial({ ...fields, any: t.json() }), timeoutMs: _, concurrency: _, attempts: _, managesPartitions: _ }, (_ctx, args) => args);

const bounds = (db: Db, none: null | undefined) => [
  () => db.items.byAt.range({ at: { gt: none, gte: 2, lte: none } }).count(),
  () => db.items.range({ id: { gt: none, lt: none } }).count(),
  () => db.items.byN.merge([{ n: 7, title: { lt: none } }, { n: 9 }]).count(),
  () => db.items.byN.range({ n: { lt: none } }).sum("at"),
  () => db.items.byN.totals({ n: { lt: none } }).length,
];
export const unbounded = query((db) => [_, null].map((none) => bounds(db, none).map(outcome)));
export const unboundedWrite = mutation((tx) => [[_, null].flatMap((none) => bounds(tx, none).map(outcome)), tx.later.get({ from: 0 })]);

export const read = query({ returns: t.record({ counts: t.list(t.int()), previews: t.list(t.text()), other: t.json() }) }, (db) => {
  const ranges = [
    db.items.range(_),
    db.items.byAt.range({ at: null }),
    db.items.byAt.range({ at: 1, id: null }),
    db.items.byAt.range({ at: new Date(1), id: { gt: _ } }),
    db.items.byN.range({ n: { gte: new Date(8) } }),
    db.items.byDue.range({ due: null }),
    db.items.byDue.range({ due: { gt: null } }),
    db.items.byTag.range({ tags: new Date(6) }),
    db.items.byTag.merge([]),
    db.preview.byValue.range({ value: { gte: _ } }),
  ];
  const searches = [_, { at: new Date(2) }, { n: new Date(9) }, { tags: new Date(6) }, { at: null }].map((where) => db.items.byText.search("b", where));
  const page = { cursor: null, endCursor: _, size: _, maxScanned: _ };
  const key: string = db.items.byN.totals({ n: 9 })[0].key;
  const totals: { key: number; sums: { at: number } }[] = db.items.byN.totals();
  return {
    counts: [...ranges, ...searches].map((found) => found.page(page).rows.length),
    previews: db.items.all().flatMap(({ id, title }) => [title.slice(0, 2), db.preview.get({ item: id }) ?? ""]),
    other: { key, totals, rows: db.items.all().map(({ id: _id, ...row }) => row) },
  };
});

export const refused = mutation((tx) => [
  outcome(() => tx.items.byAt.range({ at: _ })),
  outcome(() => tx.items.byText.search("a", { at: _ })),
  outcome(() => tx.items.patch(tx.items.all()[0].id, { title: _ })),
  outcome(() => tx.items.insert({ title: "🎉".slice(1), at: 1 })),
]);

export const jobs = mutation((tx) => {
  const at = new Date(tx.now + 5_000);
  const ids = [tick.set(tx, { at }, { at, key: _, afterMs: _ }), editLater.schedule(tx, _, { at, afterMs: _, key: _, replace: _ })];
  mail.send(tx, {}, { afterMs: _, replace: _ });
  const [{ lease }] = mail.claim(tx, { max: _, leaseMs: _ });
  mail.extend(tx, lease, { leaseMs: _ });
  mail.release(tx, lease, { afterMs: _, error: _ });
  return [tick.get(tx, ids[0]), editLater.get(tx, ids[1])].map((job) => Number(job?.dueAt) - tx.now);
});

export const context = action({ managesPartitions: true }, async (ctx) => {
  const id = await ctx.writeFile(photos, "abc", { name: _, type: _, fields: _ });
  const parts = await Promise.all([_, null, {}, { start: 1, end: _ }, { start: _, end: 1 }].map((range) => ctx.readFile(photos, id, { range })));
  await ctx.mutation(jobs, _, _);
  return [
    await Promise.all(parts.map((part) => part?.text())),
    typeof (await ctx.fileUrl(photos, id, { expiresInMs: _, download: _ })),
    (await ctx.query(read, _, {})).counts.length,
    (await Promise.allSettled([{ key: _ }, { partition: _ }, { as: _ }].map((options) => ctx.mutation(jobs, _, options)))).map(({ status }) => status),
    await ctx.createPartition("one", { quota: _ }),
    await ctx.createPartition("two", { quota: { watches: _, storedBytes: 1e6 } }),
    await ctx.setQuota("two", { watches: _, storedBytes: null }),
    await ctx.authenticate(new Request("http://a/"), { anyPartition: _ }),
    await ctx.step("nothing", () => {}),
    [key.get(ctx), region.get(ctx)],
  ];
});

class Defaults extends Map<string, number> {}
Defaults.prototype.get = () => 1;
export const builtIns = query(() => {
  const seen = new Set();
  seen.has = () => true;
  const kept = new Promise(() => {});
  return [new Defaults().get("a"), seen.has(1), Object.assign(new Date(0), { toJSON: () => 1 }), Object.assign({}, { isPrototypeOf: 1 }), typeof kept];
});
