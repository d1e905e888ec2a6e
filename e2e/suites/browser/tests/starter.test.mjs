// The page of `flower init --tenants`, and that project in the console.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { mails } from "../../../../node/sdk/auth/testing.js";
import { eventually, openPage, screenshot, startBrowser, startDev } from "./support.mjs";

/** Creates the project, with the links that `npm install` would make. */
function createProject(t) {
  const parent = mkdtempSync(join(tmpdir(), "flower-starter-"));
  t.after(() => rmSync(parent, { recursive: true }));
  const cwd = join(parent, "app");
  execFileSync(process.env.FLOWER, ["init", "--tenants", cwd]);
  symlinkSync(join(process.env.TOOLS, "node_modules"), join(parent, "node_modules"));
  mkdirSync(join(cwd, "node_modules/@flower"), { recursive: true });
  for (const [name, path] of Object.entries({ sdk: "", auth: "auth", client: "client" })) symlinkSync(join(cwd, "vendor/flower", path), join(cwd, "node_modules/@flower", name));
  return cwd;
}

async function submit(page, name, fields = {}) {
  for (const [label, value] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(value);
  await page.getByRole("button", { name, exact: true }).click();
}

const lists = (page, name, items) =>
  eventually(async () => assert.deepEqual((await page.getByRole("list", { name }).getByRole("listitem").allInnerTexts()).map((text) => text.trim()), items));

test("the starter with tenants", async (t) => {
  const [{ url, adminUrl, stop }, browser] = await Promise.all([startDev("src/app.ts", { cwd: createProject(t) }), startBrowser()]);
  t.after(() => Promise.all([browser.close(), stop()]));
  const visitors = await Promise.all([1, 2, 3].map(() => openPage(browser)));
  const [ann, bob, support] = visitors.map(({ page }) => page);
  const link = (email, wanted) => eventually(async () => (await mails({ adminUrl, advance() {} })).find(({ to, kind }) => to === email && kind === wanted).url);

  async function signUp(page, address, email) {
    const login = { Email: email, Password: "a password for tests" };
    await page.goto(address);
    await submit(page, "Sign up", login);
    await page.getByText("Open the link in your mail").waitFor();
    await page.goto(await link(email, "verify-email"));
    await submit(page, "Sign in", login);
  }

  await t.test("a new user joins by invitation, and both see changes live", async () => {
    await signUp(ann, `${url}/app`, "ann@example.com");
    await submit(ann, "Create", { "New organization": "Acme" });
    await submit(ann, "Invite", { "Colleague's email": "bob@example.com" });
    await signUp(bob, await link("bob@example.com", "invitation"), "bob@example.com");
    await submit(bob, "Join");
    await submit(bob, "Add", { "New task": "<b>Water</b> the plants" });
    await lists(ann, "Tasks", ["<b>Water</b> the plants", "Invite your team"]);
    await lists(ann, "Members", ["ann@example.com (owner)", "bob@example.com (member)"]);
    await ann.getByLabel("Invite your team").click();
    await bob.getByRole("checkbox", { checked: true }).waitFor();
    await screenshot(ann, "starter");
  });

  await t.test("a user switches between organizations", async () => {
    await submit(ann, "Create", { "New organization": "Globex" });
    await lists(ann, "Tasks", ["Invite your team"]);
    await ann.getByRole("combobox").selectOption({ label: "Acme" });
    await lists(ann, "Tasks", ["<b>Water</b> the plants", "Invite your team"]);
  });

  await t.test("the console names organizations, folds login tables, and deletes a user with their access", async () => {
    await support.goto(`${adminUrl}/console/#/partitions`);
    await support.getByLabel("Filter by name").fill("acme");
    await support.getByRole("cell", { name: /Acme\s*org_/ }).waitFor();
    await support.locator("option", { hasText: "Globex (org_" }).waitFor({ state: "attached" });
    await support.getByRole("link", { name: "Tables", exact: true }).click();
    await support.getByRole("heading", { name: "tasks" }).waitFor();
    const users = support.getByRole("link", { name: "authUser" });
    assert.equal(await users.isVisible(), false);
    await support.getByText("Login tables").click();
    await users.click();
    await support.getByRole("row", { name: "bob@example.com" }).getByRole("button", { name: "Delete" }).click();
    await support.getByText("are deleted too").waitFor();
    await screenshot(support, "console-logins");
    await submit(support.getByRole("dialog"), "Delete");
    await lists(bob, "Tasks", []);
    await lists(ann, "Members", ["ann@example.com (owner)"]);
  });

  assert.deepEqual(visitors.flatMap(({ errors }) => errors), []);
});
