// The web console: on `flower dev`, on a cluster of two groups, and on a node with tokens.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { get } from "node:http";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { launch, nodeAt } from "../../../../node/tests/launcher.mjs";
import { reservePorts } from "../../../../node/tests/ports.mjs";
import { addFilter, button, client, confirm, counts, expectText, field, region, row, visit } from "./console-support.mjs";
import { eventually, openPage, screenshot, startBrowser, startDev } from "./support.mjs";

const APP = fileURLToPath(new URL("shop.js", import.meta.url));
const FILES = fileURLToPath(new URL("../../../../node/console", import.meta.url));
const MARKUP = "<img src=x onerror=alert(1)><b>bold</b>";

const browser = await startBrowser();
const scratch = mkdtempSync(join(tmpdir(), "flower-console-"));
after(async () => {
  await browser.close();
  rmSync(scratch, { recursive: true });
});

async function filterLogs(page, label, value) {
  await field(page, label).fill(value);
  await field(page, label).press("Enter");
}

const calls = (page, text) => region(page, "Calls").getByRole("listitem").filter({ hasText: text });

test("flower dev", async (t) => {
  const dev = await startDev(APP);
  t.after(dev.stop);
  const { admin, mutate, query } = client(dev.adminUrl);
  const ada = await mutate("addCustomer", { name: "Ada", credit: 5000 });
  const mallory = await mutate("addCustomer", { name: MARKUP });
  const { page, errors } = await openPage(browser);
  t.after(() => page.close());
  const dialog = page.getByRole("dialog");
  await page.goto(dev.consoleUrl);

  await t.test("every file is served, under a strict policy", async () => {
    const names = readdirSync(FILES, { recursive: true }).filter((name) => /\.(js|css|svg|html)$/.test(name));
    // With `CONSOLE_FROM`, the executable may predate a file.
    for (const name of process.env.CONSOLE_FROM ? ["index.html"] : names) {
      const response = await fetch(dev.consoleUrl + name.replace("index.html", ""));
      assert.equal(response.status, 200, `add ${name} to node/server/src/http/admin/console.rs`);
      assert.match(response.headers.get("content-security-policy"), /default-src 'none'.*frame-ancestors 'none'/);
    }
    assert.equal((await fetch(`${dev.adminUrl}/console`)).url, dev.consoleUrl);
    assert.equal((await fetch(`${dev.url}/console/`)).status, 404);
    const other = await openPage(browser);
    await other.page.goto(dev.consoleUrl);
    await assert.rejects(other.page.evaluate(() => document.body.insertAdjacentHTML("beforeend", "<b>")), /TrustedHTML/);
    await other.page.close();
  });

  await t.test("other origins and host names are refused", async () => {
    for (const headers of [{ origin: "http://localhost:5173" }, { host: "flower.example" }]) {
      for (const path of ["/console/", "/v1/admin/reports"]) {
        const [response] = await once(get(dev.adminUrl + path, { headers }), "response");
        assert.equal(response.resume().statusCode, 403);
      }
    }
  });

  await t.test("the overview charts memory against the limit", async () => {
    const group = region(page, "Group 0");
    await expectText(row(group, "dev"), /leader\s+Ready.*MiB of \d+ MiB/s);
    const chart = group.getByRole("figure", { name: "Resident memory" });
    await expectText(chart, /Limit\s*\d+ MiB/);
    await eventually(async () => assert.match(await chart.locator("path.line").last().getAttribute("d"), /^M[\d. ]+L[\d. ]+/));
    await screenshot(page, "overview");
  });

  await t.test("tables are live, and show stored markup as text", async () => {
    await visit(page, "Tables", "customers");
    await eventually(async () => assert.deepEqual(await page.locator(".picker a").allTextContents(), ["customers", "orders"]));
    await row(page, MARKUP).waitFor();
    await mutate("addCustomer", { name: "Grace" });
    await row(page, "Grace").waitFor();
    assert.equal(await page.locator("main :is(img, tbody b)").count(), 0);
    await screenshot(page, "tables");
  });

  await t.test("rows are inserted, validated and deleted", async () => {
    await button(page, "New row").click();
    await field(dialog, "name").fill("Edsger");
    await field(dialog, "plan").selectOption("pro");
    await field(dialog, "since").fill("2030-01-31T12:00:00Z");
    await field(dialog, "tags").fill('["a"]');
    for (const [credit, error] of [["many", /credit: must be an integer/], ["-1", /fault:invalid-row.*credit/s]]) {
      await field(dialog, "credit").fill(credit);
      await button(dialog, "Insert").click();
      await expectText(dialog, error);
    }
    await screenshot(page, "insert");
    await field(dialog, "credit").fill("7");
    await page.keyboard.press("Control+Enter");
    await dialog.waitFor({ state: "detached" });
    const id = await row(page, "Edsger").locator("td").first().innerText();
    const since = Date.UTC(2030, 0, 31, 12);
    assert.deepEqual(await query("customer", { id }), { id, name: "Edsger", plan: "pro", credit: 7, since, tags: ["a"] });
    await button(page, `Delete ${id}`).click();
    await confirm(page, "Delete");
    await counts(row(page, "Edsger"), 0);
    assert.equal(await query("customer", { id }), null);
  });

  await t.test("an edit keeps untouched fields and concurrent changes", async () => {
    const stored = { name: "Barbara", plan: "free", credit: 1, since: 1234567, note: "a\r\nb" };
    const [id] = await mutate("__tables.write", { table: "customers", writes: [{ op: "insert", row: stored }] });
    await button(page, `Edit ${id}`).click();
    await field(dialog, "name").fill("Barbara L.");
    await mutate("setCredit", { customer: id, credit: 4321 });
    await row(page, "4321").waitFor();
    await button(dialog, "Edit as JSON").click();
    await field(dialog, "JSON").fill((await field(dialog, "JSON").inputValue()).replace("free", "pro"));
    await confirm(page, "Save");
    assert.deepEqual(await query("customer", { id }), { ...stored, id, name: "Barbara L.", plan: "pro", credit: 4321 });
  });

  await t.test("tables are paged in both orders", async () => {
    const writes = Array.from({ length: 60 }, (_, index) => ({ op: "insert", row: { customer: ada, cents: index + 1 } }));
    await mutate("__tables.write", { table: "orders", writes });
    await visit(page, "Tables", "orders");
    const first = page.locator("tbody tr:first-child td:nth-child(3)");
    await expectText(first, /^60$/);
    await button(page, "Next").click();
    await expectText(first, /^10$/);
    assert.ok(await button(page, "Next").isDisabled());
    await field(page, "Order").selectOption("Oldest first");
    await expectText(first, /^1$/);
    await counts(page.locator("tbody tr"), 50);
  });

  await t.test("a query stays live and shows its cost", async () => {
    await visit(page, "Functions", "richest");
    const read = () => page.getByRole("meter", { name: "Rows and index entries read" }).getAttribute("aria-valuenow");
    const three = Number(await read());
    await expectText(region(page, "Reads"), /balance\.byValue/);
    await screenshot(page, "functions");
    await field(page, "n").fill("1");
    await button(page, "Run query").click();
    const result = async () => JSON.parse(await region(page, "Result").locator("pre").innerText());
    await eventually(async () => assert.deepEqual(await result(), [{ name: "Barbara L.", balance: 4321 }]));
    await eventually(async () => assert.ok(Number(await read()) < three));
    await mutate("addCustomer", { name: MARKUP, credit: 9000 });
    await eventually(async () => assert.deepEqual(await result(), [{ name: MARKUP, balance: 9000 }]));
    await field(page, "n").fill("0");
    await button(page, "Run query").click();
    await expectText(region(page, "Result"), /invalid-args.*\/n/s);
  });

  await t.test("a mutation shows its result or its fault", async () => {
    await visit(page, "Functions", "placeOrder");
    await page.locator(`datalist option[value="${ada}"]`).waitFor({ state: "attached" });
    await field(page, "cents").fill("170");
    for (const [customer, outcome] of [[mallory, /fault:no-credit <img src=x/], [ada, /Committed.*"\w{16}"/s]]) {
      await field(page, "customer").fill(customer);
      await button(page, "Run mutation").click();
      await expectText(region(page, "Result"), outcome);
    }
  });

  await t.test("a derived value links to its dependencies and dependents", async () => {
    await visit(page, "Tables", "customers");
    await button(page, `Edit ${ada}`).click();
    await dialog.getByRole("link", { name: "balance" }).click();
    await expectText(page.locator(".cell pre"), /^3000$/);
    await expectText(page.getByRole("list", { name: "Reads" }), new RegExp(`customers\\s+${ada}.*spent`, "s"));
    await mutate("setCredit", { customer: ada, credit: 6000 });
    await expectText(page.locator(".cell pre"), /^4000$/);
    await screenshot(page, "derived");
    await page.getByRole("list", { name: "Reads" }).getByRole("link", { name: "spent" }).click();
    await expectText(page.getByRole("list", { name: "Read by" }), /balance/);
    await expectText(page.getByRole("list", { name: "Reads" }), /orders\.byCustomer/);
    await field(page, "customer").fill("00000000ffff0000");
    await button(page, "Inspect").click();
    await expectText(region(page, "Dependencies"), /not stored/);
  });

  await t.test("jobs are listed, retried and deleted", async () => {
    await mutate("greet", { customer: mallory });
    await visit(page, "Timers and queues");
    const jobs = region(page, "Jobs");
    await page.getByRole("link", { name: "welcome" }).click();
    await expectText(row(jobs, "failed"), /<img src=x.* has no credit/);
    await screenshot(page, "jobs");
    await mutate("setCredit", { customer: mallory, credit: 1 });
    await button(jobs, "Retry failed welcome").click();
    await confirm(page, "Retry failed");
    await eventually(async () => assert.equal((await query("customer", { id: mallory })).note, "welcomed"));

    await page.getByRole("link", { name: "receipts" }).click();
    await row(jobs, '"order"').getByRole("button", { name: "Delete" }).click();
    await confirm(page, "Delete");
    await expectText(jobs, /No jobs/);
    assert.deepEqual((await admin("jobs/list", { name: "receipts", filter: "all" })).jobs, []);

    await page.getByRole("link", { name: "newYear" }).click();
    await button(jobs, "Run now newYear").click();
    await confirm(page, "Run now");
    await visit(page, "Tables", "customers");
    await row(page, "New Year").waitFor();
  });

  await t.test("rows are filtered by each kind of value, and stay live", async () => {
    const insert = (row) => ({ op: "insert", row: { plan: "pro", credit: 10, since: 0, ...row } });
    const writes = [insert({ name: "Alan", tags: ["vip"] }), insert({ name: "Alonzo", tags: ["new"], credit: 9 })];
    await mutate("__tables.write", { table: "customers", writes });
    const names = (...expected) => eventually(async () => assert.deepEqual(await page.locator("tbody td:nth-child(2)").allTextContents(), expected));
    for (const [filter, expected] of [
      [["name", "contains", "ONZ"], ["Alonzo"]],
      [["tags", "contains", "vip"], ["Alan"]],
      [["since", "<", "1970-01-01T00:00:01Z"], ["Alonzo", "Alan"]],
      [["note", "is present"], ["Barbara L.", MARKUP]],
      [["name", "=", MARKUP], [MARKUP, MARKUP]],
    ]) {
      await addFilter(page, ...filter);
      await names(...expected);
      assert.equal(await page.locator("main img").count(), 0);
      await button(page, `Remove filter ${filter.join(" ")}`).click();
      await row(page, "Grace").waitFor();
    }
    await addFilter(page, "credit", "≥", "many");
    await expectText(page.getByRole("alert"), /credit must be an integer/);
    await addFilter(page, "credit", "≥", "10");
    await addFilter(page, "plan", "=", "pro");
    await names("Alan", "Barbara L.");
    await mutate("__tables.write", { table: "customers", writes: [insert({ name: "Kurt" })] });
    await names("Kurt", "Alan", "Barbara L.");
    await screenshot(page, "filters");
  });

  await t.test("a filter continues through a large table", async () => {
    const writes = Array.from({ length: 2500 }, () => ({ op: "insert", row: { customer: mallory, cents: 1000 } }));
    await mutate("__tables.write", { table: "orders", writes });
    await visit(page, "Tables", "orders");
    await addFilter(page, "cents", "=", "170");
    await expectText(region(page, "Rows"), /No matching rows.*More rows may match/s);
    await button(page, "Next").click();
    await expectText(row(page, ada), /170/);
    assert.ok(await button(page, "Next").isDisabled());
  });

  await t.test("queries, mutations and actions run as a user", async () => {
    const user = "zoë <b>100%</b>";
    const result = region(page, "Result");
    const shows = (value) => eventually(async () => assert.deepEqual(JSON.parse(await result.locator("pre").innerText()), value));
    await visit(page, "Functions", "whoami");
    await shows(["service", null, null]);
    await page.getByText("Run as a user").click();
    await field(page, "Other claims").fill('{"role": "clerk"}');
    await button(page, "Run query").click();
    await expectText(result, /Enter a user id/);
    await field(page, "User id").fill(user);
    await button(page, "Run query").click();
    await shows(["user", user, "clerk"]);
    await expectText(result, /as zoë <b>/);
    await screenshot(page, "as-user");

    await visit(page, "Functions", "broken");
    await expectText(result, /forbidden/);
    await visit(page, "Functions", "approve");
    for (const [claims, outcome] of [["{", /Other claims is not valid JSON/], ["", /forbidden/], ['{"role": "manager"}', /approved by zoë/]]) {
      await field(page, "Other claims").fill(claims);
      await button(page, "Run mutation").click();
      await expectText(result, outcome);
    }

    await visit(page, "Functions", "enrol");
    await field(page, "Other claims").fill("");
    for (const [id, name] of [[user, user], ["", "nobody"]]) {
      await field(page, "User id").fill(id);
      await button(page, "Run action").click();
      await expectText(result, /Finished/);
      assert.equal((await query("customer", { id: JSON.parse(await result.locator("pre").innerText()) })).name, name);
    }
  });

  await t.test("the logs show calls as text, and can be filtered and paused", async () => {
    await mutate("announce", { text: MARKUP });
    await visit(page, "Logs");
    await expectText(calls(page, "announce"), /mutation\s+announce\s+ok.*warn: <img src=x/s);
    await expectText(calls(page, "fault:no-credit"), /placeOrder.*<img src=x.* has no credit/s);
    assert.equal(await page.locator("main :is(img, pre b)").count(), 0);
    // A node keeps a successful call only if the page has polled within the last seconds.
    await eventually(async () => {
      await mutate("setCredit", { customer: ada, credit: 6001 });
      await calls(page, "setCredit").first().waitFor({ timeout: 2_000 });
    });
    await screenshot(page, "logs");

    await field(page, "Only failures").check();
    await counts(calls(page, "announce"), 0);
    await calls(page, "fault:no-credit").waitFor();
    assert.equal(await calls(page, "announce").count(), 0);
    await visit(page, "Functions", "announce");
    await page.getByRole("link", { name: "Show its calls" }).click();
    await counts(calls(page, ""), 1);
    await field(page, "Pause").check();
    await mutate("announce", { text: "second" });
    await expectText(region(page, "Calls"), /Paused/);
    assert.equal(await calls(page, "").count(), 1);
    await field(page, "Pause").uncheck();
    await expectText(calls(page, "").first(), /second/);
    await filterLogs(page, "Only this function", "a&b");
    await expectText(region(page, "Calls"), /No calls/);
  });

  await t.test("a staged bundle is activated and rolled back", async () => {
    const first = (await admin("deployments")).active;
    const source = `${readFileSync(APP, "utf8")}\nexport const hello = query({ args: {} }, () => "hello");`;
    const { hash } = await admin("deployments/stage", { source });
    const other = await openPage(browser);
    await other.page.goto(`${dev.consoleUrl}#/functions/richest`);
    await region(other.page, "Result").waitFor();
    await visit(page, "Deployments");
    const bundle = (state) => row(region(page, "Bundles"), state);
    await expectText(bundle("Staged"), /Ready to activate/);
    await screenshot(page, "deployments");
    await button(page, "Activate").click();
    await confirm(page, "Activate");
    await expectText(bundle(/^Active/), new RegExp(hash.slice(0, 12)));
    await other.page.getByRole("link", { name: "hello" }).waitFor();
    await other.page.close();
    await button(page, "Roll back").click();
    await confirm(page, "Roll back");
    await expectText(bundle(/^Active/), new RegExp(first.slice(0, 12)));
  });

  await t.test("without a store, the backups view says how to set one", async () => {
    await visit(page, "Backups");
    await expectText(page.getByRole("main"), /Backups are off.*FLOWER_BACKUP_URL/s);
  });

  await t.test("it works through a port forward, and recovers when that breaks", async () => {
    const sockets = new Set();
    const forward = createServer((near) => {
      const far = connect(new URL(dev.adminUrl).port, "127.0.0.1");
      for (const socket of [near, far]) sockets.add(socket.on("error", () => {}));
      near.pipe(far).pipe(near);
    });
    const port = await reservePorts();
    const open = () => once(forward.listen(port, "127.0.0.1"), "listening");
    function close() {
      forward.close();
      for (const socket of sockets) socket.destroy();
    }
    t.after(close);
    await open();
    await page.goto(`http://localhost:${port}/console/#/tables/customers`);
    await row(page, "Ada").waitFor();
    close();
    await expectText(page.locator(".banner"), /does not respond/);
    await expectText(region(page, "Rows"), /Not live/);
    await mutate("addCustomer", { name: "Meanwhile" });
    await open();
    await row(page, "Meanwhile").waitFor();
    await counts(page.getByRole("alert"), 0);
  });
  assert.deepEqual(errors, []);
});

test("two groups", async (t) => {
  const store = join(scratch, "backups");
  mkdirSync(store);
  const dev = await startDev(APP, { replicas: 3, groups: 2, env: { FLOWER_BACKUP_URL: `file://${store}` } });
  t.after(dev.stop);
  const { admin, mutate, query } = client(dev.adminUrl);
  await admin("partitions", { name: "acme", group: 1 });
  await mutate("addCustomer", { name: "Ada" });
  const wile = await mutate("addCustomer", { name: "Wile", credit: 12 }, "acme");
  const { page, errors } = await openPage(browser, { colorScheme: "dark" });
  t.after(() => page.close());
  await page.goto(dev.consoleUrl);

  await t.test("one node reports every member", async () => {
    await expectText(page.getByRole("group", { name: "Nodes ready" }), /6 of 6/);
    for (const group of [0, 1]) {
      await counts(row(region(page, `Group ${group}`), `g${group}-`), 3);
      await counts(row(region(page, `Group ${group}`), "leader"), 1);
    }
    await screenshot(page, "groups");
  });

  await t.test("the selector switches to a partition in another group", async () => {
    await visit(page, "Tables", "customers");
    await row(page, "Ada").waitFor();
    await field(page, "Partition").selectOption("acme");
    await button(row(page, "Wile"), `Edit ${wile}`).click();
    await field(page.getByRole("dialog"), "credit").fill("77");
    await confirm(page, "Save");
    await expectText(row(page, "Wile").locator("td").nth(3), /^77$/);
    assert.equal((await query("customer", { id: wile }, "acme")).credit, 77);
    assert.equal(await row(page, "Ada").count(), 0);
    await visit(page, "Derived values", "balance");
    await expectText(page.locator(".cell pre"), /^77$/);
    await visit(page, "Deployments");
    await expectText(row(region(page, "Partitions"), "acme"), /acme\s+1\s+active/);
  });

  await t.test("a function runs as a user in another group", async () => {
    await visit(page, "Functions", "whoami");
    await page.getByText("Run as a user").click();
    await field(page, "User id").fill("wile");
    await button(page, "Run query").click();
    await expectText(region(page, "Result"), /"user",\s+"wile"/);
    await visit(page, "Functions", "enrol");
    await button(page, "Run action").click();
    await expectText(region(page, "Result"), /Finished/);
    await visit(page, "Tables", "customers");
    await row(page, /wile/).waitFor();
  });

  await t.test("the logs cover both groups, or one partition", async () => {
    await mutate("announce", { text: "from the default partition" });
    await mutate("announce", { text: "from a tenant" }, "acme");
    await visit(page, "Logs");
    await expectText(calls(page, "from a tenant"), /acme.*g1-\d/s);
    assert.equal(await calls(page, "from the default").count(), 0);
    await filterLogs(page, "Only this partition", "");
    await expectText(calls(page, "from the default"), /g0-\d/);
    await counts(calls(page, "from a tenant"), 1);
  });

  await t.test("each group takes a snapshot and passes a drill", async () => {
    await visit(page, "Backups");
    for (const group of [region(page, "Group 0"), region(page, "Group 1")]) {
      await button(group, "Take snapshot").click();
      await expectText(group, /The snapshot succeeded.*Revisions \d.*console-\d+/s);
      await button(group, "Run restore drill").click();
      await expectText(group, /The restore drill succeeded.*Passed/s);
    }
    await screenshot(page, "backups");
    const unknown = await fetch(`${dev.adminUrl}/v1/admin/groups/2/backup`, { method: "POST", body: '{"name": "x"}' });
    assert.equal((await unknown.json()).code, "malformed");
  });

  await t.test("a silent member is shown as unreachable until it returns", async () => {
    await visit(page, "Overview");
    const { pid } = dev.nodes().find(({ name }) => name === "g1-2");
    process.kill(pid, "SIGSTOP");
    try {
      await expectText(region(page, "Group 1"), /Degraded.*Unreachable/s);
      await screenshot(page, "degraded");
    } finally {
      process.kill(pid, "SIGCONT");
    }
    await expectText(region(page, "Group 1"), /Healthy/);
  });
  assert.deepEqual(errors, []);
});

test("a node with tokens", async (t) => {
  const auth = join(scratch, "auth");
  const secret = (name) => `${name}+/&${"0123456789".repeat(4)}`;
  mkdirSync(auth, { mode: 0o700 });
  for (const name of ["client", "admin", "peer"]) writeFileSync(join(auth, name), secret(name), { mode: 0o600 });
  const { address, adminUrl, serve } = nodeAt(await reservePorts());
  const env = { FLOWER_STOP_GRACE_MS: "0", FLOWER_LIMIT_WALL_MS: "60000", FLOWER_MEMORY_LIMIT_BYTES: String(512 << 20) };
  launch(t, process.env.FLOWER, [...serve, "--data", join(scratch, "data"), "--auth-dir", auth], { env });
  const { admin, mutate } = client(adminUrl, { authorization: `Bearer ${secret("admin")}` });
  const { member } = await admin("identity");
  const { page, errors } = await openPage(browser);
  t.after(() => page.close());

  await t.test("the page needs no token, and its data needs the admin token", async () => {
    assert.equal((await fetch(`${adminUrl}/v1/admin/reports`)).status, 401);
    assert.equal((await fetch(`${adminUrl}/v1/admin/groups/0/backup`, { method: "POST" })).status, 401);
    await page.goto(`${adminUrl}/console/`);
    await field(page, "Token").fill(secret("client"));
    await button(page, "Sign in").click();
    await expectText(page.getByRole("alert"), /unauthenticated/);
    await screenshot(page, "sign-in");
    await field(page, "Token").fill(secret("admin"));
    await button(page, "Sign in").click();
    await expectText(page.getByRole("main"), /has not joined a cluster.*No leader.*Not ready/s);
  });

  await t.test("an open view follows the first deployment", async () => {
    await admin("bootstrap", { fence: {}, cluster: "shop", group: 0, member, address, size: 1 });
    await page.getByRole("link", { name: "Tables" }).click();
    await expectText(page.getByRole("main"), /No application is deployed/);
    execFileSync(process.env.FLOWER, ["deploy", APP, "--admin-url", adminUrl, "--auth-dir", auth], { stdio: "pipe" });
    await mutate("addCustomer", { name: "Ada" });
    await row(page, "Ada").waitFor();
  });

  await t.test("a query's exception is shown, although clients do not get it", async () => {
    await visit(page, "Functions", "broken");
    await expectText(region(page, "Exception"), /out of petals/);
    assert.doesNotMatch(await region(page, "Result").innerText(), /out of petals/);
  });

  await t.test("a token in the address signs in and is removed from it", async () => {
    await button(page, "Sign out").click();
    await page.reload();
    await field(page, "Token").waitFor();
    await page.goto(`${adminUrl}/console/#token=${encodeURIComponent(secret("admin"))}`);
    await expectText(region(page, "Group 0"), /Healthy/);
    assert.equal(page.url(), `${adminUrl}/console/#/overview`);
    await page.reload();
    await expectText(region(page, "Group 0"), /Healthy/);
  });

  await t.test("a revoked token returns to the sign-in form", async () => {
    writeFileSync(join(auth, "admin"), secret("rotated"));
    await field(page, "Token").waitFor();
  });

  await t.test("a reader sees rows and queries, and nothing that changes them", async () => {
    const { token, line } = JSON.parse(execFileSync(process.env.FLOWER, ["grant", "ann", "--role=reader", "--output=json"]));
    writeFileSync(join(auth, "grants"), line);
    await eventually(() => client(adminUrl, { authorization: `Bearer ${token}` }).admin("report"));
    await field(page, "Token").fill(token);
    await button(page, "Sign in").click();
    await expectText(page.locator("aside"), /Signed in as ann \(reader\)/);
    await visit(page, "Tables", "customers");
    await row(page, "Ada").waitFor();
    await counts(page.getByRole("button", { name: /^(New row|Edit|Delete)/ }), 0);
    await page.getByRole("button", { name: /^View/ }).click();
    await expectText(page.getByRole("dialog"), /Ada/);
    await screenshot(page, "reader");
    await confirm(page, "Close");
    await visit(page, "Functions", "broken");
    await counts(page.getByRole("link", { name: "addCustomer" }), 0);
  });
  assert.deepEqual(errors, []);
});
