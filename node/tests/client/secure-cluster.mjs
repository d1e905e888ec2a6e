// Forms a cluster of `flower serve` processes that require tokens.

import { execFile } from "node:child_process";
import { mkdirSync, openSync, writeFileSync } from "node:fs";
import { promisify } from "node:util";
import { admin, form, launch, nodeAt } from "../launcher.mjs";
import { reservePorts } from "../ports.mjs";
import { binary, data } from "./dev-cluster.mjs";

export const secret = (name) => `${name}-${"0123456789abcdef".repeat(2)}`;
const auth = `${data}/auth`;
mkdirSync(auth);
for (const name of ["client", "admin", "peer"]) writeFileSync(`${auth}/${name}`, secret(name));

class Node {
  constructor(port, group, env) {
    Object.assign(this, { port, group, env, adminToken: secret("admin"), ...nodeAt(port) });
    this.start();
  }

  start() {
    const { port, group, env } = this;
    const flags = `--group=${group} --join-cluster=${group > 0} --log=${env.FLOWER_LOG ?? "error,openraft=off"}
      --limit-wall-ms=60000 --watch-heartbeat-ms=200 --memory-limit-bytes=536870912`.split(/\s+/);
    // A test that sets a filter reads the log from this file.
    const log = env.FLOWER_LOG ? openSync(`${data}/${port}.log`, "a") : "inherit";
    const options = { env, inherited: {}, stdio: ["inherit", "inherit", log], signal: "SIGKILL" };
    Object.assign(this, launch(null, binary, [...this.serve, `--data=${data}/${port}`, `--auth-dir=${auth}`, ...flags], options));
    this.child.unref();
  }

  async restart() {
    this.child.ref();
    await this.stop();
    this.start();
    await this.ready();
  }

  ready() {
    return admin(this, "report", undefined, { fits: ({ ready }) => ready });
  }

  admin(route, body) {
    return admin(this, route, body);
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

/** Starts groups of these sizes and returns all their nodes. */
export async function cluster(sizes, env = {}) {
  const first = await reservePorts();
  let count = 0;
  const groups = sizes.map((length, group) => Array.from({ length }, () => new Node(first + 3 * count++, group, env)));
  await Promise.all(groups.map((nodes, group) => form(nodes, "test", group)));
  const addresses = (node) => ({ client: new URL(node.url).host, admin: new URL(node.adminUrl).host });
  const all = groups.map((nodes, group) => ({ group, nodes: nodes.map(addresses) }));
  await groups[0][0].admin("groups", () => ({ fence: {}, groups: all }));
  await Promise.all(groups.flat().map((node) => node.ready()));
  return groups.flat();
}
