// Follows docs/recipes/vite.md, and opens its page through Vite and through Traefik.
import assert from "node:assert/strict";
import { test } from "node:test";
import { reservePorts } from "../../../../../node/tests/ports.mjs";
import { eventually, openPage, startBrowser } from "../../chromium.mjs";
import { requireTool, root } from "../../tools.mjs";
import { bearer, post, Workspace } from "./workspace.mjs";

const yaml = requireTool("yaml");
const USER = { name: "Ann", email: "ann@example.com", password: "a password for tests" };

/**
 * The routes of an Ingress, for Traefik's file provider. `urls` has the address of each `SERVICE:PORT`.
 * @type {(ingress: string, urls: Record<string, string>) => string}
 */
function traefikRoutes(ingress, urls) {
  const http = { routers: {}, services: {} };
  for (const [index, { path, pathType, backend }] of yaml.parse(ingress).spec.rules[0].http.paths.entries()) {
    const { name, port } = backend.service;
    const url = urls[`${name}:${port.number}`] ?? assert.fail(`the backend of ${path} does not exist`);
    assert.equal(pathType, "Prefix");
    http.routers[`path${index}`] = { rule: `PathPrefix(\`${path}\`)`, service: name };
    http.services[name] = { loadBalancer: { servers: [{ url }] } };
  }
  return yaml.stringify({ http });
}

/**
 * Signs up and in, and expects the page to follow the user's writes.
 * @type {(browser: import("playwright-core").Browser, origin: string, verifyAddress?: () => Promise<void>) => Promise<void>}
 */
async function visit(browser, origin, verifyAddress) {
  for (const path of ["/", "/api/auth/ok"]) await eventually(async () => assert.equal((await fetch(origin + path)).status, 200));
  const { page, errors } = await openPage(browser);
  /** @param {string} route */
  async function submit(route) {
    const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(USER) };
    assert.equal(await page.evaluate(async (args) => (await fetch(...args)).status, [`/api/auth/${route}/email`, request]), 200);
  }
  await page.goto(origin);
  await page.getByText("Signed out").waitFor();
  await submit("sign-up");
  await verifyAddress?.();
  await submit("sign-in");
  await page.reload();
  const { token } = await page.evaluate(async () => (await fetch("/api/auth/token")).json());
  // The second task can arrive only as an update.
  for (const title of ["Water the plants", "Feed the <cat>"]) {
    assert.equal((await post(`${origin}/v1/p/_/m/add`, { title }, bearer(token))).status, 200);
    await page.getByText(title).waitFor();
  }
  assert.deepEqual(errors, []);
  await page.context().close();
}

test("a Vite front end", async (t) => {
  const work = new Workspace(t);
  const flowerPort = await reservePorts();
  const vitePort = await reservePorts();
  await work.follow("vite", { 7700: flowerPort, 5173: vitePort });
  const browser = await startBrowser();
  t.after(() => browser.close());

  await t.test("works through Vite, with mailed links", async () => {
    const origin = `http://127.0.0.1:${vitePort}`;
    await visit(browser, origin, async () => {
      const logs = `flower logs --no-follow --admin-url http://127.0.0.1:${flowerPort + 2}`;
      const link = await eventually(async () => (await work.run(logs)).match(/http\S+verify-email\S+/)[0]);
      assert.equal(new URL(link).origin, origin);
      assert.match(await (await fetch(link)).text(), /<title>Tasks/);
    });
  });

  // After the visit, because a new tsconfig.json makes Vite reload the next page that connects.
  await t.test("has the application's types", async () => {
    work.write("web/tsconfig.json", JSON.stringify({ extends: "../tsconfig.json", include: ["*.ts"] }));
    assert.equal(await work.run("npx tsc --project web"), "");
  });

  await t.test("works through Traefik, with the paths of the Ingress", async () => {
    const proxyPort = await reservePorts();
    const staticPort = await reservePorts();
    const origin = `http://127.0.0.1:${proxyPort}`;
    // The project has no mail service, and only `flower dev` logs mails.
    work.write("src/auth.ts", work.read("src/auth.ts").replace("enabled: true", "$&, requireEmailVerification: false"));
    const node = await work.startProduction("src/app.ts", { ...work.loginSettings(origin), FLOWER_CLIENT_ADDRESS_HEADER: "X-Forwarded-For" });
    const urls = { [`tasks:${flowerPort}`]: node.url, "tasks-web:80": `http://127.0.0.1:${staticPort}` };
    work.write("routes.yaml", traefikRoutes(work.read("ingress.yaml"), urls));
    const traefik = `${root}e2e/harness/with-tool traefik`;
    await work.run(`${traefik} version`);
    work.start(`python3 -m http.server --bind 127.0.0.1 --directory web/dist ${staticPort}`);
    work.start(`${traefik} --global.checknewversion=false --entrypoints.web.address=127.0.0.1:${proxyPort} --providers.file.filename=routes.yaml`);
    await visit(browser, origin);
  });
});
