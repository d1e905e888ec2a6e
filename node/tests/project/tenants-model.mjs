// Users come and go while tenants move and are restored. After each step, a model says what every
// token, page, watch, file link, invitation and API key that was ever issued may do, and which members
// each tenant lists. A change comes from a user, the console or an action.
//   SEED, ROUNDS   the random choices, and how often each kind of step is taken

import assert from "node:assert/strict";
import { test } from "node:test";
import { browser } from "../../sdk/auth/testing.js";
import { editInConsole } from "./auth-support.mjs";
import { eventually } from "./dev-cluster.mjs";
import { seeded } from "./search-model.mjs";
import { PASSWORD, startTenants } from "./tenants-support.mjs";

const SEED = Number(process.env.SEED ?? 1);
const ROUNDS = Number(process.env.ROUNDS ?? 1);
const DENIED = "denied";
/** How many ended tokens and links are still tried. */
const REMEMBERED = 4;

const outcome = (call) => call.catch((error) => ([401, 403].includes(error.problem?.status) ? DENIED : error.code));

test(`every call, watch and download agrees with the model (SEED=${SEED} ROUNDS=${ROUNDS})`, async (t) => {
  const { dev, client, link, moderator, pageToken, pause, resetToken, join, signUp } = await startTenants(t);
  const random = seeded(SEED);
  const pick = (list) => list[random(list.length)];
  const history = [];
  let counter = 0;
  let users = [];
  const tenants = [];
  /** Tokens that their holders keep using, each with a watch on one tenant. */
  let tokens = [];
  let links = [];
  let keys = [];
  /** Pending invitations, all to `guest`. */
  let invitations = [];
  const guest = await signUp("guest");
  const rivals = [moderator, await signUp("rival")];
  let turn = SEED;
  /** Takes each route in turn, so that one round has them all. */
  const byAnyRoute = (...routes) => routes[turn++ % routes.length]();
  const manage = (tenant, method, ...args) => dev.client.partition(tenant.partition).action("manage", { method, args });
  const statuses = async (requests) => (await Promise.all(requests)).map(({ ok }) => ok);

  const roleOf = (user, tenant) => (tenant.isDeleted ? undefined : tenant.members.get(user)?.role);
  const rowsFor = (role, tenant) => (role ? tenant.notes : DENIED);
  function fileFor(role, user, tenant, file) {
    if (!role) return DENIED;
    if (!tenant.files.includes(file)) return "unknown-file";
    return role !== "member" || file.owner === user ? file.text : DENIED;
  }
  const anyNode = () => ({ url: pick(dev.nodes()).url });
  const download = (db, file) => outcome(db.download("contracts", file.id).then((response) => response.text()));

  function end(list, user, tenant) {
    for (const issued of list) issued.isEnded ||= issued.user === user && (!tenant || issued.tenant === tenant);
  }
  function endMembership(user, tenant) {
    end(tokens, user);
    end(links, user, tenant);
  }

  /** Makes a member an administrator who has invited the guest. */
  async function invite(user, tenant) {
    const member = tenant.members.get(user);
    if (member.role !== "admin") {
      member.role = "admin";
      await manage(tenant, "setRole", user.id, "admin");
      endMembership(user, tenant);
    }
    for (const earlier of invitations.filter((other) => other.tenant === tenant && !other.isEnded)) {
      await guest.call("/organization/reject-invitation", { invitationId: earlier.id });
      earlier.isEnded = true;
    }
    const { id } = await user.call("/organization/invite-member", { organizationId: tenant.id, email: guest.email, role: "admin" });
    invitations.push({ id, user, tenant });
  }

  async function signIn(user) {
    user.id = await user.signIn(user);
    user.page = client(pageToken(user), "_", anyNode());
  }

  /** A member, other than the owner, who has just taken a token, opened a watch and made a link. */
  async function equipped({ hasInvited = false } = {}) {
    const tenant = pick(tenants);
    const user = pick(users.filter((other) => other !== tenant.owner));
    if (!tenant.members.has(user)) {
      const role = pick(["member", "admin"]);
      tenant.members.set(user, { role, id: await join(tenant.owner, user, tenant.id, role) });
    }
    if (hasInvited) await invite(user, tenant);
    const db = client(await user.userToken(), tenant.partition, anyNode());
    const token = { user, tenant, db, seen: [], roles: new Map(tenants.map((other) => [other, roleOf(user, other)])) };
    db.watch("notes", {}, (notes) => token.seen.push(notes), { onError: () => token.seen.push(DENIED) });
    await eventually(() => assert.deepEqual(token.seen.at(-1), tenant.notes));
    const text = `file ${++counter}`;
    const file = { text, owner: user, id: await db.upload("contracts", text) };
    tenant.files = [...tenant.files, file];
    tokens.push(token);
    links.push({ user, tenant, file, url: await db.fileUrl("contracts", file.id) });
    history.push(`  ${user.name} in ${tenant.slug}`);
    return { user, tenant, organizationId: tenant.id };
  }

  const steps = {
    /** A stranger signs up with the same address, before or after its owner. */
    async signUp(isStrangerFirst = true) {
      const name = `user${++counter}`;
      const user = { ...browser(dev), name, email: `${name}@example.com`, password: PASSWORD };
      const stranger = { email: user.email, name: "stranger", password: "the stranger's password" };
      const mails = new Map();
      for (const who of isStrangerFirst ? [stranger, user] : [user, stranger]) {
        await browser(dev).call("/sign-up/email", { email: who.email, name: who.name, password: who.password });
        mails.set(who, await link(user.email, "verify-email"));
      }
      for (const who of [user, stranger]) await user.request(mails.get(who));
      await assert.rejects(browser(dev).signIn(stranger), /status 401/, "the stranger's password works");
      await signIn(user);
      keys.push({ user, key: (await user.call("/api-key/create", {})).key });
      users.push(user);
      return user;
    },
    async leave() {
      const { user, tenant, organizationId } = await equipped({ hasInvited: true });
      await user.call("/organization/leave", { organizationId });
      end(invitations, user, tenant);
      tenant.members.delete(user);
      endMembership(user, tenant);
    },
    async remove() {
      const { user, tenant, organizationId } = await equipped({ hasInvited: true });
      await byAnyRoute(
        () => tenant.owner.call("/organization/remove-member", { organizationId, memberIdOrEmail: user.email }),
        () => editInConsole(dev, "authMember", tenant.members.get(user).id),
        () => manage(tenant, "removeMember", user.id),
      );
      end(invitations, user, tenant);
      tenant.members.delete(user);
      endMembership(user, tenant);
    },
    async changeRole() {
      const { user, tenant, organizationId } = await equipped({ hasInvited: pick([true, false]) });
      const member = tenant.members.get(user);
      member.role = member.role === "admin" ? "member" : "admin";
      await byAnyRoute(
        () => tenant.owner.call("/organization/update-member-role", { organizationId, memberId: member.id, role: member.role }),
        () => editInConsole(dev, "authMember", member.id, { role: member.role }),
        () => manage(tenant, "setRole", user.id, member.role),
      );
      end(invitations, user, tenant);
      endMembership(user, tenant);
    },
    async ban() {
      const { user } = await equipped({ hasInvited: true });
      await byAnyRoute(
        () => moderator.call("/admin/ban-user", { userId: user.id }),
        () => editInConsole(dev, "authUser", user.id, { banned: true }),
      );
      await compareIssued(user);
      endMembership(user);
      await assert.rejects(user.signIn(user), /status 403/);
      await settle();
      await moderator.call("/admin/unban-user", { userId: user.id });
      await signIn(user);
    },
    async deleteAccount() {
      const { user } = await equipped({ hasInvited: true });
      await byAnyRoute(
        () => user.call("/delete-user", { password: user.password }),
        () => editInConsole(dev, "authUser", user.id),
      );
      for (const list of [invitations, keys]) end(list, user);
      users = users.filter((other) => other !== user);
      for (const { members } of tenants) members.delete(user);
      endMembership(user);
      await steps.signUp(pick([true, false]));
    },
    async reset() {
      const { user } = await equipped();
      const earlier = await resetToken(user.email);
      const thief = browser(dev);
      const racing = thief.request("/sign-in/email", { email: user.email, password: user.password, rememberMe: false });
      const resume = await pause();
      user.password = `password ${++counter}`;
      await user.call("/reset-password", { token: await resetToken(user.email), newPassword: user.password });
      resume();
      assert.deepEqual([(await racing).status, await thief.userToken()], [401, null], "a racing sign-in has a session");
      await assert.rejects(thief.call("/reset-password", { token: earlier, newPassword: PASSWORD }), /status 400/);
      end(tokens, user);
      await signIn(user);
    },
    /** The owner signs in from a second tab while the first is offline with an edit. */
    async switchAccount() {
      const { user, tenant } = await equipped();
      let isOffline = false;
      const send = (url, init) => (isOffline ? Promise.reject(new TypeError("offline")) : fetch(url, init));
      const tab = client(pageToken(user), tenant.partition, { fetch: send });
      await tab.query("notes");
      isOffline = true;
      const edit = outcome(tab.mutate("add", { text: "a draft" }, { timeoutMs: 120_000 }));
      await user.call("/sign-out", {});
      await user.signIn(tenant.owner);
      end(tokens, user);
      await settle();
      isOffline = false;
      assert.equal(await edit, "user-changed", "a pending edit ran as another user");
      await user.call("/sign-out", {});
      await signIn(user);
    },
    async deleteAndKeep() {
      const { tenant, organizationId } = await equipped({ hasInvited: true });
      await byAnyRoute(
        () => tenant.owner.call("/organization/delete", { organizationId }),
        () => editInConsole(dev, "authOrganization", organizationId),
        () => manage(tenant, "delete"),
      );
      tenant.isDeleted = true;
      for (const user of tenant.members.keys()) endMembership(user, tenant);
      await settle();
      await compare();
      await tenant.owner.call("/organization/cancel-deletion", { organizationId });
      tenant.isDeleted = false;
    },
    /** Two guests want the last seat. The one who gets it is an owner, and both owners then step down. */
    async race() {
      const tenant = pick(tenants);
      const { id: organizationId, owner } = tenant;
      const setSeats = (seats) => owner.call("/organization/update", { organizationId, data: { metadata: { seats } } });
      const invited = await Promise.all(rivals.map(({ email }) => owner.call("/organization/invite-member", { organizationId, email, role: "owner", resend: true })));
      await setSeats(tenant.members.size + 1);
      const joined = await statuses(rivals.map((rival, index) => rival.request("/organization/accept-invitation", { invitationId: invited[index].id })));
      assert.deepEqual(joined.toSorted(), [false, true], "who got the last seat");
      const winner = rivals[joined.indexOf(true)];
      const demotion = owner.request("/organization/update-member-role", { organizationId, memberId: tenant.members.get(owner).id, role: "member" });
      const [isDemoted, hasLeft] = await statuses([demotion, winner.request("/organization/leave", { organizationId })]);
      assert.notEqual(isDemoted, hasLeft, "exactly one owner steps down");
      if (isDemoted) end(keys, owner, tenant);
      await manage(tenant, "setRole", owner.id, "owner");
      if (isDemoted) keys.push({ user: owner, tenant, key: (await owner.call("/api-key/create", { configId: "shared", organizationId })).key });
      assert.equal(await manage(tenant, "removeMember", winner.id), !hasLeft);
      await setSeats(100);
    },
    /** A member takes a longer name while the tenant is full. */
    async changePlan() {
      const { user, tenant } = await equipped();
      const service = dev.client.partition(tenant.partition);
      await service.action("setQuota", { storedBytes: 1 });
      assert.equal(await outcome(user.page.partition(tenant.partition).mutate("add", { text: "too much" })), "storage-quota-exceeded");
      user.name += "-smith";
      await user.call("/update-user", { name: user.name });
      // Tokens keep the name that they were issued with.
      await user.call("/sign-out", {});
      end(tokens, user);
      await service.action("setQuota", { storedBytes: 1_000_000 });
      await signIn(user);
    },
    async move() {
      const { tenant } = await equipped();
      tenant.group = 1 - tenant.group;
      await dev.flower(`partition move ${tenant.partition} --group ${tenant.group}`);
    },
    /** Rows and files go back in time. Memberships do not. */
    async restore() {
      const { tenant } = await equipped();
      const { time, ...contents } = pick(tenant.past);
      await dev.restore(tenant.partition, time);
      Object.assign(tenant, contents);
    },
  };

  /** Waits until every node has the revocations so far. It has them in order, so the last one shows that. */
  async function settle() {
    const { id, partition } = sentinel;
    const userToken = await moderator.userToken();
    await moderator.call("/organization/delete", { organizationId: id });
    await moderator.call("/organization/cancel-deletion", { organizationId: id });
    for (const { url } of dev.nodes()) {
      // The node itself refuses an ended token, before it looks for the kind of file.
      const probe = () => fetch(`${url}/v1/p/${partition}/files/none/1`, { headers: { authorization: `Bearer ${userToken}` } });
      await eventually(async () => assert.equal((await probe()).status, 401, "a revocation has not arrived"));
    }
  }

  async function compareCalls(db, user, tenant, role) {
    const what = `${user.name} as ${role} in ${tenant.slug}`;
    const text = `note ${++counter}`;
    assert.equal(await outcome(db.mutate("add", { text }).then(() => text)), role ? text : DENIED, what);
    if (role) tenant.notes = [...tenant.notes, `${text} by ${user.name}`];
    assert.deepEqual(await outcome(db.query("notes", {}, { read: "fresh" })), rowsFor(role, tenant), what);
    assert.equal(await outcome(db.query("billing")), role && role !== "member" ? tenant.partition : DENIED, what);
    for (const file of tenant.files.slice(-2)) assert.equal(await download(db, file), fileFor(role, user, tenant, file), what);
  }

  /** Checks invitations and keys. They rest while their issuer is `banned`, or their tenant in its grace period. */
  async function compareIssued(banned) {
    const works = ({ isEnded, user, tenant }) => !isEnded && !(user && user === banned) && !tenant?.isDeleted;
    for (const issued of keys) assert.equal(await dev.client.action("verify", { key: issued.key }), works(issued), `the key of ${issued.user?.name ?? issued.tenant.slug}`);
    const pending = await guest.call("/organization/list-user-invitations");
    assert.deepEqual(pending.map(({ id }) => id), invitations.filter(works).map(({ id }) => id));
    for (const { id } of invitations.filter((issued) => !works(issued))) {
      await assert.rejects(guest.call("/organization/accept-invitation", { invitationId: id }), /INVITATION_NOT_FOUND/);
    }
    invitations = invitations.filter(({ isEnded }) => !isEnded);
    keys = keys.filter(({ isEnded }) => !isEnded);
  }

  async function compare() {
    await compareIssued();
    for (const tenant of tenants) {
      const people = [...tenant.members].map(([{ email, name }, { role }]) => `${email} ${name} ${role}`).toSorted();
      await eventually(async () => assert.deepEqual([await dev.read(tenant.partition, "people"), tenant.watched], [people, people]));
    }
    // An ended watch must say so before any row changes.
    for (const { seen, isEnded } of tokens) if (isEnded) await eventually(() => assert.equal(seen.at(-1), DENIED));
    for (const tenant of tenants) {
      for (const { db, user, roles, isEnded } of tokens) await compareCalls(db.partition(tenant.partition), user, tenant, isEnded ? undefined : roles.get(tenant));
      for (const user of users) {
        const page = user.page.partition(tenant.partition);
        if (roleOf(user, tenant)) await compareCalls(page, user, tenant, roleOf(user, tenant));
        else assert.equal(await outcome(page.query("notes")), DENIED, `${user.name} in ${tenant.slug}`);
      }
      tenant.past.push({ time: await dev.moment(), notes: tenant.notes, files: tenant.files });
    }
    for (const { seen, tenant, isEnded } of tokens) await eventually(() => assert.deepEqual(seen.at(-1), rowsFor(!isEnded, tenant)));
    for (const { url, tenant, file, isEnded } of links) {
      const response = await fetch(url);
      const kept = tenant.files.includes(file) ? file.text : 404;
      assert.equal(response.ok ? await response.text() : response.status, isEnded ? 403 : kept, `the link to ${file.text}`);
    }
    const isRemembered = ({ isEnded }, index, all) => !isEnded || index >= all.length - REMEMBERED;
    for (const { db } of tokens.filter((...args) => !isRemembered(...args))) db.close();
    tokens = tokens.filter(isRemembered);
    links = links.filter(isRemembered);
  }

  const founder = await steps.signUp(false);
  for (const [group, slug] of ["acme", "globex"].entries()) {
    const { id, partition, members: [first] } = await founder.call("/organization/create", { name: slug, slug });
    const members = new Map([[founder, { role: "owner", id: first.id }]]);
    tenants.push({ id, partition, slug, group, owner: founder, members, notes: [`${slug} by ${founder.name}`], files: [], past: [] });
    const tenant = tenants.at(-1);
    dev.client.partition(partition).watch("people", {}, (watched) => Object.assign(tenant, { watched }));
    keys.push({ user: founder, tenant, key: (await founder.call("/api-key/create", { configId: "shared", organizationId: id })).key });
  }
  const sentinel = await moderator.call("/organization/create", { name: "sentinel", slug: "sentinel" });
  await steps.signUp();
  await compare();
  for (let round = 0; round < ROUNDS; round++) {
    const remaining = new Set(Object.keys(steps));
    while (remaining.size > 0) {
      const name = users.length < 3 ? "signUp" : pick([...remaining]);
      remaining.delete(name);
      history.push(name);
      try {
        await steps[name]();
        await settle();
        await compare();
      } catch (error) {
        t.diagnostic(history.join("\n"));
        throw error;
      }
    }
  }
});
