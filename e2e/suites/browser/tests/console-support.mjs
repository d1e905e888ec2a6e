// Locators, steps and an admin client for the console's tests.
import assert from "node:assert/strict";
import { eventually } from "./support.mjs";

export const button = (scope, name) => scope.getByRole("button", { name, exact: true });
export const field = (scope, name) => scope.getByLabel(name, { exact: true });
export const region = (page, name) => page.getByRole("region", { name, exact: true });
export const row = (scope, text) => scope.locator("tbody tr").filter({ hasText: text });
export const expectText = (locator, pattern) => eventually(async () => assert.match(await locator.innerText(), pattern));
export const counts = (locator, count) => eventually(async () => assert.equal(await locator.count(), count));

/** Follows links by their text. */
export async function visit(page, ...names) {
  for (const name of names) await page.getByRole("navigation").getByRole("link", { name, exact: true }).click();
  await page.getByRole("heading", { level: 1, name: names.length > 1 ? names.at(-1) : undefined }).waitFor();
}

/** Presses the open dialog's button and waits for it to close. */
export async function confirm(page, name) {
  await button(page.getByRole("dialog"), name).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

export async function addFilter(page, name, operator, value) {
  await field(page, "Filter field").selectOption(name);
  await field(page, "Filter operator").selectOption(operator);
  if (value !== undefined) await field(page, "Filter value").fill(value);
  await button(page, "Add filter").click();
}

/** A client of the admin API. It repeats retryable requests, which a loaded cluster can cause. */
export function client(adminUrl, headers) {
  async function admin(path, body) {
    const init = body && { method: "POST", body: JSON.stringify(body) };
    const key = { "idempotency-key": crypto.randomUUID(), "flower-read": "fresh" };
    const { ok, value } = await eventually(async () => {
      const response = await fetch(`${adminUrl}/v1/admin/${path}`, { ...init, headers: { ...headers, ...key } });
      const value = await response.json();
      assert.ok(response.ok || !value.retryable, JSON.stringify(value));
      return { ok: response.ok, value };
    });
    assert.ok(ok, JSON.stringify(value));
    return value;
  }
  const caller = (kind) => (name, args, partition = "_") => admin(`call/v1/p/${partition}/${kind}/${name}`, args);
  return { admin, mutate: caller("m"), query: caller("q") };
}
