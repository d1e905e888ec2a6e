// What the types of the SDK and the client accept, the node accepts.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { project, start, TSC } from "./project.mjs";

const source = (name) => readFileSync(new URL(name, import.meta.url));
const HEAD = 'import { migration, mutation, query, t, table } from "@flower/sdk";\n';

test("every form compiles and runs", async (t) => {
  const { path, run } = project(t, { "app.ts": source("forms-app.ts"), "client.ts": source("forms-client.ts") });
  run(`${TSC} client.ts && ../node_modules/.bin/esbuild client.ts --outfile=client.js`);
  const { client, url, stop } = await start(path("app.ts"));
  t.after(stop);
  await client.mutate("write");
  assert.deepEqual(await client.query("read"), {
    counts: [2, 0, 0, 1, 1, 1, 1, 1, 0, 2, 1, 1, 1, 1, 0],
    previews: ["a\ufffd", "a\ufffd", "b", "b"],
    other: {
      key: "b",
      totals: [{ key: 7, count: 1, sums: { at: 1 } }, { key: 9, count: 1, sums: { at: 2 } }],
      rows: [{ title: "a🎉", at: 1, n: 7, tags: [5], place: {} }, { title: "b", at: 2, n: 9, due: 9, tags: [6, 7] }],
    },
  });
  assert.deepEqual(await client.query("unbounded"), [[1, 2, 2, 3, 2], [1, 2, 2, 3, 2]]);
  const [inMutation, inDerived] = await client.mutate("unboundedWrite");
  for (const error of [...inMutation, ...(await client.mutate("refused"))]) assert.match(error, /^TypeError/);
  assert.equal(inDerived, 2);
  const nulls = { title: null, n: null, note: null };
  assert.deepEqual(await client.mutate("edit", { changes: [true, nulls, {}] }), [true, { n: null, note: null }, {}]);
  assert.deepEqual(await client.action("editLater", { ...nulls, any: null }), { n: null, note: null, any: null });
  assert.deepEqual(await client.mutate("jobs"), [5_000, 5_000]);
  assert.deepEqual(await client.action("context"), [["abc", "abc", "abc", "bc", "a"], "string", 15, Array(3).fill("rejected"), true, true, true, null, null, [null, "eu"]]);
  assert.deepEqual(await client.query("builtIns"), [1, true, 1, { isPrototypeOf: 1 }, "object"]);
  assert.deepEqual(await (await import(path("client.js"))).run(url), [{ at: 3, note: null, n: null }]);
});

test("a test sets the clock and deploys another version", async (t) => {
  const functions = 'export const add = mutation((tx) => tx.rows.insert({ at: tx.now }));\nexport const all = query((db) => db.rows.all().map(({ at }) => at));\n';
  const first = `${HEAD}const rows = table("rows", { at: t.time() });\n${functions}`;
  const { path, run } = project(t, {
    "first.js": first,
    "second.js": `${first}migration("later", rows, ({ at }) => ({ at: at + 1 }));`,
    "failing.js": `${first}migration("fails", rows, () => { throw new Error("no way"); });`,
    "issues.js": `${HEAD}export const list = query(() => []);`,
    "grouped.js": `${first}export * as issues from "./issues.js";`,
  });
  const now = new Date("2001-02-03T04:05Z");
  const app = await start(path("first.js"), { now });
  t.after(app.stop);
  await app.client.mutate("add");
  await app.deploy(path("second.js"));
  assert.deepEqual([app.now, await app.client.query("all")], [+now, [+now + 1]]);
  await assert.rejects(app.as({ sub: "ada" }).query("all"), { code: "forbidden" });
  await assert.rejects(app.deploy(path("issues.js")), /cannot deploy .*rows/s);
  for (const command of ["check", `deploy --admin-url ${app.adminUrl}`]) {
    assert.match(run(`flower ${command} grouped.js`), /the functions in the export 'issues' cannot be called; .* list as issuesList/);
  }
  await assert.rejects(app.deploy(path("failing.js")), /no way/);
});
