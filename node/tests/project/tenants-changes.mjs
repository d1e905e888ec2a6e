// People leave, plans change and administrators step in: the cases that tenants-model.mjs lacks.

import assert from "node:assert/strict";
import { test } from "node:test";
import { sessionToken } from "../../sdk/auth/client.js";
import { browser } from "../../sdk/auth/testing.js";
import { editInConsole } from "./auth-support.mjs";
import { PASSWORD, startWithClock } from "./tenants-support.mjs";

test("changes of a tenant", async (t) => {
  const { app, count, signUp, save } = await startWithClock(t);
  const [ann, bob, cat, dan] = await Promise.all(["ann", "bob", "cat", "dan"].map(signUp));
  const { id: organizationId, partition } = await ann.call("/organization/create", { name: "Acme", slug: "acme" });
  await editInConsole(app, "authUser", ann.id, { role: "admin" });

  const invite = async (from, { email }, role, fields) => ({ invitationId: (await from.call("/organization/invite-member", { organizationId, email, role, ...fields })).id });
  const accept = (user, invitation) => user.call("/organization/accept-invitation", invitation);
  const manage = (method, ...args) => app.client.action("manage", { id: organizationId, method, args });
  const setQuota = (quota, name = partition) => app.client.action("setQuota", { partition: name, quota });
  const verify = ({ key }) => app.client.action("api", { method: "verifyApiKey", body: { key } });
  const names = () => app.advance(0).then(() => app.client.partition(partition).query("names", {}, { read: "fresh" }));
  await accept(bob, await invite(ann, bob, "owner"));

  await t.test("an invitation ends with the right to send it, and does not return", async () => {
    const asOwner = await invite(bob, cat, "owner");
    const asMember = await invite(bob, dan, "member");
    await ann.call("/organization/create-role", { organizationId, role: "recruiter", permission: { invitation: ["create"] } });
    assert.equal(await manage("setRole", bob.id, ["member", "recruiter"]), null);
    await dan.call(`/organization/get-invitation?id=${asMember.invitationId}`);
    await ann.call("/organization/update-role", { organizationId, roleName: "recruiter", data: { permission: { invitation: ["cancel"] } } });
    await assert.rejects(accept(dan, asMember), /INVITATION_NOT_FOUND/);
    await manage("setRole", bob.id, "owner");
    await assert.rejects(accept(cat, asOwner), /INVITATION_NOT_FOUND/);
    await manage("setRole", bob.id, "member");
  });

  await t.test("an owner sets only the fields with input: true", async () => {
    const plan = { plan: "gold" };
    const bodies = {
      create: { name: "Gold", slug: "gold", ...plan },
      update: { data: plan },
      "invite-member": { email: cat.email, role: "member", ...plan },
      "create-team": { name: "Gold", ...plan },
      "update-team": { teamId: "any", data: plan },
      "create-role": { role: "gold", permission: {}, additionalFields: plan },
      "update-role": { roleName: "recruiter", data: plan },
    };
    for (const [route, body] of Object.entries(bodies)) await assert.rejects(ann.call(`/organization/${route}`, body), /400.*write input: true/);
    assert.equal((await ann.call("/organization/update", { data: { color: "red" } })).color, "red");
  });

  await t.test("an action cannot break an organization", async () => {
    assert.equal(await manage("setRole", bob.id, "amdin"), "ROLE_NOT_FOUND");
    assert.equal(await manage("setRole", cat.id, "admin"), "MEMBER_NOT_FOUND");
    assert.equal(await manage("removeMember"), "TypeError");
    assert.match(await manage("removeMember", ann.id), /WITHOUT_AN_OWNER/);
    assert.equal(await app.client.action("manage", { id: "other" }), "ORGANIZATION_NOT_FOUND");
    assert.equal(await app.client.partition(partition).action("manage", { id: organizationId, method: "delete" }), "forbidden");
  });

  await t.test("nor can the console", async () => {
    const { members } = await ann.call("/organization/list-members");
    const { id } = members.find(({ userId }) => userId === bob.id);
    for (const [table, authId, row, message] of [
      ["authUser", ann.id, undefined, /'acme' would have no owner/],
      ["authUser", bob.id, { authId: "other" }, /authId cannot change/],
      ["authUser", bob.id, { email: "bob" }, /not an email address/],
      ["authUser", bob.id, { email: "Ann@example.com" }, /byEmail/],
      ["authMember", id, { role: "Admin" }, /no role 'Admin'/],
      ["authMember", id, { userId: "nobody" }, /authId of a row of authUser/],
      ["authMember", id, { userId: ann.id }, /already a member/],
    ]) {
      await assert.rejects(editInConsole(app, table, authId, row), message);
    }
    await editInConsole(app, "authMember", id, { role: " member, recruiter" });
    assert.equal((await bob.call("/organization/get-active-member")).role, "member,recruiter");
  });

  await t.test("an action changes the limits that it names", async () => {
    const admin = (path, body) => fetch(`${app.adminUrl}/v1/admin/${path}`, body && { method: "POST", body: JSON.stringify(body) });
    const change = { storedBytes: 500_000, fileBytes: null };
    assert.deepEqual([await setQuota(change), await setQuota(change)], [true, false]);
    assert.deepEqual([await setQuota({ watches: "5" }), await setQuota({ rows: 5 }), await setQuota({}, "nobody")], ["TypeError", "TypeError", "unknown-partition"]);
    assert.equal(await app.client.partition(partition).action("setQuotaWithoutGrant", { partition, quota: { watches: 1 } }), "forbidden");
    await admin("partitions/declared", [partition]);
    assert.equal(await setQuota({ watches: 1 }), "forbidden");
    await admin("partitions/declared", []);
    const { partitions } = await (await admin("partitions")).json();
    assert.deepEqual(partitions.find(({ name }) => name === partition).quota, { storedBytes: 500_000, watches: 10 });
  });

  await t.test("a full tenant loses former members at once, and gains new ones when it has room", async () => {
    assert.deepEqual(await names(), ["ann", "bob"]);
    await setQuota({ storedBytes: 1 });
    await accept(cat, await invite(ann, cat, "member"));
    await manage("removeMember", bob.id);
    assert.deepEqual(await names(), ["ann"]);
    await setQuota({ storedBytes: null });
    await cat.userToken();
    assert.deepEqual(await names(), ["ann", "cat"]);
  });

  await t.test("a removal ends tokens by the next step of the test clock, and seats in teams", async () => {
    const [team] = await ann.call("/organization/list-teams");
    await accept(bob, await invite(ann, bob, "member", { teamId: team.id }));
    const token = await bob.userToken();
    assert.equal(await save(token, partition), "saved");
    await manage("removeMember", bob.id);
    await app.advance(0);
    assert.deepEqual([await save(token, partition), await count("authTeamMember")], ["token-expired", 1]);
  });

  await t.test("a user whose row a mutation has deleted has no key and takes no seat", async () => {
    const key = await cat.call("/api-key/create", {});
    await app.client.mutate("drop", { table: "authUser", authId: cat.id });
    assert.equal(await verify(key), false);
    for (const route of ["list-members", "get-full-organization"]) assert.equal((await ann.call(`/organization/${route}`)).members.length, 1);
    await app.advance(25 * 3_600_000);
    assert.deepEqual(await names(), ["ann"]);
    for (const user of [bob, dan]) await accept(user, await invite(ann, user, "member"));
    assert.equal((await ann.call("/organization/list-members")).members.length, 3);
  });

  await t.test("a ban ends impersonations, and suspends keys until it expires", async () => {
    const key = await dan.call("/api-key/create", {});
    await editInConsole(app, "authUser", dan.id, { role: "admin" });
    await dan.call("/admin/impersonate-user", { userId: bob.id });
    await ann.call("/admin/ban-user", { userId: dan.id, banExpiresIn: 10 });
    assert.deepEqual([await dan.userToken(), await verify(key)], [null, false]);
    await app.advance(11_000);
    assert.equal(await verify(key), true);
    await editInConsole(app, "authUser", dan.id);
    assert.deepEqual([await verify(key), await names()], [false, ["ann", "bob"]]);
  });

  await t.test("an edit and the session survive a change of password", async () => {
    const cookieOf = (response) => response.headers.getSetCookie()[0].split(";")[0];
    const phone = browser(app);
    let cookie = cookieOf(await phone.request("/sign-in/email", { email: bob.email, password: PASSWORD }));
    const changed = await phone.request("/change-password", { currentPassword: PASSWORD, newPassword: `${PASSWORD}!`, revokeOtherSessions: true });
    const request = (route) => browser(app, { headers: { cookie } }).request(route);
    for (const route of ["/token", "/get-session", "/organization/list"]) assert.deepEqual((await request(route)).headers.getSetCookie(), [], route);
    // The new cookie arrives while the first request for a token is under way.
    function overtaken(route) {
      const response = request(route);
      cookie = cookieOf(changed);
      return response;
    }
    assert.equal(await save(sessionToken("", { fetch: overtaken }), partition), "saved");
    assert.equal((await (await bob.request("/token")).json()).code, "UNAUTHORIZED");
  });

  await t.test("an organization's key ends with its creator's right to create it, and does not return", async () => {
    const eve = await signUp("eve");
    const shared = { configId: "shared", organizationId };
    const create = (user) => user.call("/api-key/create", shared);
    await accept(eve, await invite(ann, eve, "owner"));
    const [anns, personal, first] = [await create(ann), await eve.call("/api-key/create", { organizationId }), await create(eve)];
    await app.client.mutate("insert", { table: "authOrganizationRole", rows: [{ authId: "r", organizationId, role: "integrator", permission: '{"apiKey":["create"]}' }] });
    for (const [role, works] of Object.entries({ developer: true, integrator: true, member: false, owner: false })) {
      await manage("setRole", eve.id, role);
      assert.equal(await verify(first), works, role);
    }

    const second = { key: await app.client.action("api", { method: "createApiKey", body: { ...shared, userId: eve.id } }) };
    assert.equal(await verify(second), true);
    await ann.call("/organization/remove-member", { organizationId, memberIdOrEmail: eve.email });
    await accept(eve, await invite(ann, eve, "owner"));
    assert.deepEqual([await verify(second), await verify(personal)], [false, true]);

    const third = await create(eve);
    await ann.call("/admin/ban-user", { userId: eve.id, banExpiresIn: 10 });
    assert.equal(await verify(third), false);
    await app.advance(11_000);
    assert.equal(await verify(third), true);
    await editInConsole(app, "authUser", eve.id);
    assert.deepEqual([await verify(third), await verify(anns)], [false, true]);
    await ann.call("/api-key/delete", { configId: "shared", keyId: anns.id });
    assert.equal(await app.client.query("keyNotes"), 0);
  });

  await t.test("an organization's keys are deleted with it", async () => {
    const before = await count("authApikey");
    const key = await ann.call("/api-key/create", { configId: "shared", organizationId });
    await manage("delete");
    await assert.rejects(invite(ann, cat, "member"), /NOT_ALLOWED_TO_INVITE/);
    assert.deepEqual([await verify(key), await manage("cancelDeletion"), await verify(key)], [false, true, true]);
    await editInConsole(app, "authOrganization", organizationId);
    await app.advance(60_000);
    assert.deepEqual([await verify(key), await count("authApikey"), await count("authOrganization")], [false, before, 0]);
    assert.equal(await app.client.query("keyNotes"), 0);
  });

  await t.test("a hook can call the server API within a call of it", async () => {
    await signUp("founder");
    await app.client.action("api", { method: "signUpEmail", body: { email: "second@example.com", name: "founder", password: PASSWORD } });
    assert.equal(await count("authOrganization"), 2);
  });
});
