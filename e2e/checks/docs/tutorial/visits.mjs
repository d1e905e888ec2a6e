// The tutorial's browser steps, and their expected results.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually, openPage, screenshot, startBrowser } from "../chromium.mjs";

/** @import { Page } from "playwright-core" */

const ADDRESS = "http://127.0.0.1:7700";
const PASSWORD = "a long password";
const CLUSTER_TASKS = ["Pay the rent", "Call Bob", "Buy tea"];

/**
 * Loads the page until it has a field, because `flower dev` may still be deploying.
 * @type {(page: Page, placeholder: string) => Promise<void>}
 */
const open = (page, placeholder) =>
  eventually(async () => {
    await page.goto(ADDRESS);
    await page.getByPlaceholder(placeholder).waitFor({ timeout: 10_000 });
  });

/** @type {(page: Page, titles: string[]) => Promise<void>} */
const shows = (page, titles) => eventually(async () => assert.deepEqual(await page.getByRole("listitem").allTextContents(), titles));

/** @type {(page: Page, title: string) => Promise<void>} */
async function add(page, title) {
  await page.getByPlaceholder("New task").fill(title);
  await page.getByRole("button", { name: "Add" }).click();
  await page.getByText(title).waitFor();
}

/** @type {(page: Page, button: string, email: string, password?: string) => Promise<void>} */
async function logIn(page, button, email, password = PASSWORD) {
  await open(page, "Email");
  await page.getByPlaceholder("Email").fill(email);
  await page.getByPlaceholder("Password").fill(password);
  await page.getByRole("button", { name: button }).click();
}

/** Starts Chromium with two windows that share no cookies. */
export async function startVisits() {
  const browser = await startBrowser();
  const windows = [await openPage(browser), await openPage(browser)];
  const [first, second] = windows.map(({ page }) => page);

  /** @type {Record<string, () => Promise<void>>} */
  const visits = {
    async "two windows"() {
      for (const page of [first, second]) await open(page, "New task");
      await add(first, "Buy milk");
      await shows(second, ["Buy milk", "Water the plants"]);
      await first.getByText("Buy milk").click();
      await shows(second, ["Buy milk ✓", "Water the plants"]);
    },
    async "task from the terminal"() {
      for (const page of [first, second]) await shows(page, ["Feed the cat", "Buy milk ✓", "Water the plants"]);
    },
    async "two users"() {
      await logIn(first, "Sign up", "ann@example.com");
      await add(first, "Ann's task");
      await logIn(second, "Sign up", "bob@example.com");
      await add(second, "Bob's task");
      await shows(first, ["Ann's task"]);
      await shows(second, ["Bob's task"]);

      await second.context().clearCookies();
      await logIn(second, "Sign in", "ann@example.com", "a wrong password");
      await second.getByText("Invalid email or password").waitFor();
      await logIn(second, "Sign in", "ann@example.com");
      await shows(second, ["Ann's task"]);
      await second.goto("about:blank");
    },
    async "sign up in the cluster"() {
      await logIn(first, "Sign up", "ann@example.com");
      for (const title of CLUSTER_TASKS.slice(1).toReversed()) await add(first, title);
    },
    async "task after the snapshot"() {
      await open(first, "New task");
      await add(first, CLUSTER_TASKS[0]);
      // The next part notes the time in whole seconds, which must be after this write.
      await sleep(2_000);
    },
    "empty list": () => shows(first, []),
    async "restored list"() {
      await open(first, "New task");
      await shows(first, CLUSTER_TASKS);
    },
  };

  return {
    /** @param {string} name */
    async visit(name) {
      assert.ok(name in visits, `visits.mjs has no visit "${name}"`);
      try {
        await visits[name]();
      } finally {
        await screenshot(first, `tutorial-${name.replaceAll(" ", "-")}`);
      }
      for (const { errors } of windows) assert.deepEqual(errors, []);
    },
    close: () => browser.close(),
  };
}
