// Forms a cluster of `flower serve` processes that require tokens.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, openSync, writeFileSync } from "node:fs";
import { promisify } from "node:util";
import { reservePorts } from "../ports.mjs";
import { binary, data, until } from "./dev-cluster.mjs";

export const secret = (name) => `${name}-${"0123456789abcdef".repeat(2)}`;
const auth = `${data}/auth`;
mkdirSync(auth);
for (const name of ["client", "admin", "peer"]) writeFileSync(`${auth}/${name}`, secret(name));

class Node {
  constructor(port, group, env) {
    Object.assign(this, { port, group, env, url: `http://127.0.0.1:${port}`, adminUrl: `http://127.0.0.1:${port + 2}` });
    this.address = `127.0.0.1:${port + 1}`;
    this.start();
    process.on("exit", () => this.child.kill("SIGKILL"));
  }

  start() {
    const { port, group, env } = this;
    const args = `--listen=127.0.0.1 --advertise=${this.address} --group=${group} --join-cluster=${group > 0}
      --client-port=${port} --peer-port=${port + 1} --admin-port=${port + 2} --log=${env.FLOWER_LOG ?? "error,openraft=off"}
      --limit-wall-ms=60000 --watch-heartbeat-ms=200 --memory-limit-bytes=536870912`.split(/\s+/);
    // A test that sets a filter reads the log from this file.
    const log = env.FLOWER_LOG ? openSync(`${data}/${port}.log`, "a") : "inherit";
    this.child = spawn(binary, ["serve", `--data=${data}/${port}`, `--auth-dir=${auth}`, ...args], { env, stdio: ["inherit", "inherit", log] });
    this.child.unref();
  }

  async restart() {
    this.child.ref();
    this.child.kill("SIGKILL");
    await once(this.child, "exit");
    this.start();
    await this.ready();
  }

  ready() {
    return until(async () => (await this.admin("report")).ready);
  }

  /** Retries until the node accepts the request. */
  admin(path, body) {
    return until(async () => {
      const request = body && { method: "POST", body: JSON.stringify(await body()) };
      const headers = { authorization: `Bearer ${secret("admin")}` };
      const response = await fetch(`${this.adminUrl}/v1/admin/${path}`, { ...request, headers }).catch(() => null);
      const result = await response?.json();
      assert.notEqual(response?.status, 400, result?.detail);
      return response?.ok && result;
    });
  }

  async flower(args, input) {
    const run = promisify(execFile)(binary, [...args.split(" "), `--admin-url=${this.adminUrl}`, `--auth-dir=${auth}`]);
    run.child.stdin.end(input);
    return (await run).stdout;
  }

  async metric(name) {
    const text = await (await fetch(`${this.adminUrl}/metrics`)).text();
    return Number(text.match(new RegExp(`^${name}\\S* (.*)`, "m"))[1]);
  }
}

async function form([first, ...others]) {
  const fence = async () => ({ configuration: (await first.admin("report")).configuration?.version });
  const about = async (node) => ({ member: (await node.admin("identity")).member, fence: await fence() });
  const group = { address: first.address, cluster: "test", group: first.group, size: others.length + 1 };
  await first.admin("bootstrap", async () => ({ ...(await about(first)), ...group }));
  for (const node of others) {
    await first.admin("add-learner", async () => ({ ...(await about(node)), address: node.address }));
    await first.admin("promote", () => about(node));
  }
  await first.admin("formed", () => ({}));
}

/** Starts groups of these sizes and returns all their nodes. */
export async function cluster(sizes, env = {}) {
  const first = await reservePorts();
  let count = 0;
  const groups = sizes.map((length, group) => Array.from({ length }, () => new Node(first + 3 * count++, group, env)));
  await Promise.all(groups.map(form));
  const addresses = (node) => ({ client: new URL(node.url).host, admin: new URL(node.adminUrl).host });
  const all = groups.map((nodes, group) => ({ group, nodes: nodes.map(addresses) }));
  await groups[0][0].admin("groups", () => ({ fence: {}, groups: all }));
  await Promise.all(groups.flat().map((node) => node.ready()));
  return groups.flat();
}
