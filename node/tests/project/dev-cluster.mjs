// Runs an application on `flower dev`, for tests that need real nodes and commands.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../sdk/client/client.js";
import { reservePorts } from "../ports.mjs";
import { project } from "./project.mjs";

/** How long to wait for something that must happen. Only a failing test takes this long. */
const TIMEOUT_MS = 120_000;

/**
 * Repeats `check` until it does not throw, and returns its result.
 * @template T
 * @param {() => T | Promise<T>} check
 */
export async function eventually(check) {
  const deadline = Date.now() + TIMEOUT_MS;
  while (true) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await sleep(50);
    }
  }
}

/**
 * Starts a program that stops with the test. `lines` and `errors` fill with its output.
 * @param {import("node:test").TestContext} t
 * @param {string} program
 * @param {string[]} args
 * @param {{ cwd?: string, env?: Record<string, string> }} options
 */
export function launch(t, program, args, { cwd, env } = {}) {
  const child = spawn(program, args, { cwd, env: { ...process.env, ...env }, stdio: ["ignore", "pipe", "pipe"] });
  const [lines, errors] = [[], []];
  createInterface(child.stdout).on("line", (line) => lines.push(line));
  createInterface(child.stderr).on("line", (line) => errors.push(line));
  const closed = once(child, "close");
  async function stop() {
    child.kill();
    await closed;
  }
  t.after(stop);
  return { child, lines, errors, closed, stop };
}

/**
 * Starts `flower dev` with this source and waits for its deployment.
 * @param {import("node:test").TestContext} t
 * @param {string} source
 * @param {{ replicas?: number, groups?: number, env?: Record<string, string> }} options
 */
export async function startDev(t, source, { replicas = 1, groups = 1, data, port, env } = {}) {
  const files = project(t, { "app.js": source }, { packages: false });
  port ??= await reservePorts();
  const args = ["dev", files.path("app.js"), "--output=json", `--port=${port}`, `--replicas=${replicas}`, `--groups=${groups}`];
  if (data) args.push(`--data=${data}`);
  const dev = launch(t, "flower", args, { env });
  const events = (name) => dev.lines.map((line) => JSON.parse(line)).filter(({ event }) => event === name);
  const output = () => [...dev.lines, ...dev.errors].join("\n");
  await eventually(() => assert.ok(dev.child.exitCode !== null || ["deployed", "refused", "failed"].flatMap(events).length > 0, output()));
  assert.ok(events("deployed").length > 0, output());

  const [{ url, adminUrl }] = events("started");
  /** The latest process of each node. A single node reports none. */
  const nodes = () => [...new Map(events("node").map((node) => [node.name, node])).values()];
  const client = connect(nodes().length > 0 ? nodes().map((node) => node.url) : url);
  t.after(() => client.close());

  /** Starts a `flower` command. Its arguments are separated by spaces. */
  const start = (command) => launch(t, "flower", command.split(" "), { cwd: files.path(""), env: { FLOWER_ADMIN_URL: adminUrl } });
  /** Runs a `flower` command and checks its exit code. */
  async function run(command, code = 0) {
    const { lines, errors, closed } = start(command);
    const [status] = await closed;
    const text = [...lines, ...errors].join("\n");
    assert.equal(status, code, `flower ${command}\n${text}`);
    return { lines, text };
  }

  return {
    url,
    adminUrl,
    client,
    nodes,
    start,
    stop: dev.stop,
    write: files.write,
    /** Ends a single node without waiting for its calls. */
    kill: () => dev.child.kill("SIGKILL") && dev.closed,
    /** What the nodes have logged. */
    log: () => dev.errors.join("\n"),
    flower: async (command, code) => (await run(command, code)).text,
    json: async (command, code) => JSON.parse((await run(`${command} --output json`, code)).lines.join("\n")),
    deploy(next, code) {
      files.write("next.js", next);
      return this.flower("deploy next.js", code);
    },
    leader: (group) =>
      eventually(async () => {
        for (const node of nodes().filter((one) => one.group === group)) {
          const report = await (await fetch(`${node.adminUrl}/v1/admin/report`)).json();
          if (report.role === "leader") return node;
        }
        assert.fail(`group ${group} has no leader`);
      }),
  };
}
