// The console's operations: it shows what the node says, does what the CLI does, and marks old figures.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { button, client, confirm, counts, expectText, field, region, row } from "./console-support.mjs";
import { eventually, openPage, screenshot, startBrowser, startDev } from "./support.mjs";

const APP = fileURLToPath(new URL("notes.js", import.meta.url));
const SOURCE = readFileSync(APP, "utf8");
/** Longer than the pause between two polls, and than the time after which one is overdue. */
const POLL_MS = 5000;

test("operations", async (t) => {
  const [browser, dev] = await Promise.all([startBrowser(), startDev(APP)]);
  t.after(() => Promise.all([browser.close(), dev.stop()]));
  const { admin, mutate, query } = client(dev.adminUrl);
  const { page, errors } = await openPage(browser);
  const [dialog, main] = [page.getByRole("dialog"), page.getByRole("main")];
  const open = (address) => page.goto(`${dev.consoleUrl}#/${address}`);
  const bundle = (state) => row(region(page, "Bundles"), state);
  await page.clock.install();
  await admin("partitions", { name: "acme" });

  /** Like `expectText`, without waiting for the page's next poll. */
  const afterPoll = (locator, pattern) =>
    eventually(async () => {
      await Promise.all([page.waitForResponse("**/v1/admin/reports"), page.clock.fastForward(POLL_MS)]);
      assert.match((await locator.allInnerTexts()).join(), pattern);
    });

  /** Changes the responses of an admin route until the test ends. */
  async function rewrite(t, path, change) {
    const url = `**/v1/admin/${path}`;
    await page.route(url, async (route) => {
      const json = await (await route.fetch()).json();
      change(json);
      await route.fulfill({ json });
    });
    t.after(() => page.unrouteAll({ behavior: "wait" }));
  }

  await t.test("a quota dialog takes sizes as the CLI does, and keeps the limits that it did not change", async () => {
    const quota = async () => (await admin("partitions")).partitions.find(({ name }) => name === "acme").quota;
    await admin("partitions/quota", { name: "acme", storedBytes: 100_000 });
    await open("partitions");
    await button(row(page, "acme"), "Set quota").click();
    assert.equal(await field(dialog, "Stored data").inputValue(), "100000");
    await admin("partitions/quota", { name: "acme", storedBytes: 100_000, callsPerSecond: 5000, watches: 20 });
    await field(dialog, "Stored data").fill("1e30");
    await button(dialog, "Save").click();
    await expectText(dialog, /Stored data: enter a whole number of bytes/);
    await field(dialog, "Stored data").fill("2GiB");
    await field(dialog, "Files").fill("500Mi");
    await confirm(page, "Save");
    assert.deepEqual(await quota(), { storedBytes: 2 ** 31, callsPerSecond: 5000, watches: 20, fileBytes: 500 << 20 });
    await expectText(row(page, "acme"), /of 500 MiB/);
    await screenshot(page, "partitions");
    await field(page, "Filter by name").fill("nobody");
    await expectText(main, /No partition matches/);
  });

  await t.test("failed jobs are found in any partition, and can be read in full", async () => {
    await mutate("doom", { text: `${"this and that ".repeat(30)}END` }, "acme");
    await eventually(async () => assert.equal((await admin("p/acme/jobs")).find(({ name }) => name === "doomed").failed, 1));
    await open("jobs");
    await button(page, "Find failed jobs in all partitions").click();
    await row(dialog, "acme").getByRole("link", { name: "doomed" }).click();
    await row(region(page, "Jobs"), "failed").waitFor();
    await page.reload();
    const job = row(region(page, "Jobs"), "failed");
    await job.waitFor();
    assert.equal(await field(page, "Filter").inputValue(), "failed");
    assert.ok(await region(page, "Jobs").locator(".scroll").evaluate((list) => list.scrollWidth <= list.clientWidth), "the buttons cover a column");
    await screenshot(page, "failed-job");
    await job.getByRole("button", { name: "View" }).click();
    await expectText(dialog, /Payload.*END.*Last error.*END/s);
    await confirm(page, "Close");
  });

  await t.test("retrying a job that is gone is an error", async () => {
    await button(region(page, "Jobs"), /^Retry doomed/).click();
    await expectText(dialog, /In partition acme.*Payload/s);
    await admin("p/acme/jobs/cancel", { name: "doomed", filter: "all" });
    await button(dialog, "Retry").click();
    await expectText(dialog, /doomed has no job '\w+'; it may have finished/);
  });

  await t.test("delivering a message that a worker holds needs a warning first", async () => {
    await mutate("send", { text: "hello" });
    await open("jobs/mail");
    await button(page, /^Deliver now/).click();
    await expectText(dialog, /hello/);
    const { messages } = await mutate("mail.claim", { leaseMs: 3_600_000 });
    await button(dialog, "Deliver now").click();
    await expectText(dialog, /A worker holds this message until.*Nothing was changed/s);
    await screenshot(page, "leased");
    await mutate("mail.ack", { lease: messages[0].lease });
  });

  await t.test("a staged bundle that a partition rejects cannot be activated", async () => {
    await mutate("__tables.write", { table: "notes", writes: [{ op: "insert", row: { n: 1 } }] }, "acme");
    await admin("deployments/stage", { source: SOURCE.replace("title: t.text().optional()", "title: t.text()") });
    await open("deployments");
    await afterPoll(bundle("Staged"), /Rejected by named partitions/);
    assert.equal(await button(page, "Activate").count(), 0);
    await button(page, "Abort").click();
    await confirm(page, "Abort");
    await counts(bundle("Staged"), 0);
  });

  await t.test("a rollback counts the rows that expire, waits for the node and shows its warnings", async () => {
    await admin("deploy", { fence: {}, source: SOURCE.replace('["n"] }', '["n"] }, expires: "at"') });
    await admin("deploy", { fence: {}, source: SOURCE });
    await mutate("__tables.write", { table: "notes", writes: [1, 2, 3].map((n) => ({ op: "insert", row: { n, at: 0 } })) });
    const staged = await admin("deployments/stage", { source: `${SOURCE}\ntable("more", { n: t.int() });` });
    await afterPoll(bundle("Staged"), /Ready to activate/);
    await button(page, "Roll back").click();
    await expectText(dialog, new RegExp(`${staged.hash.slice(0, 12)} and its backfill are discarded.*deletes 3 rows of notes`, "s"));
    await screenshot(page, "rollback");
    assert.equal(await dialog.locator("form").evaluate((form) => form.checkValidity()), false);

    const repeated = Promise.withResolvers();
    const building = { code: "building", detail: "validating it: 11 of 150 partitions; deploy the same bundle again to continue", retryable: true };
    // The route that is added last gets the first request.
    await page.route("**/deployments/activate*", (route) => repeated.promise.then(() => route.continue()), { times: 1 });
    await page.route("**/deployments/activate*", (route) => route.fulfill({ status: 503, json: building }), { times: 1 });
    await field(dialog, "Accept that these rows are deleted").check();
    await button(dialog, "Roll back").click();
    await expectText(dialog.getByRole("status").last(), /^validating it: 11 of 150 partitions$/);
    repeated.resolve();
    await expectText(main, /Started the rollback.*warning: expiry deletes 3 rows/s);
    await eventually(async () => assert.deepEqual((await query("__tables.page", { table: "notes" })).rows, []));
  });

  await t.test("a bundle that is still rolling out does not claim to serve all calls", async (t) => {
    await rewrite(t, "deployments", (state) => Object.assign(state, { rollout: "38 of 150 partitions" }));
    await page.reload();
    await expectText(main, /named partitions are catching up.*38 of 150.*Not active in every partition/s);
  });

  await t.test("the overview names what its totals lack, and points to failing backups", async (t) => {
    let isDown = false;
    await rewrite(t, "reports", ({ local, nodes }) => {
      const report = { ...local, identity: { ...local.identity, group: 1, member: "1", name: "far" } };
      nodes.push({ group: 1, address: "127.0.0.1:1", ...(isDown ? { error: "no response" } : { report }) });
      nodes[0].report.backup = { enabled: true, unarchivedMs: 0, lastDrill: { atMs: 0, revision: 1, error: "a file is corrupt" } };
    });
    await open("overview");
    await afterPoll(region(page, "Group 1"), /far\s+leader/);
    isDown = true;
    await afterPoll(region(page, "Group 1"), /far\s+Unreachable/);
    await expectText(page.getByRole("group", { name: "Stored data" }), /without group 1/);
    await screenshot(page, "partial");
    await page.getByRole("link", { name: "The restore drill failed" }).click();
    await expectText(region(page, "Group 0"), /The last restore drill failed.*a file is corrupt/);
  });

  await t.test("the figures of a node that hangs are marked as old", async () => {
    await open("overview");
    const [asked, resumed] = [Promise.withResolvers(), Promise.withResolvers()];
    await page.route("**/v1/admin/reports", async (route) => {
      asked.resolve();
      await resumed.promise;
      await route.continue();
    });
    await page.clock.fastForward(POLL_MS);
    await asked.promise;
    await page.clock.fastForward(POLL_MS);
    await expectText(page.locator(".banner"), /does not respond.*last response came at .* UTC/s);
    assert.doesNotMatch(await main.innerText(), /Healthy|\bnow\b/);
    await expectText(page.getByRole("group", { name: "Nodes ready" }), /Unknown/);
    await screenshot(page, "stale");
    resumed.resolve();
    await expectText(region(page, "Group 0"), /Healthy/);
  });

  await t.test("on a phone, the current view's tab is on the screen", async () => {
    await page.setViewportSize({ width: 390, height: 700 });
    await open("backups");
    await page.getByRole("heading", { name: "Backups" }).waitFor();
    const { x, width } = await page.getByRole("link", { name: "Backups" }).boundingBox();
    assert.ok(x >= 0 && x + width <= 390, `it starts at ${x}`);
  });
  assert.deepEqual(errors, []);
});
