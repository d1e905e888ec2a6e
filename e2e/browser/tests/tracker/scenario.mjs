// The checks that run both against `flower dev` and on Kubernetes. Each builds on those before it.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { connect } from "../../../../node/sdk/client/client.js";
import { eventually, screenshot } from "../support.mjs";
import { attachFiles } from "./attachments.mjs";
import { FLAKY } from "./chat.mjs";
import { limitAttempts, resetPassword } from "./logins.mjs";
import { streamSummaries } from "./summary.mjs";
import { article, button, call, deliver, hmac, openIssue, shows, submit, tokenOf } from "./users.mjs";

export const SECRETS = { WEBHOOK_SECRET: "first-webhook-secret", NOTIFY_TOKEN: "first-notify-token" };
const ROTATED = { WEBHOOK_SECRET: "second-webhook-secret", NOTIFY_TOKEN: "second-notify-token" };
const MARKUP = "<img src=x onerror=alert(1)>";
const TEAMS = ["acme", "globex"];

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
  Object.assign(pages, { alice: await visitors.signUp("alice"), carol: await visitors.signIn("carol"), bob: await visitors.signUp("bob") });
  for (const [name, team] of [["alice", "acme"], ["carol", "globex"]]) {
    await submit(pages[name], "Create team", { "Team name": team });
    await pages[name].getByText("No issues.").waitFor();
  }
  await pages.alice.getByText("Team acme").click();
  await button(pages.alice, "Invite").click();
  site.usedInvitation = await pages.alice.locator("code").textContent();
  await submit(pages.bob, "Join team", { Invitation: site.usedInvitation });
  await pages.bob.getByText("Team acme").click();
  const members = pages.bob.getByLabel("Members").getByRole("listitem");
  await eventually(async () => assert.deepEqual(await members.allTextContents(), ["alice (admin)", "bob"]));

  const { partitions } = JSON.parse(await flower("partition", "list", "--output=json"));
  const groups = TEAMS.map((team) => partitions.find(({ name }) => name === team).group);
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

async function keepTeamsApart({ url, visitors, flower, usedInvitation }, { bob, carol }) {
  const dave = await visitors.signIn("dave");
  await flower("partition", "create", "reserved");
  await submit(dave, "Create team", { "Team name": "reserved" });
  await dave.getByText("That name is taken").waitFor();
  await submit(dave, "Join team", { Invitation: usedInvitation });
  await dave.getByText("The invitation is invalid, used or expired").waitFor();
  await submit(dave, "Create team", { "Team name": "acme" });
  await dave.getByText("That name is taken").waitFor();
  const headers = { origin: url };
  await dave.request.post(`${url}/api/auth/update-user`, { headers, data: { name: "dave", partition: "acme", team: "acme" } });
  const [ofGlobex, ofNoTeam] = [await tokenOf(carol), await tokenOf(dave)];
  for (const [userToken, partition] of [[ofGlobex, "acme"], [ofGlobex, "_"], [ofNoTeam, "acme"], [ofNoTeam, "_"]]) {
    const client = connect(url, { userToken, partition });
    await assert.rejects(client.query("issues"), { code: "forbidden" });
    await assert.rejects(client.mutate("openIssue", { title: "Intruder" }), { code: "forbidden" });
    await assert.rejects(client.action("webhookKey"), { code: "forbidden" });
    client.close();
  }
  const own = connect(url, { userToken: ofGlobex, partition: "globex" });
  const member = { subject: "carol", name: "carol" };
  await assert.rejects(own.action("provision", { team: "acme", member, isFounder: false }), { code: "forbidden" });
  await assert.rejects(own.mutate("createTeam", { name: "acme" }), { code: "forbidden" });
  own.close();
  const asBob = connect(url, { userToken: await tokenOf(bob), partition: "acme" });
  await assert.rejects(asBob.action("invite"), { code: "fault:no-admin" });
  asBob.close();
  assert.equal((await call(url, "acme/http/auth/token")).status, 404);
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
  await button(article(bob, "Creme"), "Delete").click();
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
  await hers.getByRole("alert").waitFor();
  await button(hers, "Reopen").waitFor();
  await alice.unrouteAll();
}

async function notify(site, { carol }) {
  for (const [title, team] of [["Login fails", "acme"], ["Login is slow", "globex"]]) {
    const [request] = await site.chat.received(title);
    assert.deepEqual([request.team, request.authorization], [team, `Bearer ${SECRETS.NOTIFY_TOKEN}`]);
  }
  await openIssue(carol, FLAKY);
  const [first, second] = await site.chat.received(FLAKY, 2);
  assert.match(first.key, /^[\da-f-]{36}$/);
  assert.deepEqual(second, first);
  await eventually(async () => {
    const failure = (await failedNotifications(site)).find(({ error }) => error.message.includes("status 503"));
    assert.equal(failure.partition, "globex");
    assert.match(failure.error.message, /cannot check Bearer \[secret\]/);
  });
}

async function receiveWebhooks({ nodeUrls, url }, { alice }) {
  await button(alice, "Show webhook key").click();
  await alice.getByText("Webhook key:").waitFor();
  const key = await alice.locator("code").textContent();
  assert.equal(key, hmac(SECRETS.WEBHOOK_SECRET, "acme"));
  const nodes = await nodeUrls();
  for (const team of TEAMS) {
    const send = (node, id) => deliver(node, team, hmac(SECRETS.WEBHOOK_SECRET, team), { id, title: `Alert ${id} ✓` });
    for (const [index, node] of nodes.entries()) {
      const first = await send(node, `n${index}`);
      assert.equal(first.status, 200, JSON.stringify(first));
      assert.deepEqual(await send(nodes.at(index - 1), `n${index}`), first);
    }
  }
  const event = { id: "refused", title: "Refused" };
  assert.equal((await deliver(url, "globex", key, event)).status, 401);
  assert.equal((await call(url, "acme/http/webhook", { body: event })).status, 401);
  for (const bad of ["{", "null", { title: "No id" }, { id: "a", title: 7 }, { id: "b", title: " " }]) {
    assert.equal((await deliver(url, "acme", key, bad)).status, 400, JSON.stringify(bad));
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
  const opened = await api("acme", "", { title: "From a script" });
  assert.equal(opened.status, 201);
  await article(alice, "From a script").waitFor();
  assert.deepEqual((await api("acme", "?search=script")).body.rows.map(({ id }) => id), [opened.body.id]);
  assert.equal((await api("acme", "", { title: "x".repeat(201) })).status, 400);
  assert.equal((await api("acme", "?cursor=garbled")).status, 400);
  assert.equal((await api("globex")).status, 401);
  const stored = await rowsOf(site, "acme", "apiKeys");
  assert.deepEqual(stored.map(({ hash }) => hash), [createHash("sha256").update(token).digest("hex")]);
  assert.ok(!JSON.stringify(stored).includes(token));
  await button(alice, "Revoke").click();
  await button(alice, "Revoke").waitFor({ state: "detached" });
  assert.equal((await api("acme")).status, 401);
}

async function deleteRelatedRows(site, { alice, bob }) {
  const token = await newKey(bob);
  const list = () => call(site.url, "acme/http/api/issues?search=fails", { token });
  await article(alice, "Login fails").getByLabel("Assignee").selectOption({ label: "bob" });
  const member = await article(alice, "Login fails").getByLabel("Assignee").inputValue();
  await eventually(async () => assert.equal((await list()).body.rows[0].assignee, member));
  const asBob = connect(site.url, { userToken: await tokenOf(bob), partition: "acme" });
  await assert.rejects(asBob.mutate("removeMember", { member }), { code: "forbidden" });
  await button(alice, "Remove").click();
  await button(alice, "Remove").waitFor({ state: "detached" });
  await assert.rejects(asBob.query("issues"), { code: "forbidden" });
  asBob.close();
  await eventually(async () => assert.equal(JSON.parse(Buffer.from((await tokenOf(bob)).split(".")[1], "base64url")).partition, null));
  assert.equal((await list()).status, 401);
  assert.deepEqual((await rowsOf(site, "acme", "issues")).filter(({ assignee }) => assignee), []);
  assert.deepEqual((await rowsOf(site, "acme", "comments")).map(({ author, text }) => [author, text]), [[undefined, MARKUP]]);
  await button(article(alice, "Login fails"), "Delete").click();
  await article(alice, "Login fails").waitFor({ state: "detached" });
  assert.deepEqual(await rowsOf(site, "acme", "comments"), []);
  assert.deepEqual(await rowsOf(site, "acme", "attachments"), []);
}

async function rotateSecrets(site) {
  await site.setSecrets(ROTATED);
  for (const node of await site.nodeUrls()) {
    for (const team of TEAMS) {
      // An event without an id gets 400 once its signature is accepted, and opens no issue.
      const send = async (secrets) => (await deliver(node, team, hmac(secrets.WEBHOOK_SECRET, team), {})).status;
      await site.patiently(async () => assert.equal(await send(ROTATED), 400));
      assert.equal(await send(SECRETS), 401);
    }
  }
  for (const team of TEAMS) {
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
    "deleting a member or an issue applies the schema's rules": deleteRelatedRows,
    "every node follows a rotation of the secrets": rotateSecrets,
  };
  for (const [name, check] of Object.entries(checks)) await step(t, name, () => check(site, pages));
  return pages;
}
