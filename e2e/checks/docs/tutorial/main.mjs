// Follows the tutorial as a reader does. `../run-tutorial` has the usage, and steps.mjs the format of the pages.
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { missingLines, parseSteps } from "./steps.mjs";
import { Terminal } from "./terminal.mjs";

/** @import { FileStep, ShellStep, Step } from "./steps.mjs" */

const PAGES = new URL("../../../../docs/tutorial/", import.meta.url);
const FIRST_CLUSTER_PART = 5;
/** Below the limit of a cluster test, so that this process stops its programs itself. */
const LIMIT_MS = 19 * 60_000;
/** For a program in the second terminal to start, or a repeated command to succeed. */
const WAIT_LIMIT_MS = 180_000;

const pages = readdirSync(PAGES).filter((name) => /^\d-/.test(name)).sort();
const last = Number(process.argv[2] ?? pages.length);
if (process.argv.length > 3 || !Number.isInteger(last) || last < 1 || last > pages.length) {
  console.error(`usage: run-tutorial [LAST], where LAST is a part from 1 to ${pages.length}`);
  process.exit(2);
}

const home = mkdtempSync(join(tmpdir(), "flower-tutorial-"));
process.once("exit", () => rmSync(home, { recursive: true, force: true, maxRetries: 5 }));
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.once(signal, () => process.exit(1));

/** @type {NodeJS.ProcessEnv} */
const env = { ...process.env, npm_config_prefer_offline: "true", npm_config_audit: "false", npm_config_fund: "false" };
const first = new Terminal(home, env);
/** @type {Terminal | undefined} */
let second;
/** @type {Awaited<ReturnType<typeof import("./visits.mjs").startVisits>> | undefined} */
let browser;

/** @param {unknown} error */
function fail(error) {
  console.error(error instanceof Error ? error.message : error);
  if (second) console.error(`The second terminal shows:\n${second.output}`);
  process.exit(1);
}

/** The tutorial's commands would otherwise call a server that they did not start. */
async function requireFreePort() {
  const server = createServer().listen(7700, "127.0.0.1");
  await once(server, "listening").catch(() => assert.fail("port 7700 is in use; stop the program that listens on it"));
  server.close();
}

/** Makes NAMESPACE the current namespace of both terminals, in a copy of the kubeconfig. */
async function selectNamespace() {
  assert.ok(env.KUBECONFIG && env.NAMESPACE, `part ${FIRST_CLUSTER_PART} needs KUBECONFIG and NAMESPACE; or name an earlier last part`);
  await first.run(`kubectl config view --raw --flatten > kubeconfig
    export KUBECONFIG=$PWD/kubeconfig
    kubectl config set-context --current --namespace "$NAMESPACE"`);
  env.KUBECONFIG = join(home, "kubeconfig");
}

const workingDirectory = async () => (await first.run("pwd")).trim();

/** @param {FileStep} step */
async function write({ path, isNew, text }) {
  const file = join(await workingDirectory(), path);
  assert.equal(existsSync(file), !isNew, `${path} ${isNew ? "already exists" : "does not exist"}`);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

async function stopSecondTerminal() {
  await second?.stop();
  second = undefined;
}

/** @param {ShellStep} step */
async function runInSecondTerminal(step) {
  await stopSecondTerminal();
  second = new Terminal(await workingDirectory(), env);
  second.start(step.script);
  await second.waitFor((output) => missingLines(step, output).length === 0, WAIT_LIMIT_MS);
}

/** @param {ShellStep} step */
async function runInFirstTerminal(step) {
  const deadline = Date.now() + (step.mode === "repeat" ? WAIT_LIMIT_MS : 0);
  let output = await first.run(step.script);
  while (missingLines(step, output).length > 0 && Date.now() < deadline) {
    await sleep(2_000);
    output = await first.run(step.script);
  }
  console.log(output.trimEnd());
  const missing = missingLines(step, output);
  assert.ok(missing.length === 0, `the output lacks:\n${missing.join("\n")}`);
}

/** @param {Step} step */
async function follow(step) {
  if (step.kind === "file") {
    console.log(`[write ${step.path}]`);
    await write(step);
  } else if (step.kind === "browser") {
    console.log(`[browser: ${step.name}]`);
    // Part 1 needs no Chromium.
    browser ??= await (await import("./visits.mjs")).startVisits();
    await browser.visit(step.name);
  } else if (step.kind === "stop") {
    await stopSecondTerminal();
  } else if (step.mode !== "skip") {
    console.log(step.script.trimEnd().replace(/^/gm, "$ "));
    await (step.mode === "second terminal" ? runInSecondTerminal(step) : runInFirstTerminal(step));
  }
}

async function main() {
  const parts = pages.map((name) => ({ name, steps: parseSteps(readFileSync(new URL(name, PAGES), "utf8")) }));
  await requireFreePort();
  if (last >= FIRST_CLUSTER_PART) await selectNamespace();
  console.log(await first.run("command -v flower && flower --version"));
  for (const { name, steps } of parts.slice(0, last)) {
    console.log(`\n== ${name}`);
    for (const step of steps) await follow(step);
  }
  await browser?.close();
  await stopSecondTerminal();
  console.log(`\nThe tutorial works up to part ${last}.`);
}

setTimeout(() => fail(`not finished within ${LIMIT_MS / 60_000} minutes. The first terminal shows:\n${first.output}`), LIMIT_MS);
await main().catch(fail);
process.exit(0);
