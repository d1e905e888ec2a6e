// `../run` puts the temporary folder on a device that pauses while the file system in the argument is frozen.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readlinkSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { startShop } from "../../../../node/tests/project/serve-node.mjs";

/** Longer than a worker may seem stuck. */
const PAUSE_SECONDS = 12;
const APP = `import { mutation, query, t, table } from "@flower/sdk";
table("rows", { text: t.text() });
export const add = mutation({ args: { texts: t.list(t.text()) } }, (tx, { texts }) => texts.map((text) => tx.rows.insert({ text })));
export const size = query({ args: { id: t.text() } }, (db, { id }) => db.rows.get(id).text.length);`;

test("calls that wait for a paused device are neither over their budget nor stuck", async (t) => {
  const shop = await startShop(t, APP, { FLOWER_CACHE_MODE: "fixed", FLOWER_PAGE_CACHE_BYTES: "4Mi", FLOWER_VALUE_CACHE_BYTES: "4Mi" });
  const call = async (path, args) => {
    const response = await fetch(`${shop.url}/v1/p/_/${path}`, { method: "POST", body: JSON.stringify(args), headers: { "flower-read": "local" } });
    return response.json();
  };
  const add = (count) => call("m/add", { texts: Array.from({ length: count }, () => randomBytes(1500).toString("hex")) });
  const ids = [];
  for (let batch = 0; batch < 40; batch++) ids.push(...(await add(80)));
  process.kill(shop.pid(), "SIGTERM");
  await shop.exited();
  shop.start();
  await shop.ready();
  assert.equal(await call("q/size", { id: ids[0] }), 3000);
  const state = `${readlinkSync(`/proc/${shop.pid()}/cwd`)}/data/state.redb`;
  execFileSync("sync", [state]);
  execFileSync("dd", [`if=${state}`, "iflag=nocache", "count=0", "status=none"]);

  // A process of its own ends the pause, even if this one is killed.
  const script = 'fsfreeze --freeze "$0" && echo frozen && sleep "$1"; fsfreeze --unfreeze "$0"';
  const pause = spawn("sh", ["-c", script, process.argv[2], String(PAUSE_SECONDS)], { detached: true, stdio: ["ignore", "pipe", "ignore"] });
  let isPaused = true;
  const ended = once(pause, "exit").then(() => (isPaused = false));
  await once(pause.stdout, "data");
  const write = add(1).then((result) => {
    assert.ok(!isPaused || result.retryable, `a paused device took a write: ${JSON.stringify(result)}`);
  });
  await sleep(500);
  const reads = await Promise.all([500, 1000, 1500, 2000, 2500].map((at) => call("q/size", { id: ids[at] })));
  for (const result of reads) assert.ok(result === 3000 || result.retryable, JSON.stringify(result));
  await Promise.all([write, ended]);

  await shop.ready();
  const [id] = await add(1);
  assert.equal(await call("q/size", { id }), 3000);
  assert.match(await shop.metrics(), /^flower_javascript_workers_stuck\S* 0$/m);
});
