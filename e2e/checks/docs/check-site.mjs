// Builds the documentation site and checks it in Chromium. Screenshots go to `browser` in the target directory.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { extname, join } from "node:path";
import { after, test } from "node:test";
import { openPage, screenshot, startBrowser } from "./chromium.mjs";
import { root, target } from "./tools.mjs";

const SOURCE_URL = "https://source.invalid/blob/main";
/** GitHub Pages serves a repository's site below a path. */
const PREFIX = "/flower/";
/** @type {Record<string, string>} */
const TYPES = { ".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml" };

const built = spawnSync(join(root, "e2e/checks/docs/build-site"), { env: { ...process.env, SOURCE_URL }, encoding: "utf8" });
assert.ok(built.status === 0 && !/ (WARN|ERROR) /.test(built.stderr), `mdBook reports:\n${built.stderr}`);

const server = createServer(async (request, response) => {
  const path = new URL(request.url ?? "", "http://host").pathname.replace(/\/$/, "/index.html");
  const body = path.startsWith(PREFIX) && (await readFile(join(target, "site", path.slice(PREFIX.length))).catch(() => null));
  if (body) response.writeHead(200, { "content-type": TYPES[extname(path)] ?? "application/octet-stream" }).end(body);
  else response.writeHead(404).end();
});
await once(server.listen(0, "127.0.0.1"), "listening");
const site = `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}${PREFIX}`;
const browser = await startBrowser();
after(async () => {
  await browser.close();
  server.close();
});

const summary = readFileSync(join(root, "docs/SUMMARY.md"), "utf8");
const pages = [...summary.matchAll(/\]\((.*)\.md\)/g)].map(([, path]) => `${site}${path.replace(/README$/, "index")}.html`);

test("the navigation has the four sections and every page, and leads through the tutorial", async () => {
  const { page, errors } = await openPage(browser);
  await page.goto(site);
  const sidebar = page.locator("#mdbook-sidebar");
  await sidebar.getByText("Glossary").waitFor();
  assert.deepEqual(await sidebar.locator(".part-title").allTextContents(), ["Tutorial", "Concepts", "How-to guides", "Reference"]);
  const links = await sidebar.locator("a[href]").evaluateAll((all) => all.map((link) => /** @type {HTMLAnchorElement} */ (link).href));
  assert.deepEqual(links.filter((link) => !link.includes("#")), pages);
  await screenshot(page, "site-home");

  await sidebar.getByText("1. Create a project").click();
  await page.waitForURL(`${site}tutorial/1-project.html`);
  await page.getByRole("link", { name: "Next chapter" }).click();
  await page.getByRole("heading", { name: "2. Add a live page" }).waitFor();
  await screenshot(page, "site-tutorial");
  assert.deepEqual(errors, []);
});

test("the search finds a guide and an export of the SDK", async () => {
  const { page, errors } = await openPage(browser);
  for (const [words, path] of [["bucket versions", "backup/stores.html"], ["usePaginatedQuery", "reference/client.html"]]) {
    await page.goto(site);
    await page.getByRole("button", { name: "Toggle Searchbar" }).click();
    await page.getByRole("searchbox").pressSequentially(words);
    const result = page.locator(`#mdbook-searchresults a[href*="${path}"]`).first();
    await result.waitFor();
    await screenshot(page, "site-search");
    await result.click();
    await page.waitForURL((url) => url.pathname === PREFIX + path);
  }
  await screenshot(page, "site-reference");
  assert.deepEqual(errors, []);
});

test("every page loads with its images, and its links and anchors exist", async () => {
  const { page, errors } = await openPage(browser);
  page.on("response", (response) => response.status() >= 400 && errors.push(`${response.url()} is missing`));
  const targets = new Set(pages);
  const links = [];
  for (const url of pages) {
    await page.goto(url);
    const found = await page.evaluate(() => ({
      ids: [...document.querySelectorAll("main [id]")].map(({ id }) => id),
      links: [...document.links].filter((link) => link.closest("main")).map(({ href }) => href),
      brokenImages: [...document.images].filter((image) => image.naturalWidth === 0).map(({ src }) => src),
    }));
    for (const id of found.ids) targets.add(`${url}#${id}`);
    links.push(...found.links.map((link) => ({ url, link })));
    errors.push(...found.brokenImages.map((image) => `${url} cannot show ${image}`));
  }
  /** @param {string} link */
  function isBroken(link) {
    if (link.startsWith(SOURCE_URL)) return !existsSync(join(root, link.slice(SOURCE_URL.length).split("#")[0]));
    return new URL(link).origin === new URL(site).origin && !targets.has(link);
  }
  assert.ok(links.some(({ link }) => link.startsWith(SOURCE_URL)));
  assert.deepEqual(links.filter(({ link }) => isBroken(link)), []);
  assert.deepEqual(errors, []);
});

test("the table of FlowerCluster fields fits the page", async () => {
  const { page } = await openPage(browser, { viewport: { width: 1300, height: 900 } });
  await page.goto(`${site}reference/flowercluster.html`);
  await screenshot(page, "site-table");
  assert.equal(await page.locator(".table-wrapper").first().evaluate((table) => table.scrollWidth - table.clientWidth), 0);
});

test("the diagrams follow the light and the dark theme", async () => {
  for (const [name, path] of [["cluster", "architecture"], ["write", "architecture"], ["backup", "backup"]]) {
    const papers = [];
    for (const colorScheme of /** @type {const} */ (["light", "dark"])) {
      const { page } = await openPage(browser, { colorScheme });
      await page.goto(`${site}${path}.html`);
      await page.locator(`main img[src$="diagrams/${name}.svg"]`).first().scrollIntoViewIfNeeded();
      await screenshot(page, `site-${name}-${colorScheme}`);
      await page.goto(`${site}diagrams/${name}.svg`);
      papers.push(await page.locator(".paper").evaluate((paper) => getComputedStyle(paper).fill));
      await page.context().close();
    }
    assert.notEqual(papers[0], papers[1], name);
  }
});
