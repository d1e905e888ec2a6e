// auth-adapter.mjs runs this under Vitest. The adapter runs here, and its query and mutation on the node.

import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { getAuthTables } from "@better-auth/core/db";
import * as suites from "@better-auth/test-utils/adapter";
import { flowerAdapter } from "./node_modules/@flower/auth/adapter.js";

async function call(path, args) {
  const headers = { "content-type": "application/json", "idempotency-key": randomUUID() };
  const response = await fetch(`${process.env.FLOWER_ADMIN_URL}/v1/admin/call/v1/p/_/${path}`, { method: "POST", headers, body: JSON.stringify(args) });
  const body = await response.json();
  if (!response.ok) throw new Error(body.detail);
  return body;
}
const store = { read: (args) => call("q/authRead", args), write: (args) => call("m/authWrite", args) };

let deployed = "{}";

/** Empties the tables, and deploys those for these options. A computed default becomes a function again. */
async function runMigrations(options) {
  const schema = JSON.stringify(getAuthTables(options), (key, value) => (key === "defaultValue" && typeof value === "function" ? "COMPUTED" : value));
  for (const { modelName } of Object.values(JSON.parse(deployed)).toReversed()) await store.write({ op: "deleteMany", model: modelName });
  if (schema === deployed) return;
  const input = `const SCHEMA = ${schema.replaceAll('"COMPUTED"', "() => {}")};\n${readFileSync("bundle.js", "utf8")}`;
  execFileSync("flower", ["deploy", "-"], { input });
  deployed = schema;
}

// The other two suites are for transactions and serial ids, which the adapter declares that it lacks.
const { normalTestSuite, joinsTestSuite, uuidTestSuite, caseInsensitiveTestSuite, authFlowTestSuite } = suites;
const tests = [caseInsensitiveTestSuite(), authFlowTestSuite()];
// These repeat one long list of tests under different options.
if (process.env.ALL_SUITES) tests.unshift(normalTestSuite(), joinsTestSuite(), uuidTestSuite());
(await suites.testAdapter({ adapter: () => flowerAdapter(store), runMigrations, tests })).execute();
