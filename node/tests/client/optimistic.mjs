// Optimistic updates against a real node, with requests, responses and the watch stream delayed at will.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, symlinkSync } from "node:fs";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { isDeepStrictEqual } from "node:util";
import { connect } from "../../sdk/client/client.js";
import { watchPages } from "../../sdk/client/pages.js";
import { start } from "../../sdk/testing.js";
import { binary, data, until } from "./dev-cluster.mjs";

const env = { FLOWER_LIMIT_WALL_MS: "60000" };
const app = await start(new URL("todo-app.js", import.meta.url), { binary, env });
after(app.stop);

/** A client for a new list. `hold(point)` delays "send TEXT", "respond TEXT" or "stream" until its result is called. */
function fixture(t, options) {
  const [list, gates] = [t.name, new Map()];
  const net = { offline: false, rejectsWatches: false, streams: 0, jitter: () => {} };
  const pass = (point) => Promise.all([gates.get(point), net.jitter()]);
  async function gated(url, request) {
    if (net.offline) throw new TypeError("offline", { cause: { code: "ENETUNREACH" } });
    if (net.rejectsWatches && url.includes("/watch?")) return new Response("<html>", { status: 400 });
    const { text } = JSON.parse(request.body);
    await pass(`send ${text}`);
    const response = await fetch(url, request);
    await pass(`respond ${text}`);
    if (!url.includes("/watch?")) return response;
    net.streams++;
    const delayed = new TransformStream({
      start(stream) {
        net.cut = () => stream.error(new Error("cut"));
      },
      transform: (chunk, stream) => pass("stream").then(() => stream.enqueue(chunk)),
    });
    return new Response(response.body.pipeThrough(delayed), response);
  }
  const db = connect(app.url, { fetch: gated, ...options });
  t.after(() => db.close());
  const hold = (point) => {
    let release;
    gates.set(point, new Promise((resolve) => (release = resolve)));
    return release;
  };
  const optimistic = (text) => ({
    texts: (rows, args) => (args.list === list ? [...rows, `${text}?`] : rows),
    paged: (page, { cursor }) => (cursor ? page : { ...page, rows: [{ text: `${text}?` }, ...page.rows] }),
  });
  /** Records a watch's results. `becomes` waits for one. */
  function record(name, args = { list }) {
    const seen = [];
    db.watch(name, args, (value) => seen.push(`${value}`), { onError: ({ code }) => seen.push(code) });
    return { seen, becomes: (value) => until(() => seen.at(-1) === value) };
  }
  const add = (text, more) => db.mutate("add", { list, text }, { optimistic: optimistic(text), ...more });
  const addElsewhere = (text) => app.client.mutate("add", { list, text });
  return { db, list, net, hold, optimistic, record, add, addElsewhere };
}

test("the response arrives before the watch result", async (t) => {
  const { hold, record, add } = fixture(t);
  const [texts, other] = [record("texts"), record("texts", { list: "other" })];
  await Promise.all([texts.becomes(""), other.becomes("")]);
  const release = hold("stream");
  const call = add("a");
  assert.deepEqual(texts.seen, ["", "a?"]);
  await call;
  assert.deepEqual(texts.seen, ["", "a?"]);
  release();
  await texts.becomes("a");
  assert.deepEqual([texts.seen, other.seen], [["", "a?", "a"], [""]]);
});

test("the watch result arrives before the response", async (t) => {
  const { hold, list, record, add } = fixture(t);
  const [texts, count] = [record("texts"), record("count")];
  await Promise.all([texts.becomes(""), count.becomes("0")]);
  const release = hold("respond a");
  const call = add("a");
  await count.becomes("1");
  // Only an equal watch has a result from before the mutation.
  const [equal, late] = [record("texts"), record("texts", { list, late: true })];
  await record("count", { list, late: true }).becomes("1");
  assert.deepEqual([texts.seen, equal.seen, late.seen], [["", "a?"], ["a?"], []]);
  release();
  await call;
  assert.deepEqual([texts.seen, equal.seen, late.seen], [["", "a?", "a"], ["a?", "a"], ["a"]]);
});

test("a failure or an abort rolls back only its own update", async (t) => {
  const { hold, record, add, addElsewhere } = fixture(t);
  const [texts, count] = [record("texts"), record("count")];
  await texts.becomes("");
  const [sendBad, sendB, sendC] = ["bad", "b", "c"].map((text) => hold(`send ${text}`));
  const stop = new AbortController();
  const [bad, b, c] = [add("bad"), add("b"), add("c", { signal: stop.signal })];
  await addElsewhere("x");
  await count.becomes("1");
  sendBad();
  await assert.rejects(bad, { code: "fault:bad" });
  stop.abort();
  sendC();
  await assert.rejects(c, { code: "aborted" });
  sendB();
  await b;
  await texts.becomes("x,b");
  assert.deepEqual(texts.seen.slice(0, 6), ["", "bad?", "bad?,b?", "bad?,b?,c?", "b?,c?", "b?"]);
});

test("an update goes away if its mutation changes nothing", async (t) => {
  const { db, net, record, add } = fixture(t);
  const texts = record("texts");
  await texts.becomes("");
  const statuses = new Set();
  db.onConnectionChange(({ status }) => statuses.add(status));
  await add("skipped");
  await texts.becomes("");
  assert.deepEqual([texts.seen, net.streams, [...statuses]], [["", "skipped?", ""], 2, ["connected"]]);
});

test("a rollback does not bring back the result of a query that has failed", async (t) => {
  const { hold, record, add, addElsewhere } = fixture(t);
  const texts = record("texts");
  await texts.becomes("");
  const release = hold("send bad");
  const call = add("bad");
  await addElsewhere("lock");
  await texts.becomes("fault:locked");
  release();
  await assert.rejects(call);
  assert.deepEqual(texts.seen, ["", "bad?", "fault:locked"]);
});

test("updates apply offline, and commit in order afterwards", async (t) => {
  const { db, net, record, add } = fixture(t, { ordered: true });
  const texts = record("texts");
  await texts.becomes("");
  net.offline = true;
  net.cut();
  await until(() => db.connection.status === "reconnecting");
  const calls = Promise.allSettled(["a", "bad", "b"].map((text) => add(text)));
  assert.equal(texts.seen.at(-1), "a?,bad?,b?");
  await sleep(200);
  net.offline = false;
  assert.deepEqual((await calls).map(({ status }) => status), ["fulfilled", "rejected", "fulfilled"]);
  await texts.becomes("a,b");
  for (const rows of texts.seen.slice(3)) assert.match(rows, /^a\??,(bad\?,)?b\??$/);
});

test("pages show a row once, also when more are loaded meanwhile", async (t) => {
  const { db, list, hold, record, add, addElsewhere } = fixture(t);
  for (const text of "abc") await addElsewhere(text);
  const [seen, count] = [[], record("count")];
  let latest;
  watchPages(db, "paged", { list }, (state) => {
    latest = state;
    const rows = `${state.rows.map(({ text }) => text)}`;
    if (rows !== seen.at(-1)) seen.push(rows);
  });
  await until(() => seen.at(-1) === "a,b");
  const release = hold("respond d");
  const call = add("d");
  await count.becomes("4");
  latest.loadMore();
  await record("count").becomes("4");
  release();
  await call;
  await until(() => !latest.loading);
  assert.deepEqual(seen, ["a,b", "d?,a,b", "a,b,c,d"]);
});

test("during a reported outage, a list shows updates and keeps its error", async (t) => {
  const { db, list, net, hold, add, addElsewhere } = fixture(t);
  await addElsewhere("a");
  let latest;
  watchPages(db, "paged", { list }, ({ rows, error }) => (latest = `${rows.map(({ text }) => text)} ${error?.code}`));
  await until(() => latest === "a undefined");
  net.rejectsWatches = true;
  net.cut();
  await until(() => latest === "a unreachable");
  const release = hold("send bad");
  const call = add("bad");
  await until(() => latest === "bad?,a unreachable");
  release();
  await assert.rejects(call);
  await until(() => latest === "a unreachable");
});

for (const ordered of [false, true]) {
  test(`under random delays, every result has each call once (ordered: ${ordered})`, async (t) => {
    const { db, list, net, add, addElsewhere } = fixture(t, { ordered });
    const [called, calls, wrong] = [[], [], []];
    let latest;
    db.watch("texts", { list }, (rows) => {
      latest = rows;
      const own = rows.filter((text) => text.startsWith("own")).map((text) => text.replace("?", ""));
      if (!isDeepStrictEqual(ordered ? own : own.sort(), called)) wrong.push(rows);
    });
    await until(() => latest);
    net.jitter = () => sleep(30 * Math.random() ** 3);
    for (let n = 100; n < 160; n++) {
      called.push(`own${n}`);
      calls.push(add(`own${n}`));
      if (n % 5 === 0) calls.push(assert.rejects(add(`bad${n}`)), addElsewhere(`other${n}`));
      await sleep(20 * Math.random());
    }
    await Promise.all(calls);
    const stored = await app.client.query("texts", { list }, { read: "fresh" });
    await until(() => isDeepStrictEqual(latest, stored));
    assert.deepEqual(wrong, []);
  });
}

test("invalid updates are rejected before the call", async (t) => {
  const { db, list, add } = fixture(t);
  for (const optimistic of [() => {}, { texts: [] }, "texts"]) await assert.rejects(add("a", { optimistic }), /optimistic must be/);
  assert.deepEqual([await db.query("texts", { list }), db.connection.pending], [[], 0]);
});

test("the React hooks show updates, rollbacks and actions", async (t) => {
  const here = (path) => fileURLToPath(new URL(path, import.meta.url));
  symlinkSync(`${execFileSync(here("../npm/install"), { encoding: "utf8" }).trim()}/node_modules`, `${data}/node_modules`);
  cpSync(here("../../sdk/client"), `${data}/client`, { recursive: true });
  const require = createRequire(`${data}/`);
  const [{ createElement }, { createRoot }] = [require("react"), require("react-dom/client")];
  const { FlowerProvider, useAction, useMutation, useQuery } = await import(`${data}/client/react.js`);
  const { db, list, hold, optimistic } = fixture(t);

  let hooks;
  function Probe() {
    const add = useMutation("add", { optimistic: ({ text }) => optimistic(text) });
    hooks = { add, later: useAction("addLater"), texts: useQuery("texts", { list }) };
    return null;
  }
  // A tree without elements needs only this much of the DOM.
  globalThis.window = { HTMLIFrameElement: class {} };
  const root = createRoot({ nodeType: 1, tagName: "div", ownerDocument: null, addEventListener() {} });
  root.render(createElement(FlowerProvider, { client: db }, createElement(Probe)));
  const shows = (rows) => until(() => `${hooks?.texts.data}` === rows);
  await shows("");
  const { mutate } = hooks.add;

  const release = hold("send bad");
  mutate({ list, text: "bad" });
  await shows("bad?");
  assert.equal(hooks.add.pending, true);
  release();
  await shows("");
  await until(() => hooks.add.error?.code === "fault:bad" && !hooks.add.pending);
  await mutate({ list, text: "a" });
  await shows("a");
  assert.deepEqual([hooks.add.mutate, hooks.add.error], [mutate, undefined]);

  await hooks.later.run({ list, text: "b" });
  await shows("a,b");
  hooks.later.run({ list, text: "bad" });
  await until(() => hooks.later.error?.code === "fault:bad" && !hooks.later.pending);
  root.unmount();
});
