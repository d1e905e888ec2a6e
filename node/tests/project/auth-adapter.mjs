// Runs better-auth's own adapter test suites, which need Vitest, against a real node.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { source } from "./actions-support.mjs";
import { authProject } from "./auth-support.mjs";
import { start } from "./project.mjs";

const STORE = `
import { declareStore } from "./node_modules/@flower/auth/store.js";
export const { authRead, authWrite } = declareStore(SCHEMA);
`;

test("better-auth's adapter suites", async (t) => {
  const { path, run, read, write } = authProject(t, { "store.js": STORE, "adapter.test.mjs": source("auth-adapter.vitest.mjs") });
  run("../node_modules/.bin/esbuild store.js --bundle --format=esm --external:@flower/sdk --outfile=bundle.js");
  write("empty.js", `const SCHEMA = {};\n${read("bundle.js")}`);
  const app = await start(path("empty.js"));
  t.after(app.stop);
  const flags = ["run", "--reporter=json", "--outputFile=report.json", "--silent", "--no-cache"];
  const env = { ...process.env, FLOWER_ADMIN_URL: app.adminUrl };
  const ran = await promisify(execFile)(path("../node_modules/.bin/vitest"), flags, { cwd: path(""), env }).catch((error) => error);
  const { numPassedTests, numTotalTests, testResults } = JSON.parse(read("report.json"));
  const failed = testResults[0].assertionResults.filter(({ status }) => status !== "passed");
  assert.deepEqual(failed.map(({ title, failureMessages }) => `${title}: ${failureMessages[0]?.slice(0, 600)}`), [], testResults[0].message);
  assert.ok(numPassedTests > (process.env.ALL_SUITES ? 300 : 15) && !(ran instanceof Error), `${ran.stderr}${testResults[0].message}`);
  t.diagnostic(`${numPassedTests} of ${numTotalTests} tests passed`);
});
