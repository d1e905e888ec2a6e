// A temporary directory in which a test follows a recipe and runs nodes.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { eventually, form, nodeAt } from "../../../../../node/tests/launcher.mjs";
import { reservePorts } from "../../../../../node/tests/ports.mjs";
import { root } from "../../tools.mjs";
import { missingLines, parseSteps } from "../../tutorial/steps.mjs";
import { Terminal } from "../../tutorial/terminal.mjs";

/** @typedef {Record<string, string>} Variables */
/** @typedef {{ url: string, address: string, adminUrl: string, token: string, cli: string, terminal: Terminal }} Node */

/** @type {(url: string, body: unknown, headers?: Variables) => Promise<Response>} */
export const post = (url, body, headers) =>
  fetch(url, { method: "POST", headers: { "content-type": "application/json", ...headers }, body: JSON.stringify(body) });

/** @param {string} token */
export const bearer = (token) => ({ authorization: `Bearer ${token}` });

export class Workspace {
  #top = mkdtempSync(join(tmpdir(), "flower-recipe-"));
  /** @type {Terminal[]} */
  #terminals = [];
  /** The current directory of the first terminal. */
  directory = this.#top;

  /** @param {import("node:test").TestContext} test */
  constructor(test) {
    mkdirSync(this.path("bin"));
    symlinkSync(process.env.FLOWER, this.path("bin/flower"));
    this.#openTerminal();
    test.after(async () => {
      await Promise.all(this.#terminals.map((terminal) => terminal.stop()));
      rmSync(this.#top, { recursive: true });
    });
  }

  /** @param {Variables} [variables] */
  #openTerminal(variables) {
    // On a loaded machine, a call can exceed the default time limit.
    const defaults = { PATH: `${this.#top}/bin:${process.env.PATH}`, FLOWER_LIMIT_WALL_MS: "60000" };
    const terminal = new Terminal(this.directory, { ...process.env, ...defaults, ...variables });
    this.#terminals.push(terminal);
    return terminal;
  }

  /** @param {string} name */
  path(name) {
    return resolve(this.directory, name);
  }

  /** @param {string} name */
  read(name) {
    return readFileSync(this.path(name), "utf8");
  }

  /** @type {(name: string, text: string) => void} */
  write(name, text) {
    mkdirSync(dirname(this.path(name)), { recursive: true });
    writeFileSync(this.path(name), text);
  }

  /** Runs a script in the first terminal, and returns its output. @param {string} script */
  async run(script) {
    const output = await this.#terminals[0].run(script);
    this.directory = (await this.#terminals[0].run("pwd")).trim();
    return output;
  }

  /** Leaves a script running in a new terminal. @type {(script: string, variables?: Variables) => Terminal} */
  start(script, variables) {
    const terminal = this.#openTerminal(variables);
    terminal.start(script);
    return terminal;
  }

  /**
   * Follows a page by the tutorial's rules. `ports` maps the page's ports to free ones.
   * @type {(name: string, ports?: Record<string, number>) => Promise<void>}
   */
  async follow(name, ports = {}) {
    const page = readFileSync(join(root, `docs/recipes/${name}.md`), "utf8");
    for (const step of parseSteps(page.replace(/\b\d{4}\b/g, (port) => String(ports[port] ?? port)))) {
      if (step.kind === "file") this.write(step.path, step.text);
      else if (step.mode === "second terminal") this.start(step.script);
      else if (step.mode !== "skip") {
        const output = await this.run(step.script);
        assert.deepEqual(missingLines(step, output), [], output);
      }
    }
  }

  /**
   * Starts a node with new tokens on the data directory `name`. Its `cli` points `flower` at it.
   * @type {(name: string, port: number, variables?: Variables) => Promise<Node>}
   */
  async serve(name, port, variables) {
    const auth = this.path(`${name}-auth`);
    for (const kind of ["client", "admin", "peer"]) this.write(`${auth}/${kind}`, randomUUID());
    const { url, address, adminUrl, serve } = nodeAt(port);
    const terminal = this.start(`flower ${serve.join(" ")} --data ${name} --auth-dir ${auth} --stop-grace-ms 0`, variables);
    await eventually(() => fetch(`${adminUrl}/livez`).catch(() => assert.fail(terminal.output)));
    const cli = `FLOWER_URL=${url} FLOWER_ADMIN_URL=${adminUrl} FLOWER_AUTH_DIR=${auth}`;
    return { url, address, adminUrl, token: this.read(`${auth}/client`), cli, terminal };
  }

  /**
   * Forms a cluster of one node, and deploys an application.
   * @type {(app: string, variables?: Variables) => Promise<Node>}
   */
  async startProduction(app, variables) {
    const node = await this.serve("production", await reservePorts(), variables);
    await form([{ ...node, adminToken: this.read("production-auth/admin") }], "production");
    await this.run(`${node.cli} flower deploy ${app}`);
    return node;
  }

  /** Writes production's secrets for logins, and returns the settings that use them. @param {string} publicUrl */
  loginSettings(publicUrl) {
    const key = { kty: "oct", k: Buffer.from(randomUUID()).toString("base64url") };
    this.write("production-secrets/BETTER_AUTH_SECRET", randomUUID());
    this.write("production-secrets/BETTER_AUTH_SIGNING_KEY", JSON.stringify(key));
    return {
      FLOWER_APP_ENV: this.path("production-secrets"),
      FLOWER_JWT_KEYS_FILE: this.path("production-secrets/BETTER_AUTH_SIGNING_KEY"),
      FLOWER_JWT_ISSUER: "flower-auth",
      FLOWER_JWT_AUDIENCE: "flower-auth",
      FLOWER_PUBLIC_URL: publicUrl,
    };
  }
}
