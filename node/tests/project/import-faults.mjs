// `flower import --table` stores each row once and in order, whatever interrupts it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { startWithBackups } from "./backups.mjs";
import { eventually, startDev } from "./dev-cluster.mjs";

const ROWS = 200_000;
const APP = `
import { query, t, table } from "@flower/sdk";
table("numbers", { n: t.int() });
export const newest = query((db) => db.numbers.range().desc().first()?.n ?? 0);
`;
const IMPORT = "import --table numbers numbers.csv --partition acme";

async function prepare(dev, group) {
  await dev.flower(`partition create acme --group ${group}`);
  dev.write("numbers.csv", `n\n${Array.from({ length: ROWS }, (_, n) => `${n + 1}\n`).join("")}`);
  const newest = () => eventually(() => dev.client.partition("acme").query("newest", {}, { read: "fresh" }));
  return {
    async progress() {
      const wanted = Math.min((await newest()) + 8_000, ROWS);
      await eventually(async () => assert.ok((await newest()) >= wanted));
    },
    async check() {
      const lines = (await dev.flower("export --table numbers - --partition acme")).split("\n").slice(1);
      assert.equal(lines.length, ROWS);
      assert.equal(lines.findIndex((line, index) => !line.endsWith(`,${index + 1}`)), -1);
    },
  };
}

test("signals, failovers and a move", async (t) => {
  const dev = await startDev(t, APP, { groups: 2, replicas: 3 });
  const { progress, check } = await prepare(dev, 1);
  for (const [index, { adminUrl }] of dev.nodes().slice(2).entries()) {
    const { child, closed } = dev.start(`${IMPORT} --admin-url ${adminUrl}`);
    await progress();
    child.kill(index === 0 ? "SIGINT" : "SIGKILL");
    await closed;
  }
  async function disturb() {
    await progress();
    process.kill((await dev.leader(1)).pid, "SIGKILL");
    await progress();
    await eventually(() => dev.flower("partition move acme --group 0"));
    process.kill((await dev.leader(0)).pid, "SIGKILL");
  }
  const [report] = await Promise.all([dev.json(IMPORT), disturb()]);
  assert.equal(report.inserted + report.alreadyImported, ROWS);
  await eventually(check);
});

test("a restore that rolls back part of a running import", async (t) => {
  const dev = await startWithBackups(t, APP);
  const { progress, check } = await prepare(dev, 0);
  const { child, closed, errors } = dev.start(IMPORT);
  async function whilePaused(act) {
    await progress();
    child.kill("SIGSTOP");
    return act().finally(() => child.kill("SIGCONT"));
  }
  const time = await whilePaused(() => dev.moment());
  await whilePaused(() => dev.restore("acme", time));
  await closed;
  assert.match(errors.join("\n"), /a restore of the partition has rolled back some of these rows/);
  await dev.flower(IMPORT);
  await check();
});
