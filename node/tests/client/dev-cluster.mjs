// Runs `flower dev` for the tests that take the arguments FLOWER_BINARY DIRECTORY.

import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import * as launcher from "../launcher.mjs";

export const { until } = launcher;
export const [binary, data] = process.argv.slice(2);
const app = fileURLToPath(new URL("../../../docs/examples/pizza.js", import.meta.url));
setTimeout(() => assert.fail("the test is stuck"), 900_000).unref();

/** Resolves once the application is deployed, and rejects with the command's error. */
export function dev(port, ...flags) {
  const options = { inherited: {}, stdio: ["ignore", "pipe", "inherit"] };
  return launcher.launchDev(null, binary, [app, `--data=${data}`, `--port=${port}`, ...flags], options);
}

/** Calls a node's admin API until the result is final. */
export const admin = (node, route, body) => launcher.admin(node, route, body, { strict: true });
