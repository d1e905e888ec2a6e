import assert from "node:assert/strict";
import { test } from "node:test";
import { startWithBackups } from "./backups.mjs";
import { eventually } from "./dev-cluster.mjs";

/** `start` leaves a failed job that has a step. `strictRetries` needs feature level 5 by itself. */
const app = (strictRetries) => `
import { action, mutation } from "@flower/sdk";

export const start = mutation({ args: {} }, (tx) => work.schedule(tx, {}));
export const work = action({ args: {}, attempts: 1, strictRetries: ${strictRetries} }, async (ctx) => {
  await ctx.step("first", () => 1);
  throw new Error("stuck on purpose");
});
`;

test("a group reaches feature level 5 only when it gets a job with steps", async (t) => {
  const dev = await startWithBackups(t, app(false), { groups: 5 });
  for (const name of ["plain", "steps"]) await dev.flower(`partition create ${name} --group 0`);
  await dev.mutate("steps", "start");
  await eventually(async () => assert.equal((await dev.json("queues --partition steps"))[0].failed, 1));
  const withSteps = await dev.moment();
  await dev.flower("export steps.ndjson --partition steps");
  await dev.flower("partition move plain --group 1");
  assert.deepEqual(await dev.levels(), [5, 4, 4, 4, 4]);

  await dev.flower("partition move steps --group 1");
  assert.deepEqual(await dev.levels(), [5, 5, 4, 4, 4]);

  await dev.flower("queues cancel work --all --partition steps");
  const withoutSteps = await dev.moment();
  await dev.flower("partition move steps --group 2");
  assert.deepEqual(await dev.levels(), [5, 5, 4, 4, 4]);
  await dev.restore("steps", withSteps);
  assert.deepEqual(await dev.levels(), [5, 5, 5, 4, 4]);

  // Only the data that is kept for an undo has the job.
  await dev.restore("steps", withoutSteps);
  await dev.flower("partition move steps --group 3");
  assert.deepEqual(await dev.levels(), [5, 5, 5, 5, 4]);

  await dev.flower("partition create copy --for-import --group 4");
  await dev.flower("import steps.ndjson --partition copy");
  assert.deepEqual(await dev.levels(), [5, 5, 5, 5, 5]);
});

test("a bundle that needs feature level 5 raises the groups that it reaches", async (t) => {
  const dev = await startWithBackups(t, app(false), { groups: 3 });
  await dev.flower("partition create acme --group 1");
  const body = JSON.stringify({ fence: {}, partitions: ["acme"], source: app(true) });
  const response = await fetch(`${dev.adminUrl}/v1/admin/canaries/start`, { method: "POST", body });
  assert.equal(response.status, 200, await response.text());
  assert.deepEqual(await dev.levels(), [4, 5, 4]);
  await dev.flower("partition move acme --group 0");
  assert.deepEqual(await dev.levels(), [5, 5, 4]);
  await dev.deploy(app(true));
  assert.deepEqual(await dev.levels(), [5, 5, 5]);
});
