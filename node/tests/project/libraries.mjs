// Runs each application in libraries/ on a node and in Node.js, and compares the results.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { project, start } from "./project.mjs";

const directory = new URL("libraries/", import.meta.url);

for (const file of readdirSync(directory)) {
  test(file, async (t) => {
    const { path, run } = project(t, { [file]: readFileSync(new URL(file, directory)) });
    assert.deepEqual(JSON.parse(run(`flower check ${file} --emit out.js --output json`)).advice, []);
    const app = await start(path("out.js"));
    t.after(app.stop);
    const expected = (await import(path(file))).run.handler();
    assert.deepEqual(await app.client.mutate("run"), JSON.parse(JSON.stringify(expected)));
  });
}
