// The console's forms and pages: they send what was typed, once, and lose no row during writes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { addFilter, button, client, confirm, counts, expectText, field, region, row, visit } from "./console-support.mjs";
import { eventually, openPage, screenshot, startBrowser, startDev } from "./support.mjs";

const APP = fileURLToPath(new URL("notes.js", import.meta.url));
/** It makes rows of a few kilobytes too large for a full page. */
const RESULT_LIMIT = 128 << 10;

/** The integers from `first` to `last`, in either direction. */
const span = (first, last) => Array.from({ length: Math.abs(last - first) + 1 }, (_, index) => first + Math.sign(last - first) * index);

test("data", async (t) => {
  const [browser, dev] = await Promise.all([startBrowser(), startDev(APP, { env: { FLOWER_LIMIT_RESULT: String(RESULT_LIMIT) } })]);
  t.after(() => Promise.all([browser.close(), dev.stop()]));
  const { mutate, query } = client(dev.adminUrl);
  const { page, errors } = await openPage(browser);
  const dialog = page.getByRole("dialog");
  const open = (address) => page.goto(`${dev.consoleUrl}#/${address}`);
  const shows = (numbers) => eventually(async () => assert.deepEqual((await page.locator("tbody td:nth-child(2)").allTextContents()).map(Number), numbers));

  /** The ids of the notes, by `n`. */
  const ids = new Map();
  async function insert(numbers, fields) {
    const inserted = await mutate("__tables.write", { table: "notes", writes: numbers.map((n) => ({ op: "insert", row: { n, ...fields } })) });
    for (const [index, n] of numbers.entries()) ids.set(n, inserted[index]);
  }
  const remove = (numbers) => mutate("__tables.write", { table: "notes", writes: numbers.map((n) => ({ op: "delete", id: ids.get(n) })) });
  const stored = async (n) => (await query("__tables.page", { table: "notes", where: [{ field: "n", op: "eq", value: n }] })).rows;
  await insert(span(1, 120));

  await t.test("inserts move no row to another page, and a page opens at its top", async () => {
    await open("tables/notes");
    await shows(span(120, 71));
    await insert(span(121, 130));
    await shows(span(130, 71));
    const grid = region(page, "Rows").locator("> div");
    await grid.evaluate((element) => element.scrollTo(0, element.scrollHeight));
    await button(page, "Next").click();
    await shows(span(70, 21));
    assert.equal(await grid.evaluate((element) => element.scrollTop), 0);
    await insert(span(131, 150));
    await button(page, "Previous").click();
    await shows(span(150, 71));
  });

  await t.test("deletes move no row either, and a reload keeps the order, the filters and the page", async () => {
    await field(page, "Order").selectOption("Oldest first");
    await addFilter(page, "n", "<", "140");
    await button(page, "Remove filter n < 140").waitFor();
    await shows(span(1, 50));
    await remove(span(1, 5));
    await shows(span(6, 50));
    await button(page, "Next").click();
    await shows(span(51, 100));
    await remove(span(6, 10));
    await page.reload();
    await shows(span(51, 100));
    await button(page, "Remove filter n < 140").waitFor();
    await button(page, "Previous").click();
    await shows(span(11, 50));
  });

  await t.test("rows stay still under the pointer or when paused, and a deletion shows its row", async () => {
    await open(`tables/notes?filter=${encodeURIComponent("n > 148")}`);
    await button(page, `Delete ${ids.get(150)}`).hover();
    await insert([151]);
    await expectText(region(page, "Rows"), /Paused/);
    await page.mouse.down();
    await page.mouse.up();
    await expectText(dialog, /"n": 150/);
    await confirm(page, "Delete");
    await shows([151, 149]);
    await field(page, "Pause").check();
    await insert([152]);
    await shows([151, 149]);
    await field(page, "Pause").uncheck();
    await shows([152, 151, 149]);
  });

  await t.test("large rows make shorter pages", async () => {
    const writes = span(1, 30).map(() => ({ op: "insert", row: { text: "x".repeat(RESULT_LIMIT / 28) } }));
    await mutate("__tables.write", { table: "documents", writes });
    await open("tables/documents");
    await expectText(region(page, "Rows").locator("footer"), /Live\s+25 rows/);
    await button(page, "Next").click();
    await expectText(region(page, "Rows").locator("footer"), /Live\s+5 rows/);
  });

  await t.test("a filter that fails leaves no unfiltered rows", async () => {
    await open("tables/notes");
    await row(page, ids.get(152)).waitFor();
    await addFilter(page, "n", "=", "1234567890123456789");
    await expectText(page.getByRole("alert"), /would round the integer/);
    assert.equal(await page.locator("tbody tr").count(), 0);
  });

  await t.test("a read opens its row, or the rows of its range", async () => {
    await open("functions/teens");
    await region(page, "Reads").getByRole("link", { name: ids.get(14) }).click();
    await shows([14]);
    await page.goBack();
    await region(page, "Reads").getByRole("link", { name: "notes.byN" }).click();
    await shows(span(19, 13));
  });

  await t.test("filters take a time from the grid, and offer only operators that can match", async () => {
    await insert([200], { at: 1_700_019_999_123 });
    await open("tables/notes");
    const time = await row(page, ids.get(200)).getByText("UTC").innerText();
    await addFilter(page, "at", "=", "2027-02-29");
    await expectText(page.getByRole("alert"), /at must be a time/);
    await addFilter(page, "at", "=", time);
    await shows([200]);
    await field(page, "Filter field").selectOption("place");
    assert.deepEqual(await field(page, "Filter operator").locator("option").allTextContents(), ["=", "≠", "is absent", "is present"]);
  });

  await t.test("the node refuses impossible dates and numbers that would be rounded", async () => {
    await button(page, "New row").click();
    await field(dialog, "n").fill("300");
    for (const [name, text, error] of [
      ["at", "2027-02-29T12:00:00Z", /\/at: must be a time/],
      ["extra", '{"tweet": 1234567890123456789}', /would round the integer 1234567890123456789/],
      ["extra", "1e999", /out of range/],
    ]) {
      await field(dialog, name).fill(text);
      await button(dialog, "Insert").click();
      await expectText(dialog.getByRole("alert").last(), error);
      await field(dialog, name).fill("");
    }
    assert.deepEqual(await stored(300), []);
  });

  await t.test("an insert whose response was lost is not repeated", async () => {
    await page.route("**/m/__tables.write", (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await button(dialog, "Insert").click();
    await expectText(dialog, /may have been applied/);
    await confirm(page, "Insert");
    assert.equal((await stored(300)).length, 1);
  });

  await t.test("inputs hide neither a null nor an unknown field", async () => {
    await insert([400], { note: "erase me" });
    const id = ids.get(400);
    await open("functions/edit");
    await button(page, "Edit as JSON").click();
    for (const [args, error] of [[{ id, titel: "x" }, /no field 'titel'/], [{ id, note: null }, /Only JSON can show that note is null/]]) {
      await field(page, "JSON").fill(JSON.stringify(args));
      await button(page, "Edit as fields").click();
      await expectText(page.getByRole("alert"), error);
    }
    await button(page, "Run mutation").click();
    await expectText(region(page, "Result"), /Committed/);
    assert.deepEqual(await query("note", { id }), { id, n: 400 });
    await visit(page, "Tables", "notes");
    await open("functions/edit");
    assert.match(await field(page, "JSON").inputValue(), /"note": null/);
  });

  await t.test("a fault shows all its data", async () => {
    await open("functions/refuse");
    await page.getByRole("heading", { name: "refuse" }).waitFor();
    await button(page, "Run mutation").click();
    await expectText(region(page, "Result"), /long END/);
  });

  await t.test("inspecting the same key again replaces an error", async () => {
    await open(`derived/year?key=${encodeURIComponent('{"at":0}')}`);
    await region(page, "Dependencies").waitFor();
    await button(page, "Edit as JSON").click();
    await field(page, "JSON").fill("{");
    await button(page, "Inspect").click();
    await counts(region(page, "Dependencies"), 0);
    await field(page, "JSON").fill('{"at": 0}');
    await button(page, "Inspect").click();
    await counts(region(page, "Dependencies"), 1);
  });

  await t.test("an address with an unknown name opens nothing else", async () => {
    for (const [view, kind] of [["jobs", "timer or queue"], ["functions", "function"], ["derived", "derived value"], ["tables", "table"]]) {
      await open(`${view}/nosuch`);
      await expectText(page.getByRole("main"), new RegExp(`There is no ${kind} 'nosuch'`));
    }
  });

  await t.test("an application without logins has no login tables", async () => {
    await visit(page, "Tables", "authLog");
    assert.equal(await page.getByText("Login tables").count(), 0);
    await screenshot(page, "empty-table");
  });
  assert.deepEqual(errors, []);
});
