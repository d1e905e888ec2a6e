// Single `flower serve` nodes, for tests that choose a cluster's id, or restore or promote one.
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../sdk/client/client.js";
import { admin, commands, launch, nodeAt } from "../launcher.mjs";
import { reservePorts } from "../ports.mjs";

const ROOT = mkdtempSync(join(tmpdir(), "flower-nodes-"));
process.on("exit", () => rmSync(ROOT, { recursive: true, force: true }));

/** The settings for backups to a new directory. */
export const newArchive = () => ({ FLOWER_BACKUP_URL: `file://${mkdtempSync(join(ROOT, "archive-"))}`, FLOWER_BACKUP_INTERVAL_MS: "100" });

/** A time that separates the writes before this call from those after it. */
export async function moment() {
  await sleep(20);
  const time = new Date().toISOString();
  await sleep(20);
  return time;
}

/**
 * An empty node that has yet to start.
 * @param {import("node:test").TestContext} t
 * @param {Record<string, string>} env
 */
export async function newNode(t, env = {}) {
  const cwd = mkdtempSync(join(ROOT, "node-"));
  const { url, address, adminUrl, serve } = nodeAt(await reservePorts());
  const { flower, json } = commands(t, cwd, adminUrl);
  let running;

  const node = {
    url,
    adminUrl,
    client: connect(url),
    write: (file, text) => writeFileSync(join(cwd, file), text),
    flower,
    json,
    metrics: async () => (await fetch(`${adminUrl}/metrics`)).text(),
    /** Repeats an admin request until it succeeds and its response `fits`. */
    admin: (route, body, fits) => admin(node, route, body, { fits }),
    report: (fits) => node.admin("report", undefined, fits),
    archived: () => node.report(({ backup }) => backup.unarchivedMs === 0),
    ready: () => node.report(({ ready, role }) => ready && role === "leader"),
    start(more = {}) {
      running = launch(t, "flower", [...serve, "--data=data", "--stop-grace-ms=100"], { cwd, env: { FLOWER_MEMORY_LIMIT_BYTES: "512Mi", ...env, ...more } });
    },
    pid: () => running.child.pid,
    exited: () => running.closed,
    kill: () => running.child.kill("SIGKILL") && running.closed,
    /** The request that makes it the only member of a cluster. */
    bootstrap: async (cluster) => ({ fence: {}, cluster, group: 0, member: (await node.admin("identity")).member, address, size: 1 }),
    deploy(source) {
      node.write("app.js", source);
      return node.flower("deploy app.js");
    },
    /** Starts it from a backup, and returns what the restore has printed. */
    async restore(archive, flags) {
      const text = await node.flower(`restore --from ${archive.FLOWER_BACKUP_URL} --data data --advertise ${address} ${flags}`.trim());
      node.start();
      await node.ready();
      return text;
    },
  };
  t.after(() => node.client.close());
  return node;
}

/** Starts the cluster `shop` with an application. */
export async function startShop(t, source, env) {
  const node = await newNode(t, env);
  node.start();
  await node.admin("bootstrap", await node.bootstrap("shop"));
  await node.deploy(source);
  return node;
}
