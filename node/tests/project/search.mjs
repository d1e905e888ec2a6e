import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { eventually, startDev } from "./dev-cluster.mjs";
import { project } from "./project.mjs";
import { randomRow, randomSearch, scores, seeded } from "./search-model.mjs";

const APP = readFileSync(new URL("search.js", import.meta.url), "utf8");

const sorted = (items) => [...items].sort();

/** Follows cursors to the end. `between` runs after each page. */
async function allPages(client, search, size, between = () => {}) {
  const pages = [];
  let cursor;
  do {
    pages.push(await client.query("page", { ...search, cursor, size }));
    assert.ok(pages.at(-1).ids.length <= size);
    cursor = pages.at(-1).cursor;
    await between();
  } while (cursor !== null);
  return { pages, ids: pages.flatMap((page) => page.ids) };
}

/** Compares searches with the model: the same rows, once each, best first. Returns the number of results. */
async function compare(client, model, random, searches) {
  let results = 0;
  for (let n = 0; n < searches; n++) {
    const search = randomSearch(random);
    const [expected, { ids }] = [scores(model, search), await allPages(client, search, 5 + random(40))];
    assert.deepEqual(sorted(ids), sorted(expected.keys()), JSON.stringify(search));
    assert.deepEqual(ids.map((id) => expected.get(id)), [...expected.values()].sort((a, b) => b - a), JSON.stringify(search));
    results += ids.length;
  }
  return results;
}

/** Writes rows to the database and the model. */
async function write(client, model, rows) {
  for (const [index, id] of (await client.mutate("write", { rows })).entries()) {
    if (rows[index].project) model.set(id, rows[index]);
    else model.delete(id);
  }
}

test("a text index", async (t) => {
  const { client } = await startDev(t, APP);
  const add = (project, ...rows) =>
    client.mutate("write", { rows: rows.map((row) => ({ project, status: "open", tags: [], ...(typeof row === "string" ? { title: row } : row) })) });
  const titles = (project, text, n) => client.query("titles", { project, text, n });

  await t.test("agrees with a naive model under inserts, updates and deletes", async () => {
    const [random, model] = [seeded(36), new Map()];
    let results = 0;
    for (let round = 0; round < 10; round++) {
      const changed = [...model.keys()].filter(() => random(4) === 0);
      const changes = changed.map((id) => ({ id, ...[{}, randomRow(random), { ...model.get(id), title: randomRow(random).title }][random(3)] }));
      await write(client, model, [...changes, ...Array.from({ length: 30 }, () => randomRow(random))]);
      results += await compare(client, model, random, 30);
    }
    assert.ok(results > 1000, `the searches found only ${results} rows`);
  });

  await t.test("ranks by field weight, frequency, length and completeness", async () => {
    await add("rank", { title: "in a body", body: "log" }, "log among several other words", "log", "log log", { title: "completed", body: "login" });
    const best = ["log log", "log", "log among several other words", "in a body"];
    assert.deepEqual(await titles("rank", "log"), [...best, "completed"]);
    assert.deepEqual(await titles("rank", "log "), best);
    assert.deepEqual(await titles("rank", "log", 2), best.slice(0, 2));
    assert.deepEqual(await titles("rank", "lo log"), []);
  });

  await t.test("ignores case, accents and width, and finds Chinese and Japanese", async () => {
    const long = "x".repeat(100);
    await add("text", "Crème Brûlée", "STRASSE in Łódź", "ＡＢＣ ｶﾞｽ", "東京タワーに行く", "京都の東", "分布式数据库", "数据 仓库", "Acme™ Widget", long);
    for (const [text, ...expected] of [
      ["creme BRUL", "Crème Brûlée"],
      ["cre\u0300me", "Crème Brûlée"],
      ["straße lodz", "STRASSE in Łódź"],
      ["acme widget", "Acme™ Widget"],
      ["ACME™ wid", "Acme™ Widget"],
      ["abc ガス", "ＡＢＣ ｶﾞｽ"],
      ["東京", "東京タワーに行く"],
      ["タワー", "東京タワーに行く"],
      ["東", "京都の東", "東京タワーに行く"],
      ["数据库", "分布式数据库"],
      ["数据", "分布式数据库", "数据 仓库"],
      ["库", "分布式数据库", "数据 仓库"],
      [`${long} `, long],
      ["大阪"],
      [""],
      ["?! \0 🙂"],
    ]) {
      assert.deepEqual(sorted(await titles("text", text)), sorted(expected), text);
    }
  });

  await t.test("pages through words in more than 1,000 rows, each row once", async () => {
    const title = (n) => ["red", n % 2 ? "reddish redder" : "rest", n % 3 ? "blue" : "", n % 500 ? "" : "rare", "pad ".repeat(n % 7)].join(" ");
    const ids = [];
    for (let from = 0; from < 2500; from += 500) ids.push(...(await add("large", ...Array.from({ length: 500 }, (_, n) => title(from + n)))));
    const where = { project: "large" };
    for (const [text, matches] of [
      ["red ", () => true],
      ["re", () => true],
      ["blue redd", (n) => n % 3 && n % 2],
      ["red rare", (n) => n % 500 === 0],
      ["rest reddish ", () => false],
    ]) {
      assert.deepEqual(sorted((await allPages(client, { text, where }, 333)).ids), ids.filter((_, n) => matches(n)), text);
    }
    assert.equal((await titles("large", "re")).length, 2500);

    // New rows that rank first and last must not shift the others between pages.
    const search = { text: "red ", where };
    const known = new Set(ids);
    const { pages, ids: seen } = await allPages(client, search, 400, () => add("large", "red red", `red ${"pad ".repeat(50)}`));
    assert.equal(new Set(seen).size, seen.length);
    assert.deepEqual(sorted(seen.filter((id) => known.has(id))), ids);

    const pinned = [];
    for (const [index, { cursor }] of pages.entries()) {
      const bounds = { cursor: pages[index - 1]?.cursor, endCursor: cursor ?? undefined };
      pinned.push(...(await client.query("page", { ...search, ...bounds, size: cursor ? 1 : 1000 })).ids);
    }
    assert.deepEqual(sorted(pinned), sorted((await allPages(client, search, 1000)).ids));
  });

  await t.test("changes with its transaction, and updates watches", async () => {
    let latest;
    client.watch("titles", { project: "live", text: "fox" }, (value) => {
      latest = value;
    });
    const shows = (...expected) => eventually(() => assert.deepEqual(latest, expected));
    await shows();
    await assert.rejects(client.mutate("insertAndFind", { project: "live", title: "lost fox", fail: true }), /found lost fox/);
    assert.equal(await client.mutate("insertAndFind", { project: "live", title: "foxes", fail: false }), "foxes");
    await shows("foxes");
    const [id] = await add("live", "a fox");
    await shows("a fox", "foxes");
    await add("live", { id, title: "a hen" });
    await shows("foxes");
    await add("live", { id, title: "the fox" });
    await shows("the fox", "foxes");
    await client.mutate("write", { rows: [{ id }] });
    await shows("foxes");
  });

  await t.test("rejects bad searches and cursors", async () => {
    const page = (args) => client.query("page", { text: "red", where: { project: "large" }, size: 5, ...args });
    const { cursor } = await page({});
    const words = Array.from({ length: 33 }, (_, n) => `w${n}`).join(" ");
    for (const text of [words, "x".repeat(1025)]) await assert.rejects(page({ text }), { code: "invalid-args", message: /32 words and 1024 bytes/ });
    const others = [{ text: "blue" }, { text: "re" }, { text: "red rest " }, { where: { project: "rank" } }].map((other) => ({ cursor, ...other }));
    for (const args of [{ cursor: "nonsense" }, { cursor: cursor.slice(0, 8) }, { endCursor: "!" }, ...others]) {
      await assert.rejects(page(args), { code: "invalid-args", message: /cursor/ }, JSON.stringify(args));
    }
    for (const [how, message] of Object.entries({
      "no text": /takes a string/,
      "no scope": /pass a value for 'project'/,
      "unknown field": /no field 'colour'/,
      "wrong type": /project/,
      "undefined value": /'status' is undefined/,
      length: /has no length/,
      returned: /cannot be returned/,
    })) {
      await assert.rejects(client.query("misuse", { how }), message, how);
    }
  });
});

test("a common word does not make a search of rarer ones read every row", async (t) => {
  const { client } = await startDev(t, APP, { env: { FLOWER_LIMIT_ROWS_READ: "5000" } });
  const both = [1200, 3600];
  const title = (n) => `customer${n % 5 === 0 ? " red" : ""}${n % 5 === 1 || both.includes(n) ? " blue" : ""}`;
  for (let from = 0; from < 5500; from += 500) {
    await client.mutate("write", { rows: Array.from({ length: 500 }, (_, n) => ({ project: "one", status: "open", tags: [], title: title(from + n) })) });
  }
  const text = "customer red blue ";
  assert.deepEqual(await client.query("titles", { project: "one", text, n: 10 }), both.map(title));
  assert.equal(new Set((await allPages(client, { text, where: { project: "one" } }, 1)).ids).size, both.length);
  assert.equal(new Set((await allPages(client, { text: "customer red ", where: { project: "one" } }, 400)).ids).size, 1100);
});

test("a new index has the new tokenizer in every group, and in an import", async (t) => {
  const plain = APP.replace(/\{ search: .*\] \}/, '["project"]');
  const [dev, other] = await Promise.all([startDev(t, plain, { groups: 2 }), startDev(t, plain)]);
  await dev.flower("partition create acme --group 1");
  await dev.client.partition("acme").mutate("write", { rows: [{ project: "one", status: "open", tags: [], title: "Acme™ Widget" }] });
  const finds = async (client) => assert.deepEqual(await client.query("titles", { project: "one", text: "acme widget" }), ["Acme™ Widget"]);
  await dev.deploy(APP);
  await finds(dev.client.partition("acme"));
  const file = project(t, {}, { packages: false }).path("../export.ndjson");
  await dev.flower(`export --partition acme ${file}`);
  await other.flower(`import ${file} --replace-application`);
  await finds(other.client);
});

test("a deployment indexes existing rows, and rejects bad declarations", async (t) => {
  const declaring = (index) => APP.replace(/\{ search: .*\] \}/, index);
  const dev = await startDev(t, declaring('["project"]'));
  const [random, model] = [seeded(1), new Map()];
  await write(dev.client, model, Array.from({ length: 250 }, () => randomRow(random)));
  await dev.deploy(declaring('{ search: ["title"], on: ["project"] }'));
  const inTitle = [...model.values()].filter((row) => row.project === "one" && row.title.split(" ").includes("ant"));
  assert.deepEqual(sorted(await dev.client.query("titles", { project: "one", text: "ant " })), sorted(inTitle.map((row) => row.title)));
  await dev.deploy(APP);
  assert.ok((await compare(dev.client, model, random, 30)) > 100);

  const cell = 'derived("hits", { project: t.text() }, t.int(), (db, key) => db.issues.byText.search("a", key).all().length);';
  await dev.deploy(`import { derived } from "@flower/sdk";\n${APP}const hits = ${cell}\nexport const cell = query((db) => db.get(hits, { project: "one" }));`);
  await assert.rejects(dev.client.query("cell"), /a derived value cannot search/);

  for (const [index, message] of [
    ['{ search: ["colour"] }', /colour/],
    ["{ search: [] }", /byText/],
    ["{ search: { title: 0 } }", /weights from 1 to 100/],
    ['{ search: ["title"], tokenizer: 3 }', /tokenizer must be 2/],
    ['{ search: ["title"], unique: true }', /unique/],
  ]) {
    dev.write("bad.js", declaring(index));
    assert.match(await dev.flower("deploy bad.js", 3), message);
  }
});
