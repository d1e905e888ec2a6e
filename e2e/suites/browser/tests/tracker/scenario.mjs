// The checks that run both against `flower dev` and on Kubernetes. Each builds on those before it.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { connect } from "../../../../../node/sdk/client/client.js";
import { eventually, screenshot } from "../support.mjs";
import { attachFiles } from "./attachments.mjs";
import { FLAKY } from "./chat.mjs";
import { limitAttempts, resetPassword } from "./logins.mjs";
import { streamSummaries } from "./summary.mjs";
import { answer, article, button, call, deliver, hmac, openIssue, post, shows, submit, teams, tokenOf } from "./users.mjs";

export const SECRETS = { WEBHOOK_SECRET: "first-webhook-secret", NOTIFY_TOKEN: "first-notify-token" };
const ROTATED = { WEBHOOK_SECRET: "second-webhook-secret", NOTIFY_TOKEN: "second-notify-token" };
const MARKUP = "<img src=x onerror=alert(1)>";

/** Runs a check. Its failure ends the test, because later ones depend on it. */
export async function step(t, name, check) {
  let passed = false;
  await t.test(name, async () => {
    await check();
    passed = true;
  });
  if (!passed) throw new Error(`stopped after: ${name}`);
}

/** The recent failures of `notify` on all nodes. */
export async function failedNotifications({ flower }) {
  const lines = await flower("logs", "--function=notify", "--failed", "--no-follow", "--output=json");
  return lines.split("\n").filter(Boolean).map((line) => JSON.parse(line));
}

async function rowsOf({ flower }, partition, table) {
  return JSON.parse(await flower("data", table, `--partition=${partition}`, "--output=json")).rows;
}

async function signUp(site, pages) {
  const { visitors, flower } = site;
  Object.assign(pages, { alice: await visitors.signUp("alice"), carol: await visitors.signIn("carol") });
  for (const [name, team] of [["alice", "acme"], ["carol", "globex"]]) {
    await submit(pages[name], "Create team", { "Team name": team });
    await pages[name].getByText("No issues.").waitFor();
    teams[team] = await pages[name].locator("samp").textContent();
  }
  await pages.alice.getByText("Team acme").click();
  await submit(pages.alice, "Invite", { Email: "bob@example.com" });
  site.invitation = await site.mail.link("bob@example.com", "You are invited");
  pages.bob = await visitors.signUp("bob", site.invitation);
  await button(pages.bob, "Join acme").click();
  await pages.bob.getByText("Team acme").click();
  const members = pages.bob.getByLabel("Members").getByRole("listitem");
  await eventually(async () => assert.deepEqual(await members.allTextContents(), ["alice (owner)", "bob (member)"]));

  const { partitions } = JSON.parse(await flower("partition", "list", "--output=json"));
  const groups = Object.values(teams).map((team) => partitions.find(({ name }) => name === team).group);
  assert.deepEqual(groups.toSorted(), [0, 1]);
}

async function shareIssues(site, { alice, bob, carol }) {
  await openIssue(alice, "Login fails", MARKUP);
  await openIssue(bob, "Crème is missing", "Seen after the login at 東京タワー");
  await openIssue(carol, "Login is slow");
  for (const page of [alice, bob]) await shows(page, ["Crème is missing", "Login fails"]);
  await shows(carol, ["Login is slow"]);
  for (const page of [alice, bob]) await button(article(page, "Login fails"), "Comments (0)").click();
  await bob.getByLabel("Comment", { exact: true }).fill(MARKUP);
  await bob.keyboard.press("Enter");
  await alice.getByText(`bob: ${MARKUP}`).waitFor();
  await button(alice, "Comments (1)").waitFor();
  assert.equal(await alice.locator("img").count(), 0);
  const policy = (await fetch(`${site.url}/v1/p/_/http/web`)).headers.get("content-security-policy");
  assert.match(policy, /^default-src 'none'; script-src 'self';/);
  await screenshot(alice, "tracker");
}

async function keepTeamsApart({ url, visitors, invitation }, { bob, carol }) {
  const dave = await visitors.signIn("dave");
  assert.equal((await post(dave, url, "/organization/accept-invitation", { invitationId: new URL(invitation).searchParams.get("invitation") })).status(), 400);
  await post(dave, url, "/update-user", { name: "dave", partition: teams.acme });
  await post(carol, url, "/organization/update", { data: { name: "globex", partition: teams.acme } });
  const [ofGlobex, ofNoTeam] = [await tokenOf(carol), await tokenOf(dave)];
  for (const [userToken, partition] of [[ofGlobex, teams.acme], [ofGlobex, "_"], [ofNoTeam, teams.acme], [ofNoTeam, "_"]]) {
    const client = connect(url, { userToken, partition });
    await assert.rejects(client.query("issues"), { code: "forbidden" });
    await assert.rejects(client.mutate("openIssue", { title: "Intruder" }), { code: "forbidden" });
    await assert.rejects(client.action("webhookKey"), { code: "forbidden" });
    client.close();
  }
  const own = connect(url, { userToken: ofGlobex, partition: teams.globex });
  await assert.rejects(own.action("authTenants"), { code: "forbidden" });
  own.close();
  const asBob = connect(url, { userToken: await tokenOf(bob), partition: teams.acme });
  await assert.rejects(asBob.action("createKey"), { code: "forbidden" });
  asBob.close();
  assert.equal((await call(url, `${teams.acme}/http/auth/token`)).status, 404);
  await dave.close();
}

async function search(_site, { alice, bob }) {
  const field = alice.getByLabel("Search");
  await field.fill("log");
  await shows(alice, ["Login fails", "Crème is missing"]);
  await field.fill("東京");
  await shows(alice, ["Crème is missing"]);
  await field.fill("fails");
  await shows(alice, ["Login fails"]);
  await field.fill("CREME");
  await shows(alice, ["Crème is missing"]);
  await openIssue(bob, "Creme");
  await shows(alice, ["Creme", "Crème is missing"]);
  await answer(button(article(bob, "Creme"), "Delete"), "accept");
  await field.fill("");
  await shows(alice, ["Crème is missing", "Login fails"]);
}

async function updateOptimistically(_site, { alice, bob }) {
  const [hers, his] = [alice, bob].map((page) => article(page, "Login fails"));
  /** Clicks a button, and holds its mutation until the page shows the expected effect. */
  async function clickAndHold(name, expected, headers) {
    const shown = button(hers, expected).waitFor();
    await alice.route("**/m/setClosed", async (route) => {
      await shown;
      await route.continue({ headers: { ...route.request().headers(), ...headers } });
    });
    const responded = alice.waitForResponse("**/m/setClosed");
    await button(hers, name).click();
    return (await responded).status();
  }
  assert.equal(await clickAndHold("Close", "Reopen"), 200);
  await button(his, "Reopen").waitFor();
  assert.equal(await clickAndHold("Reopen", "Close", { authorization: "Anonymous" }), 401);
  await alice.getByText("Your change to “Login fails” was not saved.").waitFor();
  await button(hers, "Reopen").waitFor();
  await button(alice, "Dismiss").click();
  await alice.unrouteAll();
}

async function notify(site, { carol }) {
  for (const [title, team] of [["Login fails", teams.acme], ["Login is slow", teams.globex]]) {
    const [request] = await site.chat.received(title);
    assert.deepEqual([request.team, request.authorization], [team, `Bearer ${SECRETS.NOTIFY_TOKEN}`]);
  }
  await openIssue(carol, FLAKY);
  const [first, second] = await site.chat.received(FLAKY, 2);
  assert.match(first.key, /^[\da-f-]{36}$/);
  assert.deepEqual(second, first);
  await eventually(async () => {
    const failure = (await failedNotifications(site)).find(({ error }) => error.message.includes("status 503"));
    assert.equal(failure.partition, teams.globex);
    assert.match(failure.error.message, /cannot check Bearer \[secret\]/);
  });
}

async function receiveWebhooks({ nodeUrls, url }, { alice }) {
  await button(alice, "Show webhook key").click();
  await alice.getByText("Webhook key:").waitFor();
  const key = await alice.locator("code").textContent();
  assert.equal(key, hmac(SECRETS.WEBHOOK_SECRET, teams.acme));
  const nodes = await nodeUrls();
  for (const team of Object.values(teams)) {
    const send = (node, id) => deliver(node, team, hmac(SECRETS.WEBHOOK_SECRET, team), { id, title: `Alert ${id} ✓` });
    for (const [index, node] of nodes.entries()) {
      const first = await send(node, `n${index}`);
      assert.equal(first.status, 200, JSON.stringify(first));
      assert.deepEqual(await send(nodes.at(index - 1), `n${index}`), first);
    }
  }
  const event = { id: "refused", title: "Refused" };
  assert.equal((await deliver(url, teams.globex, key, event)).status, 401);
  assert.equal((await call(url, `${teams.acme}/http/webhook`, { body: event })).status, 401);
  for (const bad of ["{", "null", { title: "No id" }, { id: "a", title: 7 }, { id: "b", title: " " }]) {
    assert.equal((await deliver(url, teams.acme, key, bad)).status, 400, JSON.stringify(bad));
  }
  await shows(alice, [...nodes.map((_, index) => `Alert n${index} ✓`).toReversed(), "Crème is missing", "Login fails"]);
}

async function newKey(page) {
  const before = await page.locator("code").allTextContents();
  await button(page, "New API key").click();
  return eventually(async () => {
    const key = await page.locator("code").textContent();
    assert.ok(!before.includes(key));
    return key;
  });
}

async function useApiKeys(site, { alice }) {
  const token = await newKey(alice);
  const api = (team, query = "", body = undefined) => call(site.url, `${team}/http/api/issues${query}`, { token, body });
  const opened = await api(teams.acme, "", { title: "From a script" });
  assert.equal(opened.status, 201);
  await article(alice, "From a script").waitFor();
  assert.deepEqual((await api(teams.acme, "?search=script")).body.rows.map(({ id }) => id), [opened.body.id]);
  assert.equal((await api(teams.acme, "", { title: "x".repeat(201) })).status, 400);
  assert.equal((await api(teams.acme, "?cursor=garbled")).status, 400);
  assert.equal((await api(teams.globex)).status, 401);
  const stored = await rowsOf(site, teams.acme, "apiKeys");
  assert.deepEqual(stored.map(({ hash }) => hash), [createHash("sha256").update(token).digest("hex")]);
  assert.ok(!JSON.stringify(stored).includes(token));
  await answer(button(alice, "Revoke"), "accept");
  await button(alice, "Revoke").waitFor({ state: "detached" });
  assert.equal((await api(teams.acme)).status, 401);
}

async function removeMember({ url }, { alice, bob }) {
  await article(alice, "Login fails").getByLabel("Assignee").selectOption({ label: "bob" });
  await eventually(async () => assert.notEqual(await article(bob, "Login fails").getByLabel("Assignee").inputValue(), ""));
  const link = await bob.evaluate(() => performance.getEntriesByType("resource").find(({ name }) => name.includes("?grant=")).name);
  const asBob = connect(url, { userToken: await tokenOf(bob), partition: teams.acme });
  assert.equal((await fetch(link)).status, 200);
  assert.match(await answer(button(alice, "Remove"), "accept"), /^Remove bob /);
  await bob.getByText("You have no access to that team.").waitFor();
  await button(bob, "Create team").waitFor();
  await eventually(async () => assert.equal(await article(alice, "Login fails").locator("option:checked").textContent(), "Former member"));
  await eventually(() => assert.rejects(asBob.query("issues"), { code: "token-expired" }));
  await eventually(async () => assert.equal((await fetch(link)).status, 403));
  asBob.close();
}

async function undeleteTeam(_site, { carol }) {
  await carol.getByText("Team globex").click();
  await answer(button(carol, "Delete team"), "accept");
  await button(carol, "Undelete globex").click();
  await article(carol, "Login is slow").waitFor();
}

async function deleteRelatedRows(site, { alice }) {
  assert.equal((await rowsOf(site, teams.acme, "comments")).length, 1);
  await answer(button(article(alice, "Login fails"), "Delete"), "accept");
  await article(alice, "Login fails").waitFor({ state: "detached" });
  assert.deepEqual(await rowsOf(site, teams.acme, "comments"), []);
  assert.deepEqual(await rowsOf(site, teams.acme, "attachments"), []);
}

async function rotateSecrets(site) {
  await site.setSecrets(ROTATED);
  for (const node of await site.nodeUrls()) {
    for (const team of Object.values(teams)) {
      // An event without an id gets 400 once its signature is accepted, and opens no issue.
      const send = async (secrets) => (await deliver(node, team, hmac(secrets.WEBHOOK_SECRET, team), {})).status;
      await site.patiently(async () => assert.equal(await send(ROTATED), 400));
      assert.equal(await send(SECRETS), 401);
    }
  }
  for (const team of Object.values(teams)) {
    const title = `Rotated in ${team}`;
    await deliver(site.url, team, hmac(ROTATED.WEBHOOK_SECRET, team), { id: title, title });
    const [{ authorization }] = await site.chat.received(title);
    assert.equal(authorization, `Bearer ${ROTATED.NOTIFY_TOKEN}`);
  }
}

/**
 * Returns the pages of alice and bob at acme, and of carol at globex.
 * @param site.url The page's origin.
 * @param site.nodeUrls Lists the client URL of every node.
 * @param site.flower Runs a `flower` command against the cluster.
 * @param site.setSecrets Replaces the secrets.
 * @param site.patiently Like `eventually`, for as long as new secrets may take to arrive.
 */
export async function runScenario(t, site) {
  const pages = {};
  const checks = {
    "users sign up with a password or a provider, and their teams land in both groups": signUp,
    "a reset link works once and ends other sessions, and signing out ends one": resetPassword,
    "all nodes share the limit on wrong passwords": limitAttempts,
    "a team shares issues and comments live, as text": shareIssues,
    "a team shares attachments, which run no script": attachFiles,
    "nobody gets into another team": keepTeamsApart,
    "a summary streams through every node, stops with its reader, and never looks complete if it is cut off": streamSummaries,
    "search ranks, folds and updates": search,
    "an optimistic update shows before its commit, and rolls back": updateOptimistically,
    "notifications carry the secret and are retried, and logs hide the secret": notify,
    "every node accepts signed webhooks, once each": receiveWebhooks,
    "API keys are hashed, belong to one team, and can be revoked": useApiKeys,
    "a removed member loses their page, token and file links": removeMember,
    "the deletion of a team can be called off": undeleteTeam,
    "deleting an issue applies the schema's rules": deleteRelatedRows,
    "every node follows a rotation of the secrets": rotateSecrets,
  };
  for (const [name, check] of Object.entries(checks)) await step(t, name, () => check(site, pages));
  return pages;
}
