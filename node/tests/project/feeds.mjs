import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, startDev } from "./dev-cluster.mjs";
import { damaged, seeded } from "./search-model.mjs";

const APP = `
import { derived, mutation, query, t, table } from "@flower/sdk";

table(
  "articles",
  { author: t.int(), at: t.int(), tags: t.list(t.text()).default([]), body: t.text().optional() },
  { indexes: { byAuthor: ["author", "at"], byTag: ["tags", "at"], byTime: ["at"] } },
);
const feedOf = (db, authors) => db.articles.byAuthor.merge(authors.map((author) => ({ author }))).desc();
const everyone = Array.from({ length: 500 }, (_, author) => author);
derived("third", { n: t.int() }, t.int(), (db) => feedOf(db, everyone).skip(2).first().at, { materialize: "always" });

export const add = mutation({ args: { rows: t.list(t.json()), bytes: t.int().default(0) } }, (tx, { rows, bytes }) =>
  rows.map((row) => tx.articles.insert({ ...row, body: "x".repeat(bytes) })),
);
export const remove = mutation({ args: { id: t.text() } }, (tx, { id }) => tx.articles.delete(id));
export const track = mutation({ args: {} }, (tx) => tx.third.get({ n: 0 }));
export const third = query({ args: {} }, (db) => db.third.get({ n: 0 }));
export const append = mutation({ args: { author: t.int() } }, (tx, { author }) => {
  const at = feedOf(tx, everyone).first().at + 1;
  tx.articles.insert({ author, at });
  return at;
});
export const postpone = mutation({ args: { authors: t.list(t.int()) } }, (tx, { authors }) => {
  let visited = 0;
  for (const row of feedOf(tx, authors).desc()) {
    tx.articles.patch(row.id, { at: row.at + 1_000_000 });
    visited++;
  }
  return visited;
});

const cursor = t.text().optional();
export const feed = query({ args: { authors: t.list(t.int()), offset: t.int().default(0), size: t.int(), cursor, endCursor: cursor } }, (db, args) => {
  const { rows, cursor } = feedOf(db, args.authors).skip(args.offset).page({ cursor: args.cursor, endCursor: args.endCursor, size: args.size });
  return { times: rows.map(({ at }) => at), cursor };
});
const READS = {
  table: (articles) => articles.range().desc().skip(10_000).take(2).all().map(({ at }) => at),
  index: (articles) => [articles.byTime.range().skip(10_000).first().at, articles.byTime.range().desc().skip(10_000).first().at],
  beyond: (articles) => articles.byTime.range().skip(1e300).page(),
  count: (_, db) => feedOf(db, everyone).count(),
  tags: (articles) => articles.byTag.merge([{ tags: "a" }, { tags: "b" }, { tags: "a" }]).all().map(({ at }) => at),
  none: (articles) => articles.byAuthor.merge([]).page(),
  mixed: (articles) => articles.byAuthor.merge([{ author: 1 }, {}]).all(),
  ranges: (articles) => articles.byAuthor.merge([articles.byAuthor.range({ author: 1 })]).all(),
  object: (articles) => articles.byAuthor.merge({ author: 1 }).all(),
  missing: (articles) => articles.byAuthor.merge([{ author: undefined }]).all(),
  negative: (articles) => articles.range().skip(-1).all(),
  late: (articles) => articles.range().skip(1).filter(() => true).all(),
};
export const read = query({ args: { how: t.text() } }, (db, { how }) => {
  try {
    return READS[how](db.articles, db);
  } catch (error) {
    return error.message;
  }
});
`;
const ARTICLES = 12_000;
const EVERYONE = Array.from({ length: 500 }, (_, author) => author);
const descending = (from, length) => Array.from({ length }, (_, n) => from - n);

test("offsets and merges, within the default read limits", async (t) => {
  const { client } = await startDev(t, APP);
  const random = seeded(48);
  const rows = Array.from({ length: ARTICLES }, (_, at) => ({ author: random(500), at }));
  // The skipped rows are larger than the limit on bytes read.
  for (let at = 0; at < ARTICLES; at += 2_000) await client.mutate("add", { rows: rows.slice(at, at + 2_000), bytes: 2_000 });
  const read = (how) => client.query("read", { how });
  const feed = (args) => client.query("feed", { authors: EVERYONE, size: 20, ...args });
  const add = async (author, at, tags) => (await client.mutate("add", { rows: [{ author, at, tags }] }))[0];

  await t.test("a range skips 10,000 rows", async () => {
    assert.deepEqual(await read("table"), [1_999, 1_998]);
    assert.deepEqual(await read("index"), [10_000, 1_999]);
    assert.deepEqual(await read("beyond"), { rows: [], cursor: null });
  });

  await t.test("a feed of 500 authors has pages, offsets and a count", async () => {
    const first = await feed();
    assert.deepEqual(first.times, descending(11_999, 20));
    const deep = await feed({ offset: 10_000 });
    assert.deepEqual(deep.times, descending(1_999, 20));
    assert.deepEqual((await feed({ offset: 10_000, cursor: deep.cursor })).times, descending(1_979, 20));
    const second = await feed({ cursor: first.cursor });
    assert.deepEqual(await feed({ cursor: first.cursor, endCursor: second.cursor, size: 1 }), second);
    assert.equal(await read("count"), ARTICLES);
  });

  await t.test("a cursor stays valid when the authors change", async () => {
    const of = (authors) => rows.filter(({ author }) => authors.includes(author)).map(({ at }) => at).reverse();
    const { times, cursor } = await feed({ authors: [1, 2] });
    const rest = await feed({ authors: [2, 3], cursor, size: 1_000 });
    assert.deepEqual(rest, { times: of([2, 3]).filter((at) => at < times.at(-1)), cursor: null });
  });

  await t.test("the cache, watches and derived values see a write to any range", async () => {
    await client.mutate("track");
    const authors = [...EVERYONE, 500];
    let watched;
    client.watch("feed", { authors, size: 1, offset: 1 }, ({ times }) => {
      watched = times;
    });
    async function expectSecond(second, third) {
      assert.deepEqual((await feed({ authors, size: 1, offset: 1 })).times, [second]);
      await eventually(() => assert.deepEqual(watched, [second]));
      assert.equal(await client.query("third"), third);
    }
    await expectSecond(11_998, 11_997);
    const skipped = await add(500, 20_000);
    await expectSecond(11_999, 11_997);
    const newest = await add(7, 30_000);
    await expectSecond(20_000, 11_998);
    for (const id of [skipped, newest]) await client.mutate("remove", { id });
    await expectSecond(11_998, 11_997);
  });

  await t.test("concurrent mutations that read a merge conflict", async () => {
    const times = await Promise.all(Array.from({ length: 8 }, (_, author) => client.mutate("append", { author })));
    assert.deepEqual(times.sort(), descending(12_007, 8).reverse());
  });

  await t.test("a loop sees the rows as they were at its start", async () => {
    const count = rows.filter(({ author }) => author === 100 || author === 101).length;
    assert.equal(await client.mutate("postpone", { authors: [100, 101] }), count);
  });

  await t.test("a row in several ranges appears once", async () => {
    for (const [at, tags] of [["b"], ["a", "b"], ["c"], ["a"]].entries()) await add(600, at, tags);
    assert.deepEqual(await read("tags"), [0, 1, 3]);
    assert.deepEqual(await read("none"), { rows: [], cursor: null });
  });

  await t.test("mistakes get clear errors", async () => {
    assert.match(await read("mixed"), /must give values for the same fields/);
    for (const how of ["ranges", "object"]) assert.match(await read(how), /takes an array of objects/);
    assert.match(await read("missing"), /'author' is undefined/);
    assert.match(await read("negative"), /non-negative integer/);
    assert.match(await read("late"), /filter\(\) before skip\(\)/);
    await assert.rejects(feed({ authors: Array.from({ length: 4_097 }, (_, n) => n) }), { code: "budget", message: /ranges/ });
  });

  await t.test("fuzz: a damaged cursor is refused", async () => {
    const { cursor } = await feed({ authors: [1, 2] });
    const outcomes = new Set();
    for (let n = 0; n < 200; n++) {
      const page = feed({ authors: [1, 2], [n % 2 ? "cursor" : "endCursor"]: damaged(cursor, random) });
      outcomes.add(await page.then(() => "page", ({ code }) => code));
    }
    assert.deepEqual([...outcomes].sort(), ["invalid-args"]);
  });
});
