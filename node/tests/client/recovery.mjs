// How calls, lists and workers recover from hung functions, outages and changed ranges.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { connect } from "../../sdk/client/client.js";
import { watchPages } from "../../sdk/client/pages.js";
import { until } from "./dev-cluster.mjs";
import { cluster, secret } from "./secure-cluster.mjs";
import { issuer, jwt } from "./tokens.mjs";

const [node] = await cluster([1], issuer);
await node.flower("deploy -", readFileSync(new URL("editor-app.js", import.meta.url)));
const service = connect(node.url, { token: secret("client") });
const forever = () => new Promise(() => {});

function client(t, options) {
  const db = connect(node.url, options);
  t.after(() => db.close());
  return db;
}

/** A token function whose first refresh never returns. */
function hangsOnce() {
  const userToken = ({ refresh }) => {
    if (userToken.hung) return jwt();
    userToken.hung = refresh;
    return refresh ? forever() : jwt({ exp: 1 });
  };
  return userToken;
}

await test("a hung token function ends with the call's limits, and the next call asks again", async (t) => {
  const save = (db, options) => db.mutate("save", { doc: "hung", text: "a" }, options);
  for (const [call, code] of [
    [(db) => db.query("me", {}, { timeoutMs: 1_000 }), "not-sent"],
    [(db) => save(db, { timeoutMs: 100 }), "not-sent"],
    [(db) => save(db, { signal: AbortSignal.timeout(1_000) }), "aborted"],
  ]) {
    // On a busy machine, the call can end before it asks for a new token.
    const { db, error } = await until(async () => {
      const userToken = hangsOnce();
      const db = client(t, { userToken });
      const error = await call(db).then(assert.fail, (error) => error);
      return userToken.hung && { db, error };
    });
    assert.equal(error.code, code);
    assert.equal(await db.query("me"), "alice");
  }
  await assert.rejects(save(client(t, { token: forever }), { timeoutMs: 1 }), { code: "not-sent", outcome: "not-applied" });
});

await test("ordered mutations outlast a token function that throws for a while", async (t) => {
  let failures = 3;
  const userToken = () => (failures-- > 0 ? Promise.reject(new TypeError("Failed to fetch")) : jwt());
  const save = (db, text) => db.mutate("save", { doc: "offline", text });
  await assert.rejects(save(client(t, { userToken, ordered: false }), "unordered"), { code: "not-sent" });
  const db = client(t, { userToken, ordered: true });
  await Promise.all(["a", "b", "c"].map((text) => save(db, text)));
  await assert.rejects(save(client(t, { userToken: "no JWT", ordered: true }), "d"), /must be a JWT/);
});

await test("a watch reports a hung token function and resumes", async (t) => {
  const seen = [];
  client(t, { userToken: hangsOnce() }).watch("me", {}, (id) => seen.push(id), { onError: ({ code }) => seen.push(code) });
  await until(() => seen.includes("alice"));
  assert.deepEqual(seen, ["not-sent", "alice"]);
});

await test("a list restarts when its range changes, outlasts an outage and clears on a denial", async (t) => {
  for (const text of ["x1", "x2", "x3", "y1", "y2", "y3"]) await service.mutate("save", { doc: text[0], text });
  await service.mutate("select", { doc: "x" });
  let token = () => jwt();
  const db = client(t, { userToken: () => token() });
  const statuses = [db.connection.status];
  db.onConnectionChange(({ status }) => statuses.push(status));
  let list;
  watchPages(db, "selected", {}, (latest) => {
    list = latest;
  });
  const shows = (texts, code) => until(() => list?.rows.map(({ text }) => text).join() === texts && list.error?.code === code);
  await shows("x1,x2");
  list.loadMore();
  await shows("x1,x2,x3");
  await service.mutate("select", { doc: "y" });
  await shows("y1,y2,y3");

  token = () => Promise.reject(new Error("offline"));
  await node.restart();
  await shows("y1,y2,y3", "not-sent");
  token = () => jwt();
  await shows("y1,y2,y3");
  token = () => null;
  await node.restart();
  await shows("", "unauthenticated");
  db.close();
  assert.deepEqual([...statuses.slice(0, 4), statuses.at(-1)], ["connecting", "connected", "reconnecting", "connected", "closed"]);
});

/** Runs a worker until `scenario` ends, and returns the codes of the errors that it reported. */
async function working(handler, scenario, options) {
  const [stop, errors] = [new AbortController(), []];
  const worker = service.work("sync", handler, { ...options, signal: stop.signal, onError: ({ code }) => errors.push(code) });
  await scenario();
  stop.abort();
  await worker;
  return errors;
}

await test("a handler that exceeds its time limit is aborted and releases its message", async () => {
  const signals = [];
  const handler = ({ body }, { signal }) => signals.push(signal) && body.text === "hang" && forever();
  for (const text of ["hang", "next"]) await service.mutate("send", { text, key: text });
  assert.deepEqual(await working(handler, () => until(() => signals.length === 2), { timeoutMs: 100 }), ["timeout"]);
  assert.deepEqual(signals.map(({ aborted }) => aborted), [true, false]);
  assert.match((await service.query("peek", { key: "hang" })).error, /time limit of 100 ms/);
});

await test("a message that replaces a leased one is delivered after it", async () => {
  const [seen, rename] = [[], (text) => service.mutate("send", { text, key: "issue", replace: true })];
  async function handler({ body }) {
    if (body.text === "old") await rename("new");
    seen.push(body.text);
  }
  await rename("old");
  assert.deepEqual(await working(handler, () => until(() => seen.length === 2), { concurrency: 2 }), []);
  assert.deepEqual(seen, ["old", "new"]);
});

await test("a completion without an acknowledgement commits and is reported", async () => {
  let done = 0;
  const handler = ({ body }, { complete }) => complete(body.text).then(() => done++);
  for (const text of ["finish", "forgetful"]) await service.mutate("send", { text });
  assert.deepEqual(await working(handler, () => until(() => done === 2)), ["not-acknowledged"]);
  assert.deepEqual(await service.query("history", { doc: "forgetful" }), ["done"]);
});

await test("a watch on a closed client reports that", async (t) => {
  const db = client(t, { token: secret("client") });
  db.close();
  db.watch("history", {}, assert.fail, { onError: assert.fail })();
  const error = await new Promise((onError) => db.watch("history", {}, assert.fail, { onError }));
  assert.equal(error.code, "closed");
});

service.close();

await test("a list reloads its rows after an unreadable cursor, and stops trying if none works", async (t) => {
  const db = client(t, { token: secret("client") });
  for (const text of "abcdefghi") await db.mutate("save", { doc: "long", text });
  await db.mutate("select", { doc: "long" });
  // Stands in for a node that cannot read the cursors that the list has so far.
  const unreadable = new Set();
  const cursors = [];
  let readsNone = false;
  const watch = (name, args, ...rest) => {
    cursors.push(args.cursor);
    const isBad = args.cursor && (readsNone || unreadable.delete(args.cursor));
    return db.watch(name, isBad ? { ...args, cursor: "unreadable" } : args, ...rest);
  };
  const seen = [];
  t.after(watchPages({ watch }, "selected", {}, (list) => seen.push(list)));
  const textOf = ({ rows }) => rows.map(({ text }) => text).join("");
  const shows = (text) => until(() => seen.at(-1)?.loading === false && textOf(seen.at(-1)) === text);
  for (const text of ["ab", "abcd"]) await shows(text).then(() => seen.at(-1).loadMore());
  await shows("abcdef");

  const before = seen.length;
  unreadable.add(cursors.at(-1));
  seen.at(-1).loadMore();
  await shows("abcdefgh");
  assert.equal(unreadable.size, 0);
  assert.ok(seen.slice(before).every((list) => !list.error && textOf(list).startsWith("abcdef")));

  readsNone = true;
  cursors.length = 0;
  seen.at(-1).loadMore();
  await shows("ab");
  assert.ok(seen.at(-1).hasMore && cursors.length <= 20, `${cursors.length} watches`);
});
