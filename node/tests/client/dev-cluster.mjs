// Runs `flower dev` for the tests that take the arguments FLOWER_BINARY DIRECTORY.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

export const [binary, data] = process.argv.slice(2);
const app = fileURLToPath(new URL("../../../docs/examples/pizza.js", import.meta.url));
setTimeout(() => assert.fail("the test is stuck"), 900_000).unref();

/** Waits for a truthy result. Only a failing test reaches the timeout. */
export async function until(condition) {
  const deadline = Date.now() + 120_000;
  for (;;) {
    const value = await condition();
    if (value) return value;
    assert.ok(Date.now() < deadline, `never: ${condition}`);
    await sleep(20);
  }
}

/** Resolves once the application is deployed, and rejects with the command's error. */
export async function dev(port, ...flags) {
  const args = ["--output=json", "dev", app, `--data=${data}`, `--port=${port}`, ...flags];
  // The time limit of a call must not depend on the test machine's load.
  const child = spawn(binary, args, { stdio: ["ignore", "pipe", "inherit"], env: { FLOWER_LIMIT_WALL_MS: "60000" } });
  process.on("exit", () => child.kill());
  const closed = once(child, "close");
  const nodes = {};
  await new Promise((resolve, reject) => {
    closed.then(([code]) => reject(new Error(`flower dev exited with ${code}`)));
    createInterface(child.stdout).on("line", (line) => {
      const event = JSON.parse(line);
      if (event.event === "node") nodes[event.name] = event;
      if (event.event === "deployed") resolve();
      if (event.message) reject(new Error(event.message));
    });
  });
  const stop = async (signal) => {
    child.kill(signal);
    return (await closed)[0];
  };
  return { nodes, stop };
}

/** Calls a node's admin API until the result is final. */
export function admin(node, path, body) {
  return until(async () => {
    const request = body && { method: "POST", body: JSON.stringify(body) };
    const response = await fetch(`${node.adminUrl}/v1/admin/${path}`, request);
    const result = await response.json();
    assert.ok(response.ok || result.retryable, JSON.stringify(result));
    return response.ok && result;
  });
}
