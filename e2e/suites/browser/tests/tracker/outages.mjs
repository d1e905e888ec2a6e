// Checks of the board while its network is cut, with the team from membership.mjs.
import assert from "node:assert/strict";
import { eventually, screenshot } from "../support.mjs";
import { article, button, commentBox, commentsOf, submit } from "./users.mjs";

/** Ten minutes, after which a token has expired and a call with the default timeout has failed. */
const LONG_MS = 600_000;

const statusOf = (page) => page.getByLabel("Status");

/** Opens an issue as a service, and shows its comments on the page. */
async function discuss(page, db, title) {
  const issue = await db.mutate("openIssue", { title });
  await db.mutate("addComment", { issue, text: "Before" });
  const card = article(page, title);
  await button(card, "Comments (1)").click();
  await commentsOf(card).waitFor();
  return { issue, card };
}

/** Whether the browser would ask before it leaves the page. */
const warnsOfLeaving = (page) => page.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));

async function sendOnce(_site, { alice, db }) {
  const { issue, card } = await discuss(alice, db, "Discussed");
  await alice.context().setOffline(true);
  await commentBox(card).fill("Only once");
  for (const key of ["Enter", "Enter"]) await commentBox(card).press(key);
  await commentsOf(card).filter({ hasText: "Only once Sending…" }).waitFor();
  await commentBox(card).fill("The next comment");
  await button(card, "Close").click();
  await card.getByText("Saving…").waitFor();
  await alice.getByLabel("Title").fill("Written offline");
  await button(alice, "Open issue").dblclick();
  await alice.getByLabel("Title").fill("The next issue");

  await alice.locator("article").last().scrollIntoViewIfNeeded();
  for (const text of ["Reconnecting…", "3 unsaved changes"]) {
    const { y } = await statusOf(alice).getByText(text).boundingBox();
    assert.ok(y >= 0 && y < alice.viewportSize().height, `"${text}" is out of view`);
  }
  await eventually(async () => assert.ok(await warnsOfLeaving(alice)));

  await alice.context().setOffline(false);
  await alice.getByText("Opened “Written offline”.").waitFor();
  await eventually(async () => assert.deepEqual([await statusOf(alice).textContent(), await warnsOfLeaving(alice)], ["", false]));
  assert.deepEqual([await commentBox(card).inputValue(), await alice.getByLabel("Title").inputValue()], ["The next comment", "The next issue"]);
  const fresh = { read: "fresh" };
  assert.deepEqual((await db.query("comments", { issue }, fresh)).rows.map(({ text }) => text), ["Only once", "Before"]);
  const newest = (await db.query("issues", {}, fresh)).rows.slice(0, 2);
  assert.deepEqual(newest.map(({ title, closed }) => [title, closed]), [["Written offline", false], ["Discussed", true]]);
}

async function keepRefusedText(_site, { alice, db }) {
  const { issue, card } = await discuss(alice, db, "Doomed");
  await alice.context().setOffline(true);
  await commentBox(card).fill("Too late");
  await commentBox(card).press("Enter");
  await db.mutate("removeIssue", { issue });
  await alice.context().setOffline(false);
  await card.waitFor({ state: "detached" });
  assert.equal(await statusOf(alice).getByRole("alert").textContent(), "Your comment on “Doomed” was not saved. The issue has been deleted.");
  assert.equal(await statusOf(alice).getByRole("blockquote").textContent(), "Too late");
  await screenshot(alice, "tracker-failure");
  await button(alice, "Dismiss").click();
}

async function outlastToken(_site, { alice }) {
  await alice.context().setOffline(true);
  await submit(alice, "Open issue", { Title: "Written on a train" });
  let attempts = 0;
  alice.on("requestfailed", (request) => {
    if (request.url().endsWith("/api/auth/token")) attempts++;
  });
  await alice.clock.setSystemTime(Date.now() + LONG_MS);
  await eventually(() => assert.ok(attempts >= 3));
  assert.equal(await statusOf(alice).textContent(), "Reconnecting…1 unsaved change");
  assert.deepEqual(await alice.getByRole("alert").allTextContents(), []);
  await alice.clock.setSystemTime(Date.now());
  await alice.context().setOffline(false);
  await alice.getByText("Opened “Written on a train”.").waitFor();
}

export const OUTAGE_CHECKS = {
  "changes during an outage show as pending, are sent once, and leave the next drafts alone": sendOnce,
  "a change that is refused after an outage is reported with its text": keepRefusedText,
  "a change outlasts an outage in which the token expires": outlastToken,
};
