// Runs an application on a temporary node for a test, through `flower dev --test-clock`.

import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import process from "node:process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { connect } from "./client/client.js";

/** @import { Claims, StartOptions, TestApp } from "./testing.js" */

/** Ports are chosen at random, below the ephemeral range, so one may be taken. */
const PORT_ATTEMPTS = 10;

/** A `flower dev` process. It exits when its input closes, so it cannot outlive the test. */
class DevProcess {
  #child;
  #lines;
  /** @type {Promise<string>} */
  #exited;

  /**
   * @param {string} entry
   * @param {StartOptions} options
   */
  constructor(entry, { binary = "flower", env }) {
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("FLOWER_"));
    const args = ["dev", "--output=json", "--test-clock", `--port=${randomInt(10_000, 20_000)}`, "--", entry];
    this.#child = spawn(binary, args, {
      env: { ...Object.fromEntries(inherited), ...env },
      stdio: ["pipe", "pipe", "inherit"],
    });
    this.#exited = new Promise((resolve) => {
      this.#child.on("exit", (code, signal) => resolve(`the node has exited (${signal ?? `code ${code}`})`));
      this.#child.on("error", ({ message }) =>
        resolve(`cannot run ${binary}: ${message}; put flower on PATH or set the binary option`),
      );
    });
    // A write fails only after the exit, which `expect` reports.
    this.#child.stdin.on("error", () => {});
    this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  /**
   * Returns the next event with this name.
   * @param {string} name
   */
  async expect(name) {
    for (;;) {
      const { done, value } = await this.#lines.next();
      if (done) throw new Error(await this.#exited);
      const event = JSON.parse(value);
      if (event.event === name) return event;
      if (event.event === "failed" || event.event === "refused") {
        /** @type {{ detail: string }[]} */
        const errors = event.problem?.errors ?? [];
        throw new Error([event.message, ...errors.map(({ detail }) => detail)].join("\n"));
      }
    }
  }

  /** @type {(ms: number) => Promise<{ nowMs: number, error: string | null }>} */
  advance(ms) {
    this.#child.stdin.write(`${Number(ms)}\n`);
    return this.expect("clock");
  }

  async stop() {
    // Without a process id, the spawn has failed.
    if (this.#child.pid !== undefined) this.#child.kill();
    await this.#exited;
  }
}

/** @type {(url: string, claims: Claims) => Promise<string>} */
async function issueToken(url, claims) {
  const response = await fetch(`${url}/v1/dev/token`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(claims),
  });
  const { token, detail } = await response.json();
  if (!response.ok) throw new Error(`cannot issue a test token: ${detail}`);
  return token;
}

/** @type {(node: DevProcess) => Promise<TestApp>} */
async function attach(node) {
  const { url, adminUrl } = await node.expect("started");
  await node.expect("deployed");
  let now = (await node.advance(0)).nowMs;
  const clients = [connect(url)];
  return {
    client: clients[0],
    url,
    adminUrl,
    get now() {
      return now;
    },
    as(claims) {
      let issued = { at: 0, token: "" };
      const token = async () => {
        if (issued.at !== now) issued = { at: now, token: await issueToken(url, claims) };
        return issued.token;
      };
      const client = connect(url, { token });
      clients.push(client);
      return client;
    },
    async advance(ms) {
      const { nowMs, error } = await node.advance(ms);
      now = nowMs;
      if (error) throw new Error(error);
    },
    stop() {
      for (const client of clients) client.close();
      return node.stop();
    },
  };
}

/** @type {(entry: string | URL, options?: StartOptions) => Promise<TestApp>} */
export async function start(entry, options = {}) {
  for (let attempt = 1; ; attempt++) {
    const node = new DevProcess(entry instanceof URL ? fileURLToPath(entry) : entry, options);
    try {
      return await attach(node);
    } catch (error) {
      await node.stop();
      if (attempt === PORT_ATTEMPTS || !String(error).includes("cannot listen on")) throw error;
    }
  }
}
