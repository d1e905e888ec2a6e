// Runs an application under `flower dev`, and times jobs on it.
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { connect } from "../../../node/sdk/client/client.js";
import { meter } from "./meter.mjs";

/** @typedef {any} Json */
/** @typedef {import("../../../node/sdk/client/client.js").Client & { name?: string }} Client */
/** @typedef {(() => Promise<unknown>) & { after?: () => void }} Job */
/**
 * @typedef {object} Timing
 * @property {boolean} [once] It runs once, with the checkpoint that stores its writes. Others repeat after a warm-up.
 * @property {number} [units] The units in one run, if that is not its size.
 * @property {boolean} [single] It has no larger size.
 */

/** Wall time means nothing on a busy machine, and 512 MiB is the README's cluster. */
const SETTINGS = { FLOWER_LIMIT_WALL_MS: "60000", FLOWER_MEMORY_LIMIT_BYTES: "512Mi", FLOWER_LIMIT_CALLER_RATE: "1000000" };
const REPEAT_MS = 700;
const PATIENCE_MS = 240_000;

export const ONCE = { once: true };
export const PER_RUN = { units: 1 };

/** @type {(count: number, run: (index: number) => Promise<unknown>) => Promise<void>} */
export async function times(count, run) {
  for (let index = 0; index < count; index++) await run(index);
}

/** @param {() => Promise<unknown>} test */
export async function until(test) {
  for (const end = Date.now() + PATIENCE_MS; !(await test()); await sleep(100)) {
    if (Date.now() > end) throw new Error(`it has not finished in ${PATIENCE_MS} ms`);
  }
}

export class Bench {
  /** The prefix of the jobs' names. */
  group = "";
  url = "";
  adminUrl = "";
  /** The project, with the applications and the SDK of the measured binary. */
  directory;
  #flower = "";
  #only = "";
  #isQuick = false;
  #serial = 0;
  /** @type {import("node:child_process").ChildProcess | undefined} */
  #node;
  /** @type {(() => Promise<unknown>) | undefined} */
  #pendingStart;
  /** @type {Client[]} */
  #clients = [];

  /**
   * @param {string} flower
   * @param {string} only
   * @param {boolean} isQuick Whether to skip the larger size.
   */
  constructor(flower, only, isQuick) {
    [this.#flower, this.#only, this.#isQuick] = [flower, only.toLowerCase(), isQuick];
    const parent = mkdtempSync(join(tmpdir(), "flower-features-"));
    process.on("exit", () => {
      this.#node?.kill();
      rmSync(parent, { recursive: true, force: true, maxRetries: 10 });
    });
    const packages = execFileSync(join(import.meta.dirname, "../../../node/tests/npm/install"), { encoding: "utf8" });
    symlinkSync(join(packages.trim(), "node_modules"), join(parent, "node_modules"));
    this.directory = join(parent, "project");
    cpSync(join(import.meta.dirname, "apps"), this.directory, { recursive: true });
    this.write("package.json", '{ "type": "module" }');
    execFileSync(flower, ["init", "--sdk-only"], { cwd: this.directory, stdio: "pipe" });
    mkdirSync(join(this.directory, "node_modules/@flower"), { recursive: true });
    symlinkSync("../../vendor/flower", join(this.directory, "node_modules/@flower/sdk"));
    symlinkSync("../../vendor/flower/auth", join(this.directory, "node_modules/@flower/auth"));
  }

  /** A number that makes a name new, or a query miss the cache. */
  unique() {
    return this.#serial++;
  }

  /** @type {(name: string, text: string) => string} */
  write(name, text) {
    writeFileSync(join(this.directory, name), text);
    return name;
  }

  /** @param {(string | number)[]} args */
  async cli(...args) {
    const env = { ...process.env, ...SETTINGS, FLOWER_URL: this.url, FLOWER_ADMIN_URL: this.adminUrl };
    return (await promisify(execFile)(this.#flower, args.map(String), { cwd: this.directory, env, maxBuffer: 1e8 })).stdout;
  }

  /** @type {(url: string, request?: RequestInit) => Promise<string>} */
  async fetch(url, request) {
    const response = await fetch(new URL(url, this.url), request);
    const text = await response.text();
    if (!response.ok) throw new Error(`${url} returned ${response.status}: ${text}`);
    return text;
  }

  /** @type {(path: string, body?: object) => Promise<Json>} */
  async admin(path, body) {
    return JSON.parse(await this.fetch(`${this.adminUrl}/v1/admin/${path}`, body && { method: "POST", body: JSON.stringify(body) }));
  }

  /** @type {(partition?: string, token?: string) => Client} */
  client(partition = "_", token = undefined) {
    const client = Object.assign(connect(this.url, { partition, token }), { name: partition });
    this.#clients.push(client);
    return client;
  }

  /**
   * A client of a new partition, whose table has this many rows of apps/rows.js.
   * @type {(table?: string, rows?: number, group?: number) => Promise<Client & { name: string }>}
   */
  async tenant(table = "", rows = 0, group = undefined) {
    const name = `p${this.unique()}`;
    await this.admin("partitions", { name, group });
    const client = Object.assign(this.client(name), { name });
    await this.fill(client, table, rows);
    return client;
  }

  /** @type {(client: Client, table: string, rows: number) => Promise<void>} */
  async fill(client, table, rows) {
    for (let from = 0; from < rows; from += 2_500) await client.mutate("fill", { table, from, n: Math.min(2_500, rows - from) });
  }

  /**
   * Replaces the running application, and returns a client of `_`.
   * @type {(entry: string, options?: { args?: string[], env?: Record<string, string> }) => Promise<Client>}
   */
  async start(entry, { args = [], env = {} } = {}) {
    await this.stop();
    const port = 21_000 + 100 * Math.floor(Math.random() * 80);
    const settings = { ...process.env, ...SETTINGS, TMPDIR: this.directory, ...env };
    const command = ["dev", "--output=json", `--port=${port}`, ...args, entry];
    const node = spawn(this.#flower, command, { cwd: this.directory, env: settings, stdio: ["ignore", "pipe", "ignore"] });
    this.#node = node;
    for await (const line of createInterface({ input: node.stdout })) {
      const event = JSON.parse(line);
      if (event.event === "started") ({ url: this.url, adminUrl: this.adminUrl } = event);
      if (event.event === "failed" || event.event === "refused") throw new Error(event.message);
      if (event.event === "deployed") {
        node.stdout.resume();
        return this.client();
      }
    }
    throw new Error("flower dev has exited");
  }

  /**
   * Like `start`, but only before the next job that is selected.
   * @type {(...args: Parameters<Bench["start"]>) => void}
   */
  use(...args) {
    this.#pendingStart = () => this.start(...args);
  }

  async stop() {
    for (const client of this.#clients.splice(0)) client.close();
    const node = this.#node;
    [this.#node, this.#pendingStart] = [undefined, undefined];
    if (node?.exitCode === null && node.kill()) await once(node, "exit");
  }

  /**
   * Prints the CPU time for each `unit` of the job that `prepare` returns.
   * @type {(name: string, unit: string, size: number, prepare: (size: number) => Job | Promise<Job>, timing?: Timing) => Promise<void>}
   */
  async time(name, unit, size, prepare, timing = {}) {
    const job = `${this.group}: ${name}`;
    if (!job.toLowerCase().includes(this.#only)) return;
    for (const n of timing.single || this.#isQuick ? [size] : [size, 10 * size]) {
      const figures = await this.#measure(() => prepare(n), timing.units ?? n, timing).catch((error) => ({ error: String(error.stderr || error) }));
      console.log(JSON.stringify({ job, unit, size: n, ...figures }));
    }
  }

  /** @type {(prepare: () => Job | Promise<Job>, units: number, timing: Timing) => Promise<{ serverMicros: number, driverMicros: number }>} */
  async #measure(prepare, units, timing) {
    await this.#pendingStart?.();
    const job = await prepare();
    if (!timing.once) await job();
    await this.admin("checkpoint", {});
    const [read, end] = [meter(), Date.now() + REPEAT_MS];
    let runs = 0;
    do {
      await job();
      runs++;
    } while (!timing.once && (runs < 3 || Date.now() < end));
    if (timing.once) await this.admin("checkpoint", {});
    const { server, driver } = read();
    job.after?.();
    return { serverMicros: (server * 1_000) / runs / units, driverMicros: (driver * 1_000) / runs / units };
  }
}
