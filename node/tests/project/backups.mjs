// Runs an application on `flower dev` with backups, for tests that restore partitions.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually, startDev } from "./dev-cluster.mjs";

/**
 * Like `startDev`. The result can also note a time, and restore a partition to it.
 * @param {import("node:test").TestContext} t
 * @param {string} source
 * @param {{ groups?: number, data?: string, port?: number, env?: Record<string, string> }} options
 */
export async function startWithBackups(t, source, { groups = 1, data, port, env } = {}) {
  const archive = mkdtempSync(join(tmpdir(), "flower-archive-"));
  const backup = { FLOWER_BACKUP_URL: `file://${archive}`, FLOWER_BACKUP_INTERVAL_MS: "100" };
  const dev = await startDev(t, source, { groups, data, port, env: { ...backup, ...env } });
  t.after(() => rmSync(archive, { recursive: true, force: true }));

  const reports = () => {
    const urls = dev.nodes().length > 0 ? dev.nodes().map((node) => node.adminUrl) : [dev.adminUrl];
    return Promise.all(urls.map(async (url) => (await fetch(`${url}/v1/admin/report`)).json()));
  };
  /** Waits until the archive has all writes so far. */
  async function archived() {
    const wanted = (await reports()).map((report) => report.positions.revision);
    await eventually(async () => {
      for (const [index, report] of (await reports()).entries()) assert.ok(report.backup.window.latestRevision >= wanted[index]);
    });
  }
  await archived();

  let restores = 0;
  return {
    ...dev,
    archive: backup.FLOWER_BACKUP_URL,
    archived,
    /** A time that separates the writes before this call from those after it. */
    async moment() {
      await sleep(20);
      const time = new Date().toISOString();
      await sleep(20);
      return time;
    },
    async restore(partition, time, flags = "") {
      await archived();
      restores++;
      return dev.flower(`partition restore ${partition} --confirm ${partition} --time ${time} --id r${restores} ${flags}`.trim());
    },
    undo: (partition) => dev.flower(`partition restore ${partition} --confirm ${partition} --undo`),
    read: (partition, name, args = {}) => dev.client.partition(partition).query(name, args, { read: "fresh" }),
    mutate: (partition, name, args = {}) => dev.client.partition(partition).mutate(name, args),
  };
}
