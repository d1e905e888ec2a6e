// Checks of the board's forms and lists, with the team from membership.mjs.
import assert from "node:assert/strict";
import { connect } from "../../../../../node/sdk/client/client.js";
import { eventually, screenshot } from "../support.mjs";
import { REFUSED } from "./summary.mjs";
import { answer, article, button, commentBox, commentsOf, openIssue, post, shows, tokenOf } from "./users.mjs";

async function editIssue(_site, { alice, bob }) {
  await openIssue(alice, "Tpyo", "Old words");
  const [hers, his] = [alice, bob].map((page) => article(page, /^(Tpyo|Typo)$/));
  for (const card of [hers, his]) await button(card, "Edit").click();
  await his.getByLabel("Description").fill("New words");
  await hers.getByLabel("Title").fill(" ");
  assert.ok(await button(hers, "Save").isDisabled());
  await hers.getByLabel("Title").fill("Typo");
  await button(hers, "Save").click();
  await shows(bob, ["Typo", "First"]);
  await button(his, "Save").click();
  await hers.getByText("New words").waitFor();
  await shows(alice, ["Typo", "First"]);
}

async function askBeforeDeleting(_site, { alice, bob }) {
  const remove = button(article(alice, "Typo"), "Delete");
  await answer(remove, "dismiss");
  // A page's changes commit in order, so a deletion would come before this.
  await button(article(alice, "Typo"), "Close").click();
  await button(article(bob, "Typo"), "Reopen").waitFor();
  assert.match(await answer(remove, "accept"), /^Delete “Typo” with its comments and files\?/);
  await shows(bob, ["First"]);
}

async function deleteComments({ url }, { alice, bob, db, partition }) {
  const [hers, his] = [alice, bob].map((page) => article(page, "First"));
  for (const card of [hers, his]) await button(card, "Comments (0)").click();
  for (const [card, text, count] of [[hers, "Hers", 1], [his, "Mine", 2], [his, "Rude", 3]]) {
    await commentBox(card).fill(text);
    await commentBox(card).press("Enter");
    await button(his, `Comments (${count})`).waitFor();
  }
  const [{ id: issue }] = (await db.query("issues")).rows;
  const asBob = connect(url, { userToken: await tokenOf(bob), partition });
  const { id: comment } = (await asBob.query("comments", { issue })).rows.at(-1);
  await assert.rejects(asBob.mutate("removeComment", { comment }), { code: "fault:not-author" });
  await assert.rejects(asBob.mutate("addComment", { issue, text: "  " }), { code: "fault:no-text" });
  asBob.close();

  const remove = (card, text) => button(commentsOf(card).filter({ hasText: text }), "Delete comment");
  assert.equal(await remove(his, "Hers").count(), 0);
  await answer(remove(his, "Mine"), "accept");
  await answer(remove(hers, "Rude"), "accept");
  await button(his, "Comments (1)").waitFor();
  assert.deepEqual(await commentsOf(his).allTextContents(), ["alice: Hers "]);
}

async function readEarlierComments(_site, { bob, db }) {
  const [{ id: issue }] = (await db.query("issues")).rows;
  await Promise.all(Array.from({ length: 52 }, (_, index) => db.mutate("addComment", { issue, text: `Number ${index}` })));
  const card = article(bob, "First");
  await button(card, "Comments (53)").waitFor();
  await button(card, "Earlier comments").click();
  await eventually(async () => assert.equal(await commentsOf(card).count(), 53));
  assert.match(await commentsOf(card).first().textContent(), /^alice: Hers/);
  assert.equal(await button(card, "Earlier comments").count(), 0);
}

async function keepDraft({ url }, { alice, db }) {
  const box = commentBox(article(alice, "First"));
  await box.fill("Half");
  for (const [search, titles] of [["nothing", []], ["", ["First"]]]) {
    await alice.getByLabel("Search").fill(search);
    await shows(alice, titles);
  }
  // As another tab does when it opens her other team.
  const other = (await (await alice.request.get(`${url}/api/auth/organization/list`)).json()).find(({ name }) => name === "acme");
  assert.ok((await post(alice, url, "/organization/set-active", { organizationId: other.id })).ok());
  await alice.reload();
  assert.equal(await box.inputValue(), "Half");

  const watched = alice.waitForResponse((response) => response.request().postData()?.includes('"name":"issue"'));
  await box.fill("Half a");
  await watched;
  await Promise.all(Array.from({ length: 20 }, (_, index) => db.mutate("openIssue", { title: `Filler ${index}` })));
  await eventually(async () => assert.equal(await alice.locator("article").count(), 21));
  await alice.keyboard.type(" thought");
  assert.equal(await box.inputValue(), "Half a thought");
}

async function speakToUsers(_site, { alice }) {
  await alice.getByLabel("Search").fill(String.fromCodePoint(...Array.from({ length: 41 }, (_, index) => 0x6771 + index)));
  assert.equal(await alice.getByRole("alert").textContent(), "The search is too long");
  await alice.getByLabel("Search").fill("nothing");
  await openIssue(alice, REFUSED);
  await shows(alice, []);
  await alice.getByLabel("Search").fill("");
  await button(article(alice, REFUSED), "Summary").click();
  assert.equal(await alice.getByRole("alert").textContent(), "The summary is incomplete: The model service has failed");
  await button(article(alice, REFUSED), "Summary").click();
}

async function fitPhone(_site, { alice }) {
  const card = article(alice, REFUSED);
  const buffer = Buffer.from('<svg xmlns="http://www.w3.org/2000/svg" width="3000" height="100"><rect width="3000" height="100"/></svg>');
  await button(card, "Files (0)").click();
  await card.locator("input[type=file]").setInputFiles({ name: "wide.svg", mimeType: "image/svg+xml", buffer });
  await eventually(async () => assert.equal(await card.getByRole("img").evaluate((image) => image.naturalWidth), 3000));
  await alice.locator("summary").click();
  await alice.setViewportSize({ width: 360, height: 1200 });
  const overflows = (element) => element.scrollWidth > element.clientWidth;
  for (const element of [alice.locator("html"), alice.locator("details"), card]) assert.equal(await element.evaluate(overflows), false);
  await screenshot(alice, "tracker-phone");
  await alice.setViewportSize({ width: 1280, height: 800 });
  await alice.locator("summary").click();
}

export const BOARD_CHECKS = {
  "an edit changes only the fields that were edited": editIssue,
  "deleting an issue asks first": askBeforeDeleting,
  "a comment needs text, and only its author or an admin deletes it": deleteComments,
  "earlier comments can be read": readEarlierComments,
  "a tab keeps its team and its draft through a search, a reload and newer issues": keepDraft,
  "a long search, a hidden new issue and a failing model get plain messages": speakToUsers,
  "long names and wide pictures fit a phone": fitPhone,
};
