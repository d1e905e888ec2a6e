// Organizations as tenants. tenants-model.mjs checks who may see what.

import assert from "node:assert/strict";
import { test } from "node:test";
import { browser, mails } from "../../sdk/auth/testing.js";
import { authProject } from "./auth-support.mjs";
import { eventually } from "./dev-cluster.mjs";
import { start } from "./project.mjs";
import { PASSWORD, startTenants } from "./tenants-support.mjs";

const DAY_MS = 86_400_000;

const claimsOf = (token) => JSON.parse(Buffer.from(token.split(".")[1], "base64url"));
const audit = async ({ adminUrl }) => (await fetch(`${adminUrl}/v1/admin/call/v1/p/_/a/authTenants`, { method: "POST" })).json();

test("tenants in two groups", async (t) => {
  const { dev, client, signUp, pageToken, join } = await startTenants(t);
  const ann = await signUp("ann");
  const bob = await signUp("bob");
  const nodeOf = (group) => dev.nodes().find((node) => node.group === group);
  const page = client(pageToken(ann), "_");
  await assert.rejects(page.query("notes"), { code: "forbidden" });
  const near = await ann.call("/organization/create", { name: "Near", slug: "near", partition: "chosen" });
  const far = await ann.call("/organization/create", { name: "Far", slug: "far" });

  await t.test("a creator can use the partition at once, with its quota and first rows", async () => {
    const { partitions } = await dev.json("partition list");
    for (const [group, { partition, slug }] of [near, far].entries()) {
      assert.deepEqual(await page.partition(partition).query("notes"), [`${slug} by ann`]);
      assert.equal(await page.partition(partition).action("charge"), partition);
      const listed = partitions.find(({ name }) => name === partition);
      assert.deepEqual([listed.group, listed.quota], [group, { storedBytes: 1_000_000, fileBytes: 2_000_000 }]);
      assert.match(partition, /^org_[a-z0-9]{32}$/);
    }
  });

  await t.test("login routes respond alike for any name", async () => {
    const respond = async (name) => (await fetch(`${dev.url}/v1/p/${name}/http/auth/ok`, { headers: { "flower-request-id": "same" } })).text();
    for (const { partition } of [near, far]) assert.equal(await respond(partition), await respond("nobody"));
  });

  await t.test("a sign-out ends the tokens of one session, and no link", async () => {
    const phone = browser(dev);
    await phone.signIn({ email: ann.email, password: PASSWORD });
    const token = await phone.userToken();
    const other = client(await ann.userToken(), far.partition);
    const db = client(token, far.partition);
    const link = await db.fileUrl("contracts", await db.upload("contracts", "terms"));
    const whoami = async () => (await fetch(`${dev.url}/v1/p/${far.partition}/http/whoami`, { headers: { authorization: `Bearer ${token}` } })).json();
    assert.equal(await whoami(), ann.id);
    await phone.call("/sign-out", {});
    await eventually(async () => assert.equal(await whoami(), null));
    await assert.rejects(db.query("notes"), { code: "token-expired", message: /revoked/ });
    assert.equal(await other.query("billing"), far.partition);
    assert.equal(await (await fetch(link)).text(), "terms");
  });

  await t.test("a node that restarts knows what was revoked, even while group 0 is down", async () => {
    await join(ann, bob, far.id);
    const [revoked, valid] = await Promise.all([bob, ann].map(async (user) => client(await user.userToken(), far.partition, { url: nodeOf(1).url })));
    await ann.call("/organization/remove-member", { organizationId: far.id, memberIdOrEmail: bob.email });
    assert.equal((await bob.call("/get-session")).session.activeOrganizationId, null);
    process.kill(nodeOf(1).pid, "SIGKILL");
    await eventually(() => assert.rejects(revoked.query("notes"), { code: "token-expired" }));
    const { pid } = nodeOf(0);
    process.kill(pid, "SIGSTOP");
    try {
      const before = nodeOf(1).pid;
      process.kill(before, "SIGTERM");
      await eventually(() => assert.notEqual(nodeOf(1).pid, before));
      assert.equal(await eventually(() => valid.query("billing")), far.partition);
      await eventually(async () => assert.match(await (await fetch(`${nodeOf(1).adminUrl}/metrics`)).text(), /^flower_revocations_lag_seconds\S* [1-9]/m));
      await assert.rejects(revoked.query("notes"), { code: "token-expired" });
    } finally {
      process.kill(pid, "SIGCONT");
    }
  });

  await t.test("losing revocations, as in a restore, locks nobody out", async () => {
    await dev.client.mutate("clear", { table: "authRevocation" });
    await join(ann, bob, far.id);
    const db = client(await bob.userToken(), far.partition);
    await eventually(() => db.query("notes"));
  });

  await t.test("the copy of the members is renewed after a restore, an undo and an import", async () => {
    const { partition } = far;
    const lists = (role) => eventually(async () => assert.deepEqual(await dev.read(partition, "people"), [`${ann.email} ann owner`, `${bob.email} bob ${role}`]));
    const setRole = (role) => dev.client.partition(partition).action("manage", { method: "setRole", args: [bob.id, role] }).then(() => lists(role));
    await lists("member");
    const time = await dev.moment();
    await dev.flower(`export far.ndjson --partition ${partition}`);
    await setRole("admin");
    await dev.restore(partition, time);
    await lists("admin");
    await setRole("owner");
    await dev.undo(partition);
    await lists("owner");
    await dev.flower(`partition delete ${partition} --confirm ${partition}`);
    await dev.flower(`partition create ${partition} --for-import --group 1`);
    await dev.flower(`import far.ndjson --partition ${partition}`);
    await lists("owner");
  });

  await t.test("a crash during a creation leaves one partition, set up once", async () => {
    const stopped = nodeOf(1).pid;
    process.kill(stopped, "SIGSTOP");
    const find = async () => (await dev.read("_", "rows", { table: "authOrganization" })).find(({ slug }) => slug === "crash");
    const request = bob.request("/organization/create", { name: "Crash", slug: "crash" }).catch(() => {});
    await eventually(async () => assert.match((await find()).partitionState, /creating|ready/)).finally(() => process.kill(stopped, "SIGCONT"));
    process.kill(nodeOf(0).pid, "SIGKILL");
    await request;
    await eventually(async () => assert.equal((await find()).partitionState, "ready"));
    const { authId, partition } = await find();
    // As if the job had been interrupted before its last step.
    await dev.client.mutate("patch", { table: "authOrganization", id: authId, fields: { partitionState: "creating" } });
    const db = client(bob.userToken, partition);
    assert.deepEqual(await eventually(() => db.query("notes")), ["crash by bob"]);
    assert.equal((await dev.json("partition list")).partitions.length, 4);
  });

  await t.test("an audit reports what does not match", async () => {
    await dev.flower(`partition delete ${near.partition} --confirm ${near.partition}`);
    await dev.flower("partition create org_lost");
    const { withoutPartition, withoutOrganization } = await audit(dev);
    assert.deepEqual([withoutPartition.map(({ slug }) => slug), withoutOrganization], [["near"], ["org_lost"]]);
  });
});

const RENAMED = `
import { flowerAuth } from "@flower/auth";
import { action, mutation } from "@flower/sdk";
import { organization } from "better-auth/plugins/organization";

const schema = { organization: { modelName: "company" }, member: { fields: { userId: "person" } } };
const organizationHooks = { beforeAddMember: ({ organization }) => organization.name === "Fails" && Promise.reject(new Error("a crash")) };
export const { auth, authRead, authWrite, authMail, authTenants } = flowerAuth({
  emailAndPassword: { enabled: true },
  session: { expiresIn: 365 * 86_400 },
  plugins: [organization({ schema, organizationHooks, organizationLimit: 2 })],
  tenants: { invitationPage: "/join", existingPartition: ({ id }) => (id.startsWith("own") ? id : undefined) },
  claims: () => ({ partition: "_" }),
});
export const partitions = action({ managesPartitions: true }, (ctx) => ctx.listPartitions());
export const invite = mutation((tx, invitation) => tx.authInvitation.insert({ ...invitation, role: "admin", createdAt: tx.now, expiresAt: tx.now + 1e6 }));
export const bring = mutation((tx, { person, id, ...fields }) => {
  tx.authCompany.insert({ authId: id, name: id, slug: id, createdAt: tx.now, ...fields });
  tx.authMember.insert({ authId: id, organizationId: id, person, role: "owner", createdAt: tx.now });
});`;

test("tenants over time, with renamed models", async (t) => {
  const app = await start(authProject(t, { "app.js": RENAMED }).path("app.js"));
  t.after(app.stop);
  const ann = browser(app);
  const bob = browser(app);
  const person = await ann.signUp({ email: "ann@example.com" });
  await bob.signUp({ email: "bob@example.com" });
  const granted = async (user) => claimsOf(await user.userToken()).partition;
  const partitions = () => app.client.action("partitions");
  const declare = (names) => fetch(`${app.adminUrl}/v1/admin/partitions/declared`, { method: "POST", body: JSON.stringify(names) });

  await t.test("a creation that fails halfway frees its slug", async () => {
    assert.equal((await ann.request("/organization/create", { name: "Fails", slug: "acme" })).status, 500);
    await app.advance(60_000);
    assert.deepEqual([await partitions(), (await audit(app)).withoutMembers], [[], []]);
  });

  const { id: organizationId, partition } = await ann.call("/organization/create", { name: "Acme", slug: "acme" });
  await app.advance(0);
  await ann.call("/organization/invite-member", { email: "bob@example.com", role: "admin" });
  await bob.call("/organization/accept-invitation", { invitationId: new URL((await mails(app)).at(-1).url).searchParams.get("invitation") });

  await t.test("only an owner can call off a deletion, and the members return", async () => {
    await ann.call("/organization/delete", { organizationId });
    assert.deepEqual(await granted(bob), ["_"]);
    assert.equal(Date.parse((await ann.call("/organization/list"))[0].deleteAt), app.now + 30 * DAY_MS);
    await app.advance(29 * DAY_MS);
    assert.equal((await bob.request("/organization/cancel-deletion", { organizationId })).status, 403);
    await ann.call("/organization/cancel-deletion", { organizationId });
    await app.advance(2 * DAY_MS);
    assert.deepEqual([claimsOf(await bob.userToken()).tenant_roles, await partitions()], [{ [partition]: ["admin"] }, [partition]]);
  });

  await t.test("a second invitation gives no second membership, and ends with the first", async () => {
    await app.client.mutate("invite", { authId: "second", organizationId, email: "bob@example.com", inviterId: person });
    const accept = () => bob.call("/organization/accept-invitation", { invitationId: "second" });
    await assert.rejects(accept(), /ALREADY_A_MEMBER/);
    await ann.call("/organization/remove-member", { organizationId, memberIdOrEmail: "bob@example.com" });
    await assert.rejects(accept(), /INVITATION_NOT_FOUND/);
    assert.deepEqual(await granted(bob), ["_"]);
  });

  await t.test("after the grace period the partition goes, unless it is declared or long overdue", async () => {
    await declare([partition]);
    await ann.call("/organization/delete", { organizationId });
    await app.advance(32 * DAY_MS);
    assert.deepEqual([await partitions(), (await audit(app)).deletions.length], [[partition], 1]);
    await declare([]);
    await app.advance(DAY_MS);
    assert.deepEqual(await partitions(), [partition]);
    await app.advance(30 * DAY_MS);
    assert.deepEqual([await partitions(), await ann.call("/organization/list")], [[], []]);
  });

  await t.test("an older organization gets a partition, and a token holds the active one among many", async () => {
    await app.client.mutate("bring", { person, id: "Old-1" });
    await app.createPartition("own");
    for (const id of ["own", "own-mistyped"]) await app.client.mutate("bring", { person, id });
    const listed = async () => (await ann.call("/organization/list")).map((organization) => organization.partition);
    await eventually(async () => assert.deepEqual(await listed(), ["org_old1", "own", null]));
    await app.advance(0);
    for (let number = 0; number < 30; number++) await app.client.mutate("bring", { person, id: `${number}`, partition: `own-${number}`, partitionState: "ready" });
    assert.deepEqual((await granted(ann)).slice(1, 3), ["own-29", "own-28"]);
    await ann.call("/organization/set-active", { organizationId: "Old-1" });
    const names = await granted(ann);
    assert.deepEqual([names[1], names.length], ["org_old1", 26]);
  });

  await t.test("concurrent creations keep to the limit", async () => {
    const responses = await Promise.all(["a", "a", "b", "c"].map((slug) => bob.request("/organization/create", { name: slug, slug })));
    assert.deepEqual(responses.map(({ status }) => Math.floor(status / 100)).toSorted(), [2, 2, 4, 4]);
  });
});

test("mistakes in the options are refused before a deployment", (t) => {
  const { run, write } = authProject(t, { "app.js": "" });
  for (const [right, wrong, message] of [
    ["session: {", "session: { cookieCache: { enabled: true },", /remove session.cookieCache/],
    ["tenants: {", "tenants: { async setup() {},", /must be synchronous/],
    [", authTenants }", " }", /export authTenants/],
  ]) {
    write("app.js", RENAMED.replace(right, wrong));
    assert.match(run("flower check app.js", 1), message);
  }
});
