// Single `flower serve` nodes, for tests that choose a cluster's id, or restore or promote one.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../sdk/client/client.js";
import { reservePorts } from "../ports.mjs";
import { eventually, launch } from "./dev-cluster.mjs";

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
  const port = await reservePorts();
  const url = `http://127.0.0.1:${port}`;
  const address = `127.0.0.1:${port + 1}`;
  const adminUrl = `http://127.0.0.1:${port + 2}`;
  const ports = `--client-port=${port} --peer-port=${port + 1} --admin-port=${port + 2}`;
  const args = `serve --data=data --listen=127.0.0.1 --advertise=${address} ${ports} --stop-grace-ms=100`.split(" ");
  let running;

  async function run(command, code = 0) {
    const { lines, errors, closed } = launch(t, "flower", command.split(" "), { cwd, env: { FLOWER_ADMIN_URL: adminUrl } });
    const [status] = await closed;
    const text = [...lines, ...errors].join("\n");
    assert.equal(status, code, `flower ${command}\n${text}`);
    return { lines, text };
  }

  const node = {
    url,
    adminUrl,
    client: connect(url),
    write: (file, text) => writeFileSync(join(cwd, file), text),
    /** Runs a command, whose arguments are separated by spaces, and checks its exit code. */
    flower: async (command, code) => (await run(command, code)).text,
    json: async (command, code) => JSON.parse((await run(`${command} --output json`, code)).lines.join("\n")),
    metrics: async () => (await fetch(`${adminUrl}/metrics`)).text(),
    /** Repeats an admin request until it succeeds and its response `fits`. */
    admin: (route, body, fits = () => true) =>
      eventually(async () => {
        const response = await fetch(`${adminUrl}/v1/admin/${route}`, body && { method: "POST", body: JSON.stringify(body) });
        const json = await response.json();
        assert.ok(response.ok && fits(json), JSON.stringify(json));
        return json;
      }),
    report: (fits) => node.admin("report", undefined, fits),
    archived: () => node.report(({ backup }) => backup.unarchivedMs === 0),
    ready: () => node.report(({ ready, role }) => ready && role === "leader"),
    start(more = {}) {
      running = launch(t, "flower", args, { cwd, env: { FLOWER_MEMORY_LIMIT_BYTES: "512Mi", ...env, ...more } });
    },
    pid: () => running.child.pid,
    kill: () => running.child.kill("SIGKILL") && running.closed,
    /** The request that makes it the only member of a cluster. */
    bootstrap: async (cluster) => ({ fence: {}, cluster, group: 0, member: (await node.admin("identity")).member, address, size: 1 }),
    deploy(source) {
      node.write("app.js", source);
      return node.flower("deploy app.js");
    },
    /** Starts it from a backup, and returns what the restore has printed. */
    async restore(archive, flags) {
      const text = await node.flower(`restore --from ${archive.FLOWER_BACKUP_URL} --data data --advertise ${address} ${flags}`);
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
