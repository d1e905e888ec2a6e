import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { connect } from "../../sdk/client/client.js";
import { launchDev, until } from "../launcher.mjs";
import { reservePorts } from "../ports.mjs";
import { project, start } from "./project.mjs";

const APP = `import { query } from "@flower/sdk";
import { value } from "./lib/value";
export const read = query({ args: {} }, (): number => value() + 1);`;

test("a plain module is used unchanged, without esbuild or Node.js", (t) => {
  const source = `import { query } from '@flower/sdk'; // import "x"\nexport const q = query({}, () => 'import a from "b"');`;
  const { run, read, write } = project(t, { "app.js": source }, { packages: false });
  const check = 'f=$(command -v flower); PATH=/nonexistent "$f" check app.js --emit out.js';
  run(check);
  assert.equal(read("out.js"), source);
  for (const line of ['import "a"', 'import a from "a"', "import * as a from 'a'", 'export*from"a"', 'export { a } from "a"']) {
    write("app.js", line);
    assert.match(run(check, 1), /npm install --save-dev esbuild/);
  }
});

test("bundles are reproducible, deploy, and report errors at their source", async (t) => {
  const files = { "src/app.ts": APP, "src/lib/value.ts": "export const value = () => 1;" };
  const { run, read, write, path } = project(t, files);
  const other = project(t, files);
  run("flower check src/app.ts --emit out.js");
  other.run("cd src/lib && flower check ../app.ts --emit ../../out.js");
  assert.equal(read("out.js"), other.read("out.js"));
  assert.match(run("flower check src/app.ts --emit src/lib/value.ts", 1), /is a source file/);

  const app = await start(path("src/app.ts"));
  t.after(app.stop);
  assert.equal(await app.client.query("read"), 2);
  write("src/lib/value.ts", "type N = number;\n\nexport function value(): N {\n  throw new Error('no');\n}");
  run(`FLOWER_ADMIN_URL=${app.adminUrl} flower deploy src/app.ts`);
  await assert.rejects(app.client.query("read"), /at value \(src\/lib\/value.ts:4:\d+\)\n.*src\/app.ts:3:/);

  for (const [source, message] of [
    ["\n\nexport const value = missing();", /missing is not defined.*src\/lib\/value.ts:3:/],
    ["\nexport const value = ;", /src\/lib\/value.ts:2:/],
    ["export { readFileSync as value } from 'node:fs';", /Node.js modules are not available/],
  ]) {
    write("src/lib/value.ts", source);
    assert.match(run("flower check src/app.ts", 1), message);
  }
});

test("warnings name source files and spare harmless library code", (t) => {
  const { run, path } = project(t, {
    "node_modules/lib/index.js": `export async function later(db) { return db.notes.all(); }
      export const debug = () => typeof process === "object" && process.env.DEBUG;
      export const hex = (text) => Buffer.from(text).toString("hex");`,
    "app.ts": `import { mutation, t, table } from "@flower/sdk";
      export * from "lib";
      table("notes", { text: t.text() });
      let calls: number = 0;
      export const add = mutation({}, (tx) => {
        calls++;
        setTimeout(() => {}, 1);
        tx.notes.all();
        tx.nots.get("1");
      });`,
  });
  const report = run("flower check app.ts --emit out.js", 1);
  assert.deepEqual(report.match(/\S+:\d+: \S+ \w+/g), [
    "app.ts:9: the application",
    "app.ts:8: notes.all() scans",
    "app.ts:7: setTimeout is",
    "node_modules/lib/index.js:3: Buffer is",
    "app.ts:6: add modifies",
  ]);
  assert.ok(!existsSync(path("out.js")));
});

test("flower check lists the largest packages", (t) => {
  const text = (bytes) => `export default "${"x".repeat(bytes)}";`;
  const { run } = project(t, {
    "node_modules/small/index.js": text(1_000),
    "node_modules/@scope/large/index.js": 'export { default as a } from "./lib/a.js"; export { default as b } from "nested";',
    "node_modules/@scope/large/lib/a.js": text(30_000),
    "node_modules/@scope/large/node_modules/nested/index.js": text(5_000),
    "app.js": `import { query } from "@flower/sdk"; import small from "small"; import { a, b } from "@scope/large";
      export const all = query({}, () => [small, a, b, "${"y".repeat(9_000)}"]);`,
  });
  const { packages } = JSON.parse(run("flower check app.js --output json"));
  const sizes = packages.map(({ name, bytes }) => `${name} ${Math.floor(bytes / 1_000)}`);
  assert.deepEqual(sizes, ["@scope/large 30", "nested 5", "small 1"]);
  assert.match(run("flower check app.js"), /largest packages: @scope\/large 29\.\d+ KiB, nested .*, small /);
});

test("flower dev follows every input and recovers from a failed build", { timeout: 300_000 }, async (t) => {
  const { path, write } = project(t, { "app.ts": APP, "lib/value.ts": "export const value = () => 1;" });
  const port = await reservePorts();
  const { consoleUrl, events } = await launchDev(t, "flower", [path("app.ts"), `--port=${port}`]);
  assert.equal(consoleUrl, `http://127.0.0.1:${port + 2}/console/`);
  write("lib/value.ts", "import n from '../data/n.json'; export const value = () => n;");
  assert.match((await until(() => events("failed")[0])).message, /n\.json/);
  assert.doesNotMatch(events("failed")[0].message, /child_process|pid:/);
  const client = connect(`http://127.0.0.1:${port}`);
  assert.equal(await client.query("read"), 2);
  for (const [index, n] of [10, 20].entries()) {
    write("data/n.json", `${n}`);
    await until(() => events("deployed")[index + 1]);
    assert.equal(await client.query("read"), n + 1);
  }
});
