// Starts nodes and Chromium for the browser tests. `e2e/suites/browser/run` sets the environment.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { launchDev, TIMEOUT_MS } from "../../../../node/tests/launcher.mjs";
import { reservePorts } from "../../../../node/tests/ports.mjs";

export { eventually } from "../../../../node/tests/launcher.mjs";

/** Loads a package from node/tests/npm. */
export const requireTool = createRequire(join(process.env.TOOLS, "package.json"));

/** Starts `flower dev` and waits for its first deployment. */
export async function startDev(app, { cwd, env, port: reserved, replicas = 1, groups = 1 } = {}) {
  const port = reserved ?? (await reservePorts());
  const args = [app, `--port=${port}`, `--replicas=${replicas}`, `--groups=${groups}`];
  return launchDev(null, process.env.FLOWER, args, { cwd, env });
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
