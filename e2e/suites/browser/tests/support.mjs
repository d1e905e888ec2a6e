// Starts nodes and Chromium for the browser tests. `e2e/suites/browser/run` sets the environment.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { reservePorts } from "../../../../node/tests/ports.mjs";

/** How long to wait for something that must happen. Only a failing test takes this long. */
const TIMEOUT_MS = 120_000;

/** Loads a package from node/tests/npm. */
export const requireTool = createRequire(join(process.env.TOOLS, "package.json"));

/** Repeats `check` until it does not throw, and returns its result. */
export async function eventually(check) {
  const deadline = Date.now() + TIMEOUT_MS;
  while (true) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await sleep(100);
    }
  }
}

/** Starts `flower`. `log()` returns its standard error so far. */
export function startFlower(args, { cwd, env } = {}) {
  const child = spawn(process.env.FLOWER, args, { cwd, env: { ...process.env, ...env }, stdio: ["ignore", "pipe", "pipe"] });
  const exited = once(child, "exit");
  let log = "";
  child.stderr.on("data", (chunk) => {
    log += chunk;
  });
  const kill = () => child.kill();
  process.once("exit", kill);
  async function stop() {
    process.off("exit", kill);
    kill();
    await exited;
  }
  return { child, exited, stop, log: () => log };
}

/** Starts `flower dev` and waits for its first deployment. `nodes` lists the processes of a cluster. */
export async function startDev(app, { cwd, env, port: reserved, replicas = 1, groups = 1 } = {}) {
  const port = reserved ?? (await reservePorts());
  const args = ["dev", app, "--output=json", `--port=${port}`, `--replicas=${replicas}`, `--groups=${groups}`];
  // On a loaded machine, a call can exceed the default time limit.
  const { child, exited, stop, log } = startFlower(args, { cwd, env: { FLOWER_LIMIT_WALL_MS: "60000", ...env } });
  const events = [];
  const deployed = new Promise((resolve) => {
    createInterface(child.stdout).on("line", (line) => {
      events.push(JSON.parse(line));
      if (["deployed", "refused"].includes(events.at(-1).event)) resolve();
    });
  });
  await Promise.race([deployed, exited, sleep(2 * TIMEOUT_MS, null, { ref: false })]);
  const named = (name) => events.filter(({ event }) => event === name);
  if (named("deployed").length === 0) {
    await stop();
    throw new Error(`flower dev did not deploy ${app}: ${JSON.stringify(events)}\n${log()}`);
  }
  return { ...named("started")[0], nodes: named("node"), stop };
}

/** Starts a Chromium that can reach only this computer. */
export function startBrowser() {
  return requireTool("playwright-core").chromium.launch({
    executablePath: process.env.CHROMIUM,
    timeout: 2 * TIMEOUT_MS,
    args: [
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-domain-reliability",
      "--disable-sync",
      "--disable-gpu",
      "--no-pings",
      "--no-proxy-server",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
    ],
  });
}

/**
 * Opens a page with its own storage. `errors` collects uncaught exceptions, logged errors such as
 * policy violations, and requests to other computers.
 */
export async function openPage(browser, options) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
  context.setDefaultTimeout(TIMEOUT_MS);
  if (process.env.CONSOLE_FROM) {
    await context.route("**/console/**/*.{js,css}", (route) => {
      const name = new URL(route.request().url()).pathname.replace("/console/", "");
      const contentType = name.endsWith(".css") ? "text/css" : "text/javascript";
      return route.fulfill({ contentType, body: readFileSync(join(process.env.CONSOLE_FROM, name)) });
    });
  }
  const page = await context.newPage();
  const errors = [];
  page.on("pageerror", (error) => errors.push(error.stack));
  page.on("console", (message) => {
    // Chromium logs every error status, including those that a test provokes.
    if (message.type() === "error" && !message.text().startsWith("Failed to load resource")) errors.push(message.text());
  });
  page.on("request", (request) => {
    if (!/^(http:\/\/(127\.0\.0\.1|localhost):|data:)/.test(request.url())) errors.push(`request to ${request.url()}`);
  });
  return { page, errors };
}

/** Saves a screenshot for people to look at; no test compares it. */
export const screenshot = (page, name) => page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`) });
