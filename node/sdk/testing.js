// Runs an application on a temporary node for a test, through `flower dev --test-clock`.

import { execFile, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { connect } from "./client/client.js";

/** @import { Claims, FetchMock, StartOptions, TestApp, Variables } from "./testing.js" */

/** Ports are chosen at random, below the ephemeral range, so one may be taken. */
const PORT_ATTEMPTS = 10;
/** The Fetch standard blocks some ports, of which 10080 is the highest. */
const FIRST_PORT = 10_081;

/** @param {string | URL} entry */
const pathOf = (entry) => (entry instanceof URL ? fileURLToPath(entry) : entry);

/** Receives every `fetch` of the application. */
class MockServer {
  /** @type {FetchMock | undefined} */
  handler;
  #server = createServer((request, response) => this.#serve(request, response)).unref();

  /** Returns its port. */
  async listen() {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    // The node must not reuse a connection just as it closes.
    this.#server.keepAliveTimeout = 0;
    return /** @type {import("node:net").AddressInfo} */ (this.#server.address()).port;
  }

  /** @type {(incoming: import("node:http").IncomingMessage, outgoing: import("node:http").ServerResponse) => Promise<void>} */
  async #serve(incoming, outgoing) {
    const { "flower-fetch-url": [url] = [], host: _, ...fields } = incoming.headersDistinct;
    const [{ method }, cancelled] = [incoming, new AbortController()];
    outgoing.on("close", () => outgoing.writableEnded || cancelled.abort());
    let why = "is not mocked; return a Response for it from the fetch option of start(), or from mockFetch()";
    try {
      const headers = new Headers();
      for (const [name, values = []] of Object.entries(fields)) for (const value of values) headers.append(name, value);
      const bytes = new Uint8Array(await buffer(incoming));
      const request = new Request(url, { method, headers, body: bytes.length > 0 ? bytes : null, signal: cancelled.signal });
      const response = await this.handler?.(request);
      if (response) {
        // A response that came from a real fetch has been decoded, but keeps these headers.
        const stale = ["content-length", "content-encoding", "transfer-encoding"];
        response.headers.forEach((value, name) => {
          if (!stale.includes(name)) outgoing.appendHeader(name, value);
        });
        outgoing.writeHead(response.status).flushHeaders();
        // A body that fails breaks the connection, and one that the application cancels is cancelled.
        await pipeline(Readable.fromWeb(/** @type {import("node:stream/web").ReadableStream} */ (response.body ?? new Blob([]).stream())), outgoing).catch(() => {});
        return;
      }
    } catch (error) {
      why = `failed in its mock: ${error instanceof Error ? error.message : error}`;
    }
    // The node fails the fetch with this text.
    outgoing.writeHead(502, { "flower-fetch-error": "true" }).end(`${method} ${url} ${why}`);
  }

  close() {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

/** The variables and secrets of the application, in a directory with a file for each. */
class VariableFiles {
  path = mkdtempSync(join(tmpdir(), "flower-variables-"));

  /** @param {Variables} variables */
  set(variables) {
    for (const [name, value] of Object.entries(variables)) {
      if (!/^\w+$/.test(name) || typeof (value ?? "") !== "string") {
        throw new TypeError(`variable ${name}: expected a name such as API_KEY, and a string`);
      }
      // Replaced in one step, because an action may be reading it. An empty value counts as none.
      writeFileSync(join(this.path, ".next"), value ?? "");
      renameSync(join(this.path, ".next"), join(this.path, name));
    }
  }

  remove() {
    rmSync(this.path, { recursive: true, force: true });
  }
}

/** A `flower dev` process. It exits when its input closes, so it cannot outlive the test. */
class DevProcess {
  #child;
  #lines;
  #binary;
  #env;
  /** @type {Promise<string>} */
  #exited;

  /**
   * @param {string} entry
   * @param {StartOptions} options
   * @param {number} mockPort
   */
  constructor(entry, { binary = "flower", env, now }, mockPort) {
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("FLOWER_"));
    const flags = ["--output=json", "--test-clock", `--test-fetch=${mockPort}`, `--port=${randomInt(FIRST_PORT, 20_000)}`];
    if (now !== undefined) flags.push(`--test-start=${Number(now)}`);
    this.#binary = binary;
    this.#env = { ...Object.fromEntries(inherited), ...env };
    this.#child = spawn(binary, ["dev", ...flags, "--", entry], { env: this.#env, stdio: ["pipe", "pipe", "inherit"] });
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

  /** @type {(entry: string, adminUrl: string) => Promise<void>} */
  async deploy(entry, adminUrl) {
    for (const command of [["deploy", "--", entry], ["migrations", "--wait"]]) {
      await promisify(execFile)(this.#binary, command, { env: { ...this.#env, FLOWER_ADMIN_URL: adminUrl } }).catch(({ message, stdout, stderr }) => {
        throw new Error(`cannot deploy ${entry}: ${stdout || stderr ? stdout + stderr : message}`);
      });
    }
  }

  async stop() {
    // Without a process id, the spawn has failed.
    if (this.#child.pid !== undefined) this.#child.kill();
    await this.#exited;
  }
}

/** @type {(url: string, body: object, what: string) => Promise<Record<string, string>>} */
async function post(url, body, what) {
  const response = await fetch(url, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  const result = await response.json();
  if (!response.ok) throw new Error(`cannot ${what}: ${result.detail}`);
  return result;
}

/** @type {(node: DevProcess, mock: MockServer, variables: VariableFiles) => Promise<TestApp>} */
async function attach(node, mock, variables) {
  const { url, adminUrl } = await node.expect("started");
  await node.expect("deployed");
  let now = (await node.advance(0)).nowMs;
  const clients = [connect(url)];
  /** @param {Claims} claims */
  const token = async (claims) => (await post(`${url}/v1/dev/token`, claims, "issue a test token")).token;
  return {
    client: clients[0],
    url,
    adminUrl,
    get now() {
      return now;
    },
    token,
    as(claims) {
      let issued = { at: 0, token: "" };
      const current = async () => {
        if (issued.at !== now) issued = { at: now, token: await token(claims) };
        return issued.token;
      };
      const client = connect(url, { token: current });
      clients.push(client);
      return client;
    },
    async createPartition(name) {
      await post(`${adminUrl}/v1/admin/partitions`, { name }, `create partition ${name}`);
      return clients[0].partition(name);
    },
    endpoint(path, { partition = "_", ...request } = {}) {
      return fetch(path.startsWith("/") ? url + path : `${url}/v1/p/${partition}/http/${path}`, { redirect: "manual", ...request });
    },
    mockFetch(handler) {
      mock.handler = handler;
    },
    setVariables: (values) => variables.set(values),
    async advance(ms) {
      const { nowMs, error } = await node.advance(ms);
      now = nowMs;
      if (error) throw new Error(error);
    },
    deploy: (entry) => node.deploy(pathOf(entry), adminUrl),
    async stop() {
      for (const client of clients) client.close();
      await node.stop();
      mock.close();
      variables.remove();
    },
  };
}

/** @type {(entry: string | URL, options?: StartOptions) => Promise<TestApp>} */
export async function start(entry, options = {}) {
  if (options.now !== undefined && !(Number.isSafeInteger(Number(options.now)) && Number(options.now) > 0)) {
    throw new TypeError("start(): now must be a Date after 1970, or its whole milliseconds");
  }
  const [mock, variables] = [new MockServer(), new VariableFiles()];
  try {
    mock.handler = options.fetch;
    variables.set(options.variables ?? {});
    const [port, env] = [await mock.listen(), { FLOWER_APP_ENV: variables.path, ...options.env }];
    for (let attempt = 1; ; attempt++) {
      const node = new DevProcess(pathOf(entry), { ...options, env }, port);
      try {
        return await attach(node, mock, variables);
      } catch (error) {
        await node.stop();
        if (attempt === PORT_ATTEMPTS || !String(error).includes("cannot listen on")) throw error;
      }
    }
  } catch (error) {
    mock.close();
    variables.remove();
    if (String(error).includes("needs a value for")) {
      throw new Error(`${/** @type {Error} */ (error).message.replace(/; add it to .*/, "")}; pass it in the variables option of start()`);
    }
    throw error;
  }
}
