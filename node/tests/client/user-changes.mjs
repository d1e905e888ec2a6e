// What the client does when its token function changes the user, or a token is out of date.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../sdk/client/client.js";
import { data, until } from "./dev-cluster.mjs";
import { cluster } from "./secure-cluster.mjs";
import { issuer, jwt } from "./tokens.mjs";

const [node] = await cluster([1, 1], { ...issuer, FLOWER_FILES_URL: `file://${data}/files` });
const additions = `import { action, files } from "@flower/sdk";
files("photos", { maxBytes: 1_000_000, upload: "users", read: "users" });
export const who = action({ allow: "anyone" }, (ctx) => ctx.caller.id);`;
await node.flower("deploy -", readFileSync(new URL("users-app.js", import.meta.url)) + additions);
for (const name of ["acme", "gone"]) await node.flower(`partition create ${name} --group 1`);

const tokenOf = (sub) => sub && jwt({ sub, partition: ["acme", "gone"] });
const notesOf = (sub) => connect(node.url, { userToken: tokenOf(sub), partition: "acme" }).query("mine");
const offline = () => Promise.reject(new TypeError("offline", { cause: { code: "ENETUNREACH" } }));
const codes = (calls) => Promise.all(calls.map((call) => call.then(assert.fail, ({ code }) => code)));

/** A page whose user and network the test changes. */
function open(t, options = (current) => ({ userToken: current })) {
  const page = { user: randomUUID(), fetch };
  page.db = connect(node.url, { partition: "acme", fetch: (...request) => page.fetch(...request), ...options(() => tokenOf(page.user)) });
  t.after(() => page.db.close());
  return page;
}

function watch(db, name) {
  const seen = [];
  db.watch(name, {}, (value) => seen.push(String(value)), { onError: ({ code }) => seen.push(code) });
  return seen;
}

await test("pending writes never run as another user, or anonymously", async (t) => {
  const providers = [
    (current) => ({ userToken: current }),
    (current) => ({ userToken: async () => current() }),
    (current) => ({ userToken: () => sleep(20).then(current) }),
    (current) => ({ token: current }),
  ];
  async function check(provider, ordered, next) {
    const page = open(t, (current) => ({ ...provider(current), ordered }));
    const { db } = page;
    await db.query("me");
    page.fetch = offline;
    const uploads = [1, 1, 1, 300_000, 1].map((size) => db.upload("photos", new Uint8Array(size)));
    const ended = codes([db.mutate("stamp"), db.mutate("stamp"), db.action("who"), ...uploads]);
    page.user = next;
    assert.deepEqual(new Set(await ended), new Set([next ? "user-changed" : "unauthenticated"]));
    page.fetch = fetch;
    assert.equal(await db.mutate("stamp").then(({ id }) => id, ({ code }) => code), next && "user-changed");
  }
  await Promise.all(providers.flatMap((provider) => [false, true].flatMap((ordered) => ["bob", null].map((next) => check(provider, ordered, next)))));
});

await test("a token that arrives before the next timer does not change a write's user", async (t) => {
  const page = open(t, (current) => ({ userToken: () => nextTurn().then(current) }));
  await page.db.query("me");
  await sleep(1);
  const ended = codes([page.db.mutate("stamp")]);
  page.user = "bob";
  assert.deepEqual(await ended, ["user-changed"]);
});

await test("a batch has the calls of one user", async (t) => {
  const page = open(t, (current) => ({ userToken: async () => current(), ordered: true }));
  const calls = [null, null, "bob", "bob"].map((user) => {
    page.user = user;
    return page.db.mutate("stamp");
  });
  assert.equal((await Promise.all(calls)).map(({ id }) => id).join(), ",,bob,bob");
});

await test("a mutation whose response was lost is not repeated for the next user", async (t) => {
  for (const ordered of [false, true]) {
    const page = open(t, (userToken) => ({ userToken, ordered }));
    const first = page.user;
    page.fetch = async (...request) => {
      await (await fetch(...request)).text();
      Object.assign(page, { user: randomUUID(), fetch });
      throw new TypeError("the connection broke");
    };
    const { code, outcome, key } = await page.db.mutate("add", { text: "private" }).catch((error) => error);
    assert.deepEqual([code, outcome], ["user-changed", "unknown"]);
    await assert.rejects(page.db.mutate("add", { text: "private" }, { key }), { code });
    assert.deepEqual([await notesOf(first), await notesOf(page.user)], [["private"], []]);
  }
});

await test("watches end when the user changes, and optimistic updates with them", async (t) => {
  const page = open(t);
  const seen = watch(page.db, "mine");
  await page.db.mutate("add", { text: "first" });
  await until(() => seen.at(-1) === "first");
  page.fetch = (url, init) => (init.body.includes("draft") ? offline() : fetch(url, init));
  const draft = codes([page.db.mutate("add", { text: "draft" }, { optimistic: { mine: (texts) => [...texts, "draft"] } })]);
  page.user = randomUUID();
  assert.deepEqual(await draft, ["user-changed"]);
  await until(() => seen.at(-1) === "user-changed");
  assert.deepEqual(seen.filter((texts) => texts.includes("draft")), ["first,draft"]);
});

await test("a client follows its user's sign-in and sign-out", async (t) => {
  const page = open(t);
  const { db, user } = page;
  page.user = null;
  const seen = watch(db, "mine");
  for (const [next, shown] of [[null, "unauthenticated"], [user, ""], [null, "unauthenticated"], [user, ""]]) {
    page.user = next;
    assert.equal((await db.mutate("stamp")).id, next);
    await until(() => seen.at(-1) === shown);
  }
});

await test("a client stays with its first user", async (t) => {
  const page = open(t);
  const { db, user } = page;
  const seen = watch(db, "mine");
  await until(() => seen.length > 0);
  page.user = "bob";
  for (const call of [() => db.query("me"), () => db.mutate("stamp"), () => db.partition("gone").action("who")]) {
    await assert.rejects(call(), { code: "user-changed", outcome: "not-applied", message: /create a new client/ });
  }
  await until(() => seen.at(-1) === "user-changed");
  page.user = user;
  assert.equal((await db.query("me")).id, user);
});

await test("a token that lacks the partition is renewed once, and one that a rule denies is not", async (t) => {
  const id = await open(t).db.upload("photos", "bytes");
  for (const call of [
    (db) => db.query("me"),
    (db) => Promise.all([db.mutate("stamp"), db.mutate("stamp")]),
    (db) => db.action("who"),
    (db) => db.upload("photos", "small"),
    (db) => db.upload("photos", new Blob(["streamed"]).stream()),
    async (db) => (await db.download("photos", id)).text(),
    (db) => db.fileUrl("photos", id),
    (db) => new Promise((resolve, onError) => db.watch("me", {}, resolve, { onError })),
  ]) {
    let refreshes = 0;
    const userToken = ({ refresh }) => {
      if (refresh) refreshes++;
      return jwt({ partition: refreshes > 0 ? "acme" : "_" });
    };
    const { db } = open(t, () => ({ userToken, ordered: true }));
    await call(db);
    await assert.rejects(db.mutate("truthy"), { code: "forbidden" });
    assert.equal(refreshes, 1, String(call));
    await assert.rejects(db.partition("gone").query("me"), { code: "forbidden" });
    assert.equal(refreshes, 2);
  }
});

await test("writes in doubt end when their partition is deleted", async (t) => {
  const page = open(t, (userToken) => ({ userToken, ordered: true, partition: "gone" }));
  await page.db.query("me");
  const deleted = node.flower("partition delete gone --confirm gone");
  page.fetch = async () => {
    await deleted.catch(() => page.db.close());
    page.fetch = fetch;
    throw new TypeError("the connection broke");
  };
  const ended = await codes([page.db.mutate("stamp"), page.db.mutate("stamp"), page.db.upload("photos", "late")]);
  assert.deepEqual(new Set(ended), new Set(["unknown-partition"]));
});
