// Starts `flower` processes for tests, and waits for them.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * @typedef {{ after: (cleanup: () => unknown) => void }} Test
 * @typedef {{ adminUrl: string, adminToken?: string }} AdminApi
 * @typedef {ReturnType<typeof JSON.parse>} Json
 * @typedef {object} Options
 * @property {string} [cwd]
 * @property {NodeJS.ProcessEnv} [env]
 * @property {NodeJS.ProcessEnv} [inherited] The variables that `env` adds to; by default, those of this process that are not Flower's.
 * @property {import("node:child_process").StdioOptions} [stdio]
 * @property {NodeJS.Signals} [signal] The signal that stops the program.
 */

/** How long to wait for something that must happen. Only a failing test takes this long. */
export const TIMEOUT_MS = 120_000;

/**
 * Waits for a truthy result, and returns it. An exception ends the wait.
 * @template T
 * @param {() => T | Promise<T>} condition @param {number} pauseMs @param {() => unknown} timeoutError
 */
export async function until(condition, pauseMs = 20, timeoutError = () => new Error(`never: ${condition}`)) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    const value = await condition();
    if (value) return value;
    if (Date.now() > deadline) throw timeoutError();
    await sleep(pauseMs);
  }
}

/**
 * Repeats `check` until it does not throw, and returns its result.
 * @template T
 * @param {() => T | Promise<T>} check
 */
export async function eventually(check) {
  /** @type {unknown} */
  let lastError;
  async function attempt() {
    try {
      return { result: await check() };
    } catch (error) {
      lastError = error;
    }
  }
  return (await until(attempt, 50, () => lastError)).result;
}

/** A node refuses unknown `FLOWER_` variables, such as those of the test harness. */
const ENVIRONMENT = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("FLOWER_")));

/** On a busy machine, a call can exceed the default time limit. */
const LIMITS = { FLOWER_LIMIT_WALL_MS: "60000" };

/** @type {Set<() => unknown>} */
const stops = new Set();
process.on("exit", () => {
  for (const stop of stops) stop();
});

/**
 * Starts a program that stops with the test, or else with this process. `lines` and `errors` fill with its output.
 * @param {Test | null} t @param {string} program @param {string[]} args @param {Options} options
 */
export function launch(t, program, args, { cwd, env, inherited = ENVIRONMENT, stdio = ["ignore", "pipe", "pipe"], signal } = {}) {
  const child = spawn(program, args, { cwd, env: { ...inherited, ...LIMITS, ...env }, stdio });
  const [lines, errors] = [child.stdout, child.stderr].map((stream) => {
    const read = /** @type {string[]} */ ([]);
    if (stream) createInterface(stream).on("line", (line) => read.push(line));
    return read;
  });
  const closed = once(child, "close");
  /** Resolves to the exit code. */
  async function stop() {
    child.kill(signal);
    return (await closed)[0];
  }
  stops.add(stop);
  child.on("close", () => stops.delete(stop));
  t?.after(stop);
  return { child, lines, errors, closed, stop, output: () => [...lines, ...errors].join("\n") };
}

/**
 * Starts `flower dev`, and rejects unless its first deployment ends with one of the `accepted` events.
 * @param {Test | null} t @param {string} program @param {string[]} args @param {Options & { accepted?: string[] }} options
 */
export async function launchDev(t, program, args, { accepted = ["deployed"], ...options } = {}) {
  const dev = launch(t, program, ["dev", "--output=json", ...args], options);
  /** @type {(...names: string[]) => Json[]} */
  const events = (...names) => dev.lines.map((line) => JSON.parse(line)).filter(({ event }) => names.includes(event));
  const hasEnded = () => (dev.child.exitCode ?? dev.child.signalCode) !== null || events("deployed", "refused", "failed").length > 0;
  await until(hasEnded, 20, () => new Error(`flower dev does not deploy:\n${dev.output()}`));
  if (events(...accepted).length === 0) {
    await dev.stop();
    assert.fail(`flower dev did not deploy:\n${dev.output()}`);
  }
  /** The latest process of each node. A single node reports none. */
  const nodes = () => [...new Map(events("node").map((node) => [node.name, node])).values()];
  const [{ url, adminUrl, consoleUrl }] = events("started");
  return { ...dev, url, adminUrl, consoleUrl, events, nodes };
}

/** The addresses of a node on three ports, and the arguments that make `flower` serve there. @param {number} port */
export function nodeAt(port) {
  const address = `127.0.0.1:${port + 1}`;
  const serve = `serve --listen=127.0.0.1 --advertise=${address} --client-port=${port} --peer-port=${port + 1} --admin-port=${port + 2}`;
  return { url: `http://127.0.0.1:${port}`, address, adminUrl: `http://127.0.0.1:${port + 2}`, serve: serve.split(" ") };
}

/**
 * Repeats an admin request until it succeeds and its response `fits`. A function as `body` is called for each attempt.
 * A malformed request fails at once. With `strict`, so does every error that is not retryable.
 * @param {AdminApi} node @param {string} route @param {object | (() => unknown)} [body]
 * @param {{ fits?: (response: Json) => unknown, strict?: boolean }} options
 * @returns {Promise<Json>}
 */
export function admin({ adminUrl, adminToken }, route, body, { fits = () => true, strict = false } = {}) {
  const headers = new Headers(adminToken ? { authorization: `Bearer ${adminToken}` } : {});
  /** @type {Json} */
  let last;
  const failure = () => new Error(`${route}: ${JSON.stringify(last)}`);
  async function attempt() {
    const request = body && { method: "POST", body: JSON.stringify(typeof body === "function" ? await body() : body) };
    let status;
    try {
      const response = await fetch(`${adminUrl}/v1/admin/${route}`, { ...request, headers });
      status = response.status;
      last = await response.json();
      if (response.ok) return fits(last) && last;
    } catch (error) {
      last = String(error);
    }
    if (status === 400 || (strict && !last.retryable)) throw failure();
  }
  return until(attempt, 20, failure);
}

/** Forms a group of empty nodes. @param {(AdminApi & { address: string })[]} nodes */
export async function form([first, ...others], cluster = "test", group = 0) {
  const fence = async () => ({ configuration: (await admin(first, "report")).configuration?.version });
  const about = async (/** @type {AdminApi} */ node) => ({ member: (await admin(node, "identity")).member, fence: await fence() });
  await admin(first, "bootstrap", async () => ({ ...(await about(first)), address: first.address, cluster, group, size: others.length + 1 }));
  for (const node of others) {
    await admin(first, "add-learner", async () => ({ ...(await about(node)), address: node.address }));
    await admin(first, "promote", () => about(node));
  }
  await admin(first, "formed", {});
}

/**
 * Runs `flower` commands, whose arguments are separated by spaces. `flower` and `json` also check the exit code.
 * @param {Test} t @param {string} cwd @param {string} adminUrl
 */
export function commands(t, cwd, adminUrl) {
  const start = (/** @type {string} */ command) => launch(t, "flower", command.split(" "), { cwd, env: { FLOWER_ADMIN_URL: adminUrl } });
  async function run(/** @type {string} */ command, code = 0) {
    const running = start(command);
    assert.equal((await running.closed)[0], code, `flower ${command}\n${running.output()}`);
    return running;
  }
  return {
    start,
    /** @type {(command: string, code?: number) => Promise<string>} */
    flower: async (command, code) => (await run(command, code)).output(),
    /** @type {(command: string, code?: number) => Promise<Json>} */
    json: async (command, code) => JSON.parse((await run(`${command} --output json`, code)).lines.join("\n")),
  };
}
