// What a person does on the tracker's page, and what a program does with its endpoints.
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { eventually, openPage, startBrowser } from "../support.mjs";

export const button = (scope, name) => scope.getByRole("button", { name, exact: true });
export const article = (page, title) => page.locator("article").filter({ has: page.getByRole("heading", { name: title }) });
export const commentBox = (card) => card.getByLabel("Comment", { exact: true });
export const commentsOf = (card) => card.getByRole("list", { name: "Comments" }).getByRole("listitem");
export const shows = (page, titles) =>
  eventually(async () => assert.deepEqual(await page.locator("[aria-label=Issues][aria-busy=false] h2").allTextContents(), titles));

/** The partitions of the teams acme and globex, once they exist. */
export const teams = {};

export const PASSWORD = "a long enough password";

/** Fills in fields by their labels, and clicks a button. */
export async function submit(page, name, fields) {
  await button(page, name).waitFor();
  for (const [label, value] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(value);
  await button(page, name).click();
}

/** Clicks a button that asks first, answers, and returns the question. */
export async function answer(target, reply) {
  const asked = target.page().waitForEvent("dialog").then(async (dialog) => {
    await dialog[reply]();
    return dialog.message();
  });
  return (await Promise.all([asked, target.click()]))[0];
}

/** Starts Chromium. `errors()` lists those of all its pages. */
export async function startVisitors(t, url, mail) {
  const browser = await startBrowser();
  t.after(() => browser.close());
  const tabs = [];
  async function visit(link = `${url}/v1/p/_/http/web`) {
    const tab = await openPage(browser);
    tabs.push(tab);
    await tab.page.goto(link);
    return tab.page;
  }
  /** With a password, as `NAME@example.com`, and from the link of an invitation if there is one. */
  async function signUp(name, invitation) {
    const [page, email] = [await visit(invitation), `${name}@example.com`];
    if (invitation) await page.getByText("You are invited to a team.").waitFor();
    await button(page, "I am new here").click();
    await submit(page, "Sign up", { Name: name, Email: email, Password: PASSWORD });
    await page.getByText("it gets a mail with a link to open").waitFor();
    await page.goto(await mail.link(email, "Verify"));
    await page.getByText("Your address is verified.").waitFor();
    await submit(page, "Sign in", { Email: email, Password: PASSWORD });
    await button(page, "Sign out").waitFor();
    return page;
  }
  /** Through the OpenID Connect provider. */
  async function signIn(account) {
    const page = await visit();
    await button(page, "Single sign-on").click();
    await page.getByLabel("Account").fill(account);
    await page.keyboard.press("Enter");
    await button(page, "Sign out").waitFor();
    return page;
  }
  return { visit, signUp, signIn, errors: () => tabs.flatMap(({ errors }) => errors) };
}

/** Calls a login route with the page's session. */
export const post = (page, url, route, data) => page.request.post(`${url}/api/auth${route}`, { headers: { origin: url }, data });

/** A new token for the page's session; undefined if it has none. */
export const tokenOf = (page) => page.evaluate(async () => (await (await fetch("/api/auth/token")).json()).token);

export async function openIssue(page, title, description = "") {
  await page.getByLabel("Title").fill(title);
  await page.getByLabel("Description").fill(description);
  await button(page, "Open issue").click();
  await page.getByText(`Opened “${title}”.`).waitFor();
}

/** Calls an endpoint, such as `PARTITION/http/api/issues`: with POST if there is a body. */
export async function call(url, path, { token, body, headers } = {}) {
  const response = await fetch(`${url}/v1/p/${path}`, {
    method: body === undefined ? "GET" : "POST",
    headers: { ...(token && { authorization: `Bearer ${token}` }), ...headers },
    body: typeof body === "object" ? JSON.stringify(body) : body,
    signal: AbortSignal.timeout(60_000),
  });
  return { status: response.status, body: await response.json() };
}

export const hmac = (key, text) => createHmac("sha256", key).update(text).digest("hex");

/** Sends a signed webhook. The indentation would break the signature if a node encoded the body anew. */
export function deliver(url, team, key, event) {
  const body = typeof event === "string" ? event : JSON.stringify(event, null, 3);
  return call(url, `${team}/http/webhook`, { body, headers: { "x-signature": `sha256=${hmac(key, body)}` } });
}
