// The blog example, set up as its README says, with two users and an anonymous reader.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../../node/sdk/client/client.js";
import { reservePorts } from "../../../../node/tests/ports.mjs";
import { startProvider } from "./oidc.mjs";
import { eventually, openPage, requireTool, screenshot, startBrowser, startDev } from "./support.mjs";

const button = (scope, name, options) => scope.getByRole("button", { name, exact: true, ...options });
const shows = (page, titles) => eventually(async () => assert.deepEqual(await page.locator("h2").allTextContents(), titles));

async function publish(page, title, tags = "") {
  await page.getByLabel("Title").fill(title);
  await page.getByLabel("Text").fill("<img src=x onerror=alert(1)> stays text.");
  await page.getByLabel("Article tags").fill(tags);
  await button(page, "Publish").click();
}

test("blog", async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "flower-blog-"));
  const filter = (path) => !/node_modules$|\.flower$/.test(path);
  cpSync(new URL("../../../../docs/examples/blog", import.meta.url), cwd, { recursive: true, filter });
  const env = { ...process.env, PATH: `${dirname(process.env.FLOWER)}:${process.env.PATH}` };
  const sh = (line) => String(execFileSync("sh", ["-c", line], { cwd, env, encoding: "utf8" }));
  sh("flower init --sdk-only && npm install --prefer-offline --no-audit --no-fund && npm run check && npm run build");

  const provider = await startProvider("Bob");
  t.after(provider.stop);
  const jwt = { FLOWER_JWT_ISSUER: provider.url, FLOWER_JWT_AUDIENCE: "blog", FLOWER_JWT_JWKS_URL: `${provider.url}/keys` };
  const { url, stop } = await startDev("app/index.ts", { cwd, env: { ...jwt, FLOWER_WATCH_HEARTBEAT_MS: "200" } });
  t.after(stop);
  for (const [site, oidc] of [["test"], ["oidc", { authority: provider.url, client_id: "blog" }]]) {
    cpSync(join(cwd, "public"), join(cwd, site), { recursive: true });
    writeFileSync(join(cwd, site, "config.json"), JSON.stringify({ url, oidc }));
  }
  const files = await requireTool("esbuild").context({});
  t.after(() => files.dispose());
  const { port } = await files.serve({ servedir: cwd, host: "127.0.0.1", port: await reservePorts() });
  const browser = await startBrowser();
  t.after(() => browser.close());
  t.after(() => rmSync(cwd, { recursive: true }));
  const tabs = [await openPage(browser), await openPage(browser), await openPage(browser)];
  const [alice, bob, reader] = tabs.map(({ page }) => page);
  for (const page of [alice, bob, reader]) await page.goto(`http://127.0.0.1:${port}/${page === bob ? "oidc" : "test"}/`);

  await t.test("users see each other's articles, tags and favourites live", async () => {
    alice.once("dialog", (dialog) => dialog.accept("Alice"));
    for (const page of [alice, bob]) await button(page, "Sign in").click();
    await button(bob, "Sign out").waitFor();
    await publish(alice, "Tulips", "Spring, bulbs");
    await shows(bob, ["Tulips"]);
    await eventually(() => assert.ok(provider.refreshes > 0));
    await button(bob, "Favourite (0)").click();
    for (const page of [alice, bob, reader]) await button(page, "Favourite (1)", { pressed: page === bob }).waitFor();
    await publish(bob, "Lilac", "spring");
    await shows(alice, ["Lilac", "Tulips"]);
    assert.match(await alice.locator("article").first().textContent(), /Bob.*<img src=x/);
    await button(reader, "spring (2)").waitFor();
    await button(reader, "bulbs (1)").click();
    await shows(reader, ["Tulips"]);
    await screenshot(bob, "blog");
  });

  const carol = connect(url, { userToken: sh("flower token carol").trim() });
  t.after(() => carol.close());
  await t.test("titles are unique, and only authors delete", async () => {
    await publish(alice, "TULIPS!");
    await alice.getByText("You have already used this title.").waitFor();
    const [{ id }] = (await carol.query("feed")).rows;
    await assert.rejects(carol.mutate("unpublish", { article: id }), { code: "forbidden" });
    await assert.rejects(connect(url, { userToken: null }).mutate("publish", { title: "x", body: "" }), { code: "unauthenticated" });
    await button(alice, "Delete").click();
    await shows(bob, ["Lilac"]);
    await button(reader, "spring (1)").waitFor();
  });

  await t.test("loaded pages neither lose nor repeat articles", async () => {
    const ids = {};
    for (const title of "abcdefghijk") ids[title] = await carol.mutate("publish", { title, body: "" });
    await shows(bob, [..."kjihg"]);
    await button(bob, "Older articles").click();
    await shows(bob, [..."kjihgfedcb"]);
    await carol.mutate("publish", { title: "l", body: "" });
    await shows(bob, [..."lkjihgfedcb"]);
    for (const title of "gij") await carol.mutate("unpublish", { article: ids[title] });
    await button(bob, "Older articles").click();
    await shows(bob, [..."lkhfedcba", "Lilac"]);
    await button(bob, "Older articles").waitFor({ state: "detached" });
    await button(bob, "Sign out").click();
    await button(bob, "Sign in").waitFor();
  });
  assert.deepEqual(tabs.flatMap(({ errors }) => errors), []);
});
