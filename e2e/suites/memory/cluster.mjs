// A group of `flower serve` processes, each in its own cgroup.

import { execFileSync, spawn } from "node:child_process";
import { closeSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { createSecureContext } from "node:tls";
import { Cgroup } from "./cgroup.mjs";
import { Client, expectSuccess, HOST } from "./client.mjs";

/** Every port is free in the test's network namespace. */
const FIRST_PORT = 7700;

/** Writes a CA and the nodes' certificate, and returns a context that trusts them. @param {string} cwd */
function createCertificates(cwd) {
  const common = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 90";
  for (const flags of [
    "-subj /CN=flower-ca -keyout ca.key -out ca.crt -addext keyUsage=critical,keyCertSign",
    `-subj /CN=flower -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:${HOST}`,
  ]) {
    execFileSync("openssl", `${common} ${flags}`.split(" "), { cwd, stdio: "pipe" });
  }
  // TLS 1.2 resumes a session without a key exchange, which makes thousands of connections cheap. Peers use 1.3.
  return createSecureContext({ ca: readFileSync(join(cwd, "ca.crt")), maxVersion: "TLSv1.2" });
}

export class Node {
  /** The last page of metrics that it served. */
  metrics = "";
  /** Whether it need not serve them. */
  isAway = false;
  /** @type {Record<string, string>} */
  #env = {};
  /** Absent while the test keeps it down. @type {import("node:child_process").ChildProcess | undefined} */
  process;

  /** @param {Cluster} cluster @param {number} index @param {Cgroup} cgroup @param {import("node:tls").SecureContext} [secureContext] */
  constructor(cluster, index, cgroup, secureContext) {
    const port = FIRST_PORT + 10 * index;
    this.cluster = cluster;
    this.name = `n${index}`;
    this.client = new Client(cluster.scope, port, secureContext);
    this.peerPort = port + 1;
    this.address = `${HOST}:${this.peerPort}`;
    this.admin = new Client(cluster.scope, port + 2, secureContext);
    this.cgroup = cgroup;
  }

  /** @param {Record<string, string>} env By default, that of the last start. */
  start(env = this.#env) {
    this.#env = env;
    const { binary, data, logs, scope } = this.cluster;
    const ports = `--client-port=${this.client.port} --peer-port=${this.peerPort} --admin-port=${this.admin.port}`;
    const args = `serve --name=${this.name} --data=${this.name} --listen=${HOST} --advertise=${this.address} ${ports}`.split(" ");
    const log = openSync(join(logs, `${this.name}.log`), "a");
    const [shell, ...command] = this.cgroup.command([binary, ...args]);
    const child = spawn(shell, command, { cwd: data, env, stdio: ["ignore", log, log] });
    closeSync(log);
    this.process = child;
    this.exit = new Promise((resolve) => child.on("error", scope.fail).on("close", resolve));
    child.on("exit", (code, signal) => {
      const event = this.cgroup.oomKills() ? "was OOM-killed" : `exited with ${signal ?? code}`;
      if (scope.isOpen && this.process === child) scope.fail(new Error(`${this.name} ${event}`, { cause: this }));
    });
  }

  async member() {
    return (await this.admin.json("/v1/admin/identity")).member;
  }

  async scrape() {
    this.metrics = expectSuccess(await this.admin.send("/metrics"));
  }

  /** A value from the last scrape. @param {string} name With its labels. */
  metric(name) {
    const line = this.metrics.split("\n").find((line) => line.startsWith(`${name} `));
    if (!line) throw new Error(`${this.name} does not report ${name}`);
    return Number(line.slice(name.length));
  }

  async kill() {
    const child = this.process;
    this.process = undefined;
    child?.kill("SIGKILL");
    await this.exit;
  }

  async remove() {
    await this.kill();
    this.cgroup.remove();
  }
}

export class Cluster {
  /** @type {Node[]} */
  nodes = [];

  /** @param {import("./scope.mjs").Scope} scope @param {string} binary @param {string} logs A folder of its own. */
  constructor(scope, binary, logs) {
    this.scope = scope;
    this.binary = binary;
    this.logs = logs;
    this.data = join(logs, "data");
  }

  /** Adds a node, which has yet to start. @param {Cgroup} cgroup @param {import("node:tls").SecureContext} [secureContext] */
  add(cgroup, secureContext) {
    const node = new Node(this, this.nodes.length, cgroup, secureContext);
    this.nodes.push(node);
    return node;
  }

  /** Starts three nodes. @param {import("./plan.mjs").Plan} plan */
  async start(plan) {
    for (const name of ["files", "backups"]) mkdirSync(join(this.data, name), { recursive: true });
    const secureContext = plan.tls ? createCertificates(this.data) : undefined;
    for (let index = 0; index < 3; index++) {
      const node = this.add(new Cgroup(`flower-memory-${process.pid}-n${index}`), secureContext);
      await node.cgroup.configure(plan.startLimitMib);
      node.start({
        FLOWER_PROFILE: plan.small ? "small" : "standard",
        FLOWER_TLS_DIR: plan.tls ? this.data : "",
        FLOWER_FILES_URL: `file://${this.data}/files`,
        FLOWER_BACKUP_URL: `file://${this.data}/backups`,
        FLOWER_EGRESS_ALLOW: HOST,
        TMPDIR: this.data,
      });
    }
  }

  async form() {
    for (const node of this.nodes) {
      const { address } = node;
      const member = await this.scope.retry(`starting ${node.name}`, () => node.member());
      if (node === this.nodes[0]) {
        await node.admin.json("/v1/admin/bootstrap", { fence: {}, cluster: "memory", group: 0, member, address, size: this.nodes.length });
      } else {
        await this.scope.retry(`adding ${node.name}`, () => this.sendFenced("add-learner", { member, address }));
        await this.scope.retry(`promoting ${node.name}`, () => this.sendFenced("promote", { member }));
      }
    }
    await this.scope.retry("forming the group", async () => (await this.findLeader()).node.admin.json("/v1/admin/formed", {}));
  }

  findLeader() {
    return Promise.any(
      this.nodes.map(async (node) => {
        const report = await node.admin.json("/v1/admin/report");
        if (report.role !== "leader") throw new Error(`${node.name} is not the leader`);
        return { node, report };
      }),
    );
  }

  /** Sends an admin request to the leader, with the current membership as its precondition. @param {string} route @param {object} body */
  async sendFenced(route, body) {
    const { node, report } = await this.findLeader();
    return node.admin.json(`/v1/admin/${route}`, { fence: { configuration: report.configuration.version }, ...body });
  }
}
