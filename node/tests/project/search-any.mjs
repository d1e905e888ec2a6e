import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { eventually, startDev } from "./dev-cluster.mjs";
import { damaged, randomRow, randomSearch, scoresOfAny, seeded } from "./search-model.mjs";

const APP = readFileSync(new URL("search.js", import.meta.url), "utf8");

/** A node with the application, and a model of its rows. */
async function start(t, env) {
  const { client } = await startDev(t, APP, { env });
  const model = new Map();
  async function add(rows) {
    const whole = rows.map((row) => ({ project: "one", status: "open", tags: [], ...row }));
    for (const [at, id] of (await client.mutate("write", { rows: whole })).entries()) model.set(id, whole[at]);
  }
  /** Follows cursors to the end, and checks that each page can be read again up to its cursor. */
  async function ids(search, size, between) {
    const found = [];
    for (let cursor; cursor !== null; ) {
      const page = await client.query("pageOfAny", { ...search, cursor, size });
      assert.ok(page.ids.length <= size);
      if (page.cursor) assert.deepEqual(await client.query("pageOfAny", { ...search, cursor, endCursor: page.cursor, size: 0 }), page);
      found.push(...page.ids);
      cursor = page.cursor;
      await between?.();
    }
    return found;
  }
  return { client, model, add, ids, titles: (text, project) => client.query("titlesOfAny", { text, where: { project } }) };
}

test("a search for any word", async (t) => {
  const { client, model, add, ids, titles } = await start(t);
  const random = seeded(48);
  await add(Array.from({ length: 200 }, () => randomRow(random)));

  await t.test("ranks like a naive BM25", async () => {
    let results = 0;
    for (let n = 0; n < 60; n++) {
      const search = randomSearch(random);
      const expected = [...scoresOfAny(model, search)].sort(([a, left], [b, right]) => right - left || (a < b ? -1 : 1));
      assert.deepEqual(await ids(search, 10 + random(40)), expected.map(([id]) => id), JSON.stringify(search));
      results += expected.length;
    }
    assert.ok(results > 1000, `the searches found only ${results} rows`);
  });

  await t.test("takes a question, prefers its rare words, and can be watched", async () => {
    const project = "help";
    await add(["how do I pay", "how do I sign in", "how do I leave", "password rules", "prices"].map((title) => ({ project, title })));
    const question = `how to reset a forgotten password ${Array.from({ length: 100 }, (_, n) => `w${n}`).join(" ")}?`;
    assert.deepEqual(await titles(question, project), ["password rules", "how do I pay", "how do I leave", "how do I sign in"]);
    let watched;
    client.watch("titlesOfAny", { text: question, where: { project } }, (value) => {
      watched = value;
    });
    await eventually(() => assert.equal(watched?.length, 4));
    await add([{ project, title: "forgotten password" }]);
    await eventually(() => assert.equal(watched[0], "forgotten password"));
    assert.deepEqual(await titles("?", project), []);
    await assert.rejects(titles(Array.from({ length: 129 }, (_, n) => n).join(" "), project), { code: "invalid-args", message: /128 words/ });
  });

  await t.test("keeps its order across pages while the frequencies change", async () => {
    const search = { text: "cat fox eel ", where: { project: "one" } };
    const before = await ids(search, 1_000);
    const during = await ids(search, 10, () => add(Array.from({ length: 8 }, () => ({ title: "fox" }))));
    assert.deepEqual(during.filter((id) => before.includes(id)), before);
  });

  await t.test("refuses the cursor of another search", async () => {
    const search = { text: "a be", where: { project: "one" }, size: 2 };
    const [{ cursor }, ofAll] = [await client.query("pageOfAny", search), await client.query("page", search)];
    await assert.rejects(client.query("pageOfAny", { ...search, text: "a do", cursor }), { code: "invalid-args" });
    await assert.rejects(client.query("pageOfAny", { ...search, cursor: ofAll.cursor }), { code: "invalid-args" });
    await assert.rejects(client.query("page", { ...search, cursor }), { code: "invalid-args" });
  });
});

test("words with more entries than a search ranks", async (t) => {
  // A search ranks 2,000 entries.
  const { client, model, add, ids } = await start(t, { FLOWER_LIMIT_ROWS_READ: "1000" });
  const random = seeded(49);
  const common = () => ["a", "an", "and", "be", "cat"].filter(() => random(3) > 0).join(" ");
  for (let n = 0; n < 5; n++) await add(Array.from({ length: 400 }, () => ({ title: common(), status: ["open", "closed"][random(2)] })));
  await add([{ title: "one", body: `zebra ${"other ".repeat(100)}` }]);
  const search = { text: "be cat zebra an", where: { project: "one" } };

  await t.test("still find every row once, after those with a rare word", async () => {
    for (const where of [search.where, { ...search.where, status: "open" }]) {
      const found = await ids({ ...search, where }, 150);
      assert.deepEqual([...found].sort(), [...scoresOfAny(model, { ...search, where }).keys()].sort());
      assert.equal(model.get(found[0]).title, "one");
    }
  });

  await t.test("fuzz: a damaged cursor is refused", async () => {
    let cursor;
    for (let n = 0; n < 6; n++) ({ cursor } = await client.query("pageOfAny", { ...search, cursor, size: 300 }));
    const outcomes = new Set();
    for (let n = 0; n < 150; n++) {
      const page = client.query("pageOfAny", { ...search, cursor: damaged(cursor, random), size: 1 });
      outcomes.add(await page.then(() => "page", ({ code }) => code));
    }
    assert.deepEqual([...outcomes].sort(), ["invalid-args"]);
  });
});
