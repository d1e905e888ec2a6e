// The client in more tabs than a browser has HTTP/1.1 connections to one host.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { eventually, openPage, startBrowser, startDev } from "./support.mjs";

const root = new URL("../../../../", import.meta.url);

test("tabs", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "flower-tabs-"));
  t.after(() => rmSync(folder, { recursive: true }));
  // A page is an anonymous caller.
  const counter = readFileSync(new URL("docs/examples/counter.js", root), "utf8");
  writeFileSync(join(folder, "app.js"), counter.replaceAll("args:", 'allow: "anyone", args:'));
  const { url, stop } = await startDev(join(folder, "app.js"));
  t.after(stop);
  const script = `import { connect } from "/client.js";
    window.db = connect("${url}", { ordered: true });
    db.watch("read", { key: "a" }, (count) => { document.title = count; });`;
  const site = createServer((request, response) => {
    const isClient = request.url === "/client.js";
    response.writeHead(200, { "content-type": isClient ? "text/javascript" : "text/html" });
    response.end(isClient ? readFileSync(new URL("node/sdk/client/client.js", root)) : `<script type="module">${script}</script>`);
  });
  await once(site.listen(0, "127.0.0.1").unref(), "listening");
  const browser = await startBrowser();
  t.after(() => browser.close());
  const context = (await openPage(browser)).page.context();
  const tabs = [];
  while (tabs.length < 8) {
    tabs.push(await context.newPage());
    await tabs.at(-1).goto(`http://127.0.0.1:${site.address().port}/`);
  }
  const allShow = (count) => eventually(async () => assert.deepEqual(await Promise.all(tabs.map((tab) => tab.title())), tabs.map(() => count)));
  const bump = (tab) => tab.evaluate(() => db.mutate("bump", { key: "a", by: 1 }, { signal: AbortSignal.timeout(120_000) }));

  await t.test("every tab can write and sees every write", async () => {
    for (const tab of tabs) await bump(tab);
    await allShow("8");
  });

  await t.test("the oldest tabs go on when the newest close", async () => {
    for (const tab of tabs.splice(3)) await tab.close();
    await bump(tabs[0]);
    await allShow("9");
  });

  await t.test("writes made offline commit in order", async () => {
    await context.setOffline(true);
    await tabs[0].evaluate(() => {
      window.calls = [1, 10, 100].map((by) => db.mutate("bump", { key: "a", by }));
    });
    await eventually(async () => assert.deepEqual(await tabs[0].evaluate(() => db.connection), { status: "reconnecting", pending: 3 }));
    await context.setOffline(false);
    assert.deepEqual(await tabs[0].evaluate(() => Promise.all(calls)), [10, 20, 120]);
  });
});
