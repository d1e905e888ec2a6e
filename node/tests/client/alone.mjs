// The client against answers that are made up here, in a time that passes only when told to.

import assert from "node:assert/strict";
import { connect } from "../../sdk/client/client.js";

const timers = new Map();
let now = 0;
let last = 0;
globalThis.setTimeout = (run, ms) => {
  timers.set(++last, { run, at: now + ms });
  return last;
};
globalThis.clearTimeout = (id) => timers.delete(id);
Date.now = () => now;

/** Lets everything happen that waits for no timer. */
const settle = () => new Promise((resolve) => setImmediate(resolve));

/** Lets time pass until `done`. */
async function until(what, done) {
  for (let i = 0; i < 1_000; i++) {
    await settle();
    if (done()) return;
    const next = [...timers].sort(([, a], [, b]) => a.at - b.at)[0];
    assert.ok(next, `never: ${what}`);
    timers.delete(next[0]);
    now = next[1].at;
    next[1].run();
  }
  assert.fail(`never: ${what}`);
}

function refusal(status, code, more = {}) {
  const problem = { title: "t", detail: "d", status, code, retryable: false, outcome: "not-applied" };
  return () => new Response(JSON.stringify({ ...problem, ...more }), { status });
}

const lost = () => Promise.reject(new TypeError("the connection broke"));

/** Never answers. */
const hangs = ({ signal }) =>
  new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

/** Streams that are open: what puts a frame in, what ends them. */
const streams = [];
const opens = ({ signal }) => {
  let control;
  const body = new ReadableStream({ start: (it) => (control = it) });
  signal.addEventListener("abort", () => control.error(signal.reason));
  const send = (event, data) =>
    control.enqueue(new TextEncoder().encode(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`));
  send("open", { watch: `w${streams.length}`, revision: 0 });
  streams.push({ send, end: () => control.close() });
  return new Response(body);
};

/** A client that gets these answers, the last one again and again, and what it asked. */
function client(...answers) {
  const asked = [];
  const fetch = async (url, { method, headers, body, signal }) => {
    const key = headers["idempotency-key"];
    asked.push({ at: now, method, path: new URL(url).pathname, key, body: JSON.parse(body) });
    return (answers.length > 1 ? answers.shift() : answers[0])({ signal });
  };
  return { db: connect("http://node", { fetch }), asked, answers };
}

const names = (queries) => queries.map((query) => query.name);

async function aRefusalDoesNotSayThatALostAttemptDidNotHappen() {
  for (const [status, code, outcome] of [
    [401, "unauthenticated", "unknown"],
    [410, "key-expired", "unknown"],
    // The receipts say so.
    [409, "fault:sold-out", "not-applied"],
    [422, "key-reused", "not-applied"],
  ]) {
    const { db, asked } = client(lost, refusal(status, code));
    let told;
    db.mutate("m").catch((error) => (told = error));
    await until("the call ends", () => told);
    assert.deepEqual([told.code, told.outcome, asked.length], [code, outcome, 2]);
    // A query changes nothing.
    const other = client(lost, refusal(status, code));
    told = undefined;
    other.db.query("q").catch((error) => (told = error));
    await until("the query ends", () => told);
    assert.equal(told.outcome, "not-applied");
  }
}

async function aRefusedWatchIsAskedForLessAndLessOften() {
  const pauses = async (answer, onError) => {
    const { db, asked } = client(answer);
    db.watch("q", {}, () => {}, { onError });
    await until("it is asked for again and again", () => asked.length === 10);
    db.close();
    return asked.slice(1).map(({ at }, i) => at - asked[i].at);
  };
  let errors = 0;
  const busy = refusal(503, "not-ready", { retryable: true });
  const soon = await pauses(busy, () => errors++);
  assert.ok(soon[0] <= 100 && soon.at(-1) >= 2_500 && soon.at(-1) <= 5_000, `${soon}`);
  assert.equal(new Set(soon).size, soon.length, "a part of each is random");
  const late = await pauses(refusal(401, "unauthenticated"), () => errors++);
  assert.ok(Math.min(...late) >= 5_000 && late.at(-1) >= 7_500, `${late}`);
  assert.equal(errors, 10, "once for each refusal");
}

async function aCallbackThatThrowsEndsNoWatch() {
  const { db } = client(refusal(401, "unauthenticated"), opens);
  const [seen, thrown] = [[], []];
  const listen = (error) => thrown.push(error.message);
  process.on("uncaughtException", listen);
  try {
    const onError = () => {
      throw new Error("of the page");
    };
    db.watch("q", {}, (value) => seen.push(value), { onError });
    const before = streams.length;
    await until("it is open", () => streams.length > before);
    streams.at(-1).send("step", { from: 0, to: 1, changes: [{ q: "1", etag: "e", value: 7 }] });
    await until("its result is there", () => seen.length > 0);
    // Whoever closes the client knows that its watches end.
    db.close();
    await until("it is reported", () => thrown.length > 0);
  } finally {
    process.off("uncaughtException", listen);
  }
  assert.deepEqual([seen, thrown], [[7], ["of the page"]]);
}

async function aChangeThatHangsHoldsNothingUp() {
  const { db, asked, answers } = client(opens, hangs, opens, hangs, opens);
  const begin = (name) => db.watch(name, {}, () => {});
  const sent = (count) => until(`request ${count}`, () => asked.length === count);
  // What begins and ends at a time goes together.
  begin("a");
  begin("b");
  begin("gone")();
  await sent(1);
  assert.deepEqual(names(asked[0].body.queries), ["a", "b"]);
  begin("c");
  await sent(2);
  assert.deepEqual([asked[1].method, names(asked[1].body.add)], ["PATCH", ["c"]]);
  // The stream ends, and the next one is told of a change all the same.
  const first = streams.length;
  streams.at(-1).end();
  await sent(3);
  assert.deepEqual(names(asked[2].body.queries), ["a", "b", "c"]);
  await until("the next is open", () => streams.length > first);
  begin("d");
  await sent(4);
  assert.equal(asked[3].path, `/v1/p/_/watch/w${first}`);
  // It is given up with the change that hangs, before it would count as silent.
  await sent(5);
  assert.ok(asked[4].at - asked[3].at < 20_000);
  assert.deepEqual(names(asked[4].body.queries), ["a", "b", "c", "d"]);
  assert.equal(answers.length, 1);
  db.close();
}

async function anAddressWhereNobodyListensIsToldSoon() {
  const refused = () => {
    const cause = Object.assign(new Error("connect ECONNREFUSED"), { code: "ECONNREFUSED" });
    return Promise.reject(new TypeError("fetch failed", { cause }));
  };
  const ended = async (db, call) => {
    const begun = now;
    let told;
    call(db).catch((error) => (told = error));
    await until("the call ends", () => told);
    assert.deepEqual([told.code, told.outcome], ["unreachable", "not-applied"]);
    return [now - begun, told.message];
  };
  for (const call of [(db) => db.query("q"), (db) => db.mutate("m")]) {
    const [took, message] = await ended(client(refused).db, call);
    assert.ok(took > 1_000 && took < 5_000, `${took}`);
    assert.equal(message, "cannot reach Flower at http://node: connect ECONNREFUSED");
    // A node that has answered before is starting again, more likely.
    const { db } = client(() => new Response("1"), refused);
    await db.query("q");
    const [later] = await ended(db, call);
    assert.ok(later > 50_000, `${later}`);
  }
}

async function nothingWasSentWhereAConnectionTimesOut() {
  const failed = (code, more) => Object.assign(new Error(code), { code, ...more });
  const each = ["ETIMEDOUT", "ECONNREFUSED"].map((code) => failed(code, { syscall: "connect" }));
  for (const cause of [
    failed("UND_ERR_CONNECT_TIMEOUT"),
    // A name with two addresses.
    failed("ETIMEDOUT", { errors: each }),
  ]) {
    const drops = () =>
      new Promise((_, reject) => {
        setTimeout(() => reject(new TypeError("fetch failed", { cause })), 10_000);
      });
    let told;
    client(drops).db.mutate("m").catch((error) => (told = error));
    await until("the call ends", () => told);
    assert.deepEqual([told.code, told.outcome], ["unreachable", "not-applied"]);
  }
}

async function aQueryIsGivenUpWhenItsTimeIsUp() {
  const busy = refusal(503, "no-quorum", { retryable: true });
  for (const [answers, code] of [
    [[hangs], "unreachable"],
    [[busy, hangs], "no-quorum"],
  ]) {
    const begun = now;
    let told;
    client(...answers).db.query("q", {}, { timeoutMs: 500 }).catch((error) => (told = error));
    await until("the call ends", () => told);
    assert.deepEqual([Math.round(now - begun), told.code], [500, code]);
  }
}

async function aCallThatIsGivenUpSaysByWhom() {
  // While it waits for an answer, and between attempts.
  for (const answer of [hangs, refusal(503, "no-quorum", { retryable: true })]) {
    for (const code of ["aborted", "closed"]) {
      const { db, asked } = client(answer);
      const own = new AbortController();
      let told;
      db.query("q", {}, { signal: own.signal }).catch((error) => (told = error));
      await until("it is asked", () => asked.length === 1);
      if (code === "closed") db.close();
      else own.abort();
      await until("the call ends", () => told);
      assert.deepEqual([told.code, told.outcome], [code, "not-applied"]);
    }
  }
}

async function aWatchThatFailsIsToldOnTheConsoleOnceForEachCause() {
  const said = [];
  const real = console.error;
  console.error = (text) => said.push(text);
  try {
    const wrong = client(refusal(401, "unauthenticated"));
    wrong.db.watch("a", {}, () => {});
    wrong.db.watch("b", {}, () => {});
    await until("it is asked for again", () => wrong.asked.length === 4);
    wrong.db.close();
    await settle();
    assert.deepEqual(said.splice(0), ["Flower: the watch stream failed: t: d"]);

    const nobody = client(lost);
    nobody.db.watch("a", {}, () => {});
    await until("it is tried for long", () => nobody.asked.length === 12);
    nobody.db.close();
    const why = "cannot reach Flower at http://node: the connection broke";
    assert.deepEqual(said.splice(0), [`Flower: the watch stream failed: ${why}`]);

    const { db } = client(opens);
    const before = streams.length;
    db.watch("tasksOf", { bord: 1 }, () => {});
    await until("it is open", () => streams.length > before);
    const fails = (detail) =>
      streams.at(-1).send("error", { q: "1", to: 1, problem: { title: "t", detail, code: "c" } });
    for (const detail of ["/bord", "/bord", "other"]) fails(detail);
    await until("both are said", () => said.length === 2);
    const begin = "Flower: watched query tasksOf failed: t: ";
    assert.deepEqual(said, [`${begin}/bord`, `${begin}other`]);
    db.close();
    await settle();
    assert.equal(said.length, 2, "an end that was asked for is no error");
  } finally {
    console.error = real;
  }
}

async function aRequestThatCannotBeMadeEndsItsCall() {
  const { db, asked } = client(lost);
  const wrong = await db.mutate("m", {}, { key: "\u043a\u043b\u044e\u0447" }).catch((error) => error);
  assert.deepEqual([wrong.code, wrong.outcome, asked.length], ["not-sent", "not-applied", 0]);
  let calls = 0;
  const token = () => {
    if (++calls > 1) throw new Error("logged out");
    return "t";
  };
  let told;
  const out = connect("http://node", { fetch: lost, token });
  out.mutate("m").catch((error) => (told = error));
  await until("the call ends", () => told);
  assert.deepEqual([told.code, told.outcome], ["not-sent", "unknown"], "the first one was sent");
}

async function anOnErrorMayWatchAgain() {
  const { db, asked } = client(refusal(401, "unauthenticated"));
  let told = 0;
  const again = () => {
    const stop = db.watch("q", {}, () => {}, {
      onError: () => {
        told++;
        stop();
        again();
      },
    });
  };
  again();
  await until("it is asked for again and again", () => asked.length === 5);
  assert.ok(told >= 4 && told <= 5, `${told}`);
  db.close();
}

async function aClientKeepsNothingOfItsCalls() {
  const held = new Set();
  const warnings = [];
  process.on("warning", (warning) => warnings.push(warning));
  const { any } = AbortSignal;
  const { addEventListener, removeEventListener } = EventTarget.prototype;
  AbortSignal.any = (signals) => {
    for (const signal of signals) held.add({ signal });
    return any.call(AbortSignal, signals);
  };
  AbortSignal.prototype.addEventListener = function (type, listener, options) {
    held.add(listener);
    addEventListener.call(this, type, listener, options);
  };
  AbortSignal.prototype.removeEventListener = function (type, listener, options) {
    held.delete(listener);
    removeEventListener.call(this, type, listener, options);
  };
  try {
    const { db, asked } = client(lost, () => new Response("1"));
    const { signal } = new AbortController();
    let result;
    db.query("q", {}, { signal }).then((value) => (result = value));
    await until("the second attempt is answered", () => result === 1);
    for (let i = 0; i < 1_000; i++) await db.query("q", {}, { signal });
    await Promise.all(Array.from({ length: 100 }, () => db.query("q", {}, { signal })));
    assert.deepEqual([asked.length, held.size], [1_102, 0]);
    await settle();
    assert.deepEqual(warnings, [], "however many there are at a time");
  } finally {
    AbortSignal.any = any;
    delete AbortSignal.prototype.addEventListener;
    delete AbortSignal.prototype.removeEventListener;
  }
}

async function aResultThatWasNotKeptIsNoNull() {
  const headers = { "flower-revision": "7", "flower-result": "not-kept" };
  const { db, asked } = client(lost, () => new Response("null", { headers }));
  let told;
  db.mutate("m", {}, { key: "k" }).catch((error) => (told = error));
  await until("the call ends", () => told);
  assert.deepEqual([told.code, told.outcome, told.key], ["result-not-kept", "applied", "k"]);
  assert.deepEqual([asked.length, db.revision], [2, 7]);
  const nothing = client(lost, () => new Response("null"));
  let result;
  nothing.db.mutate("m").then((value) => (result = value));
  await until("the call ends", () => result !== undefined);
  assert.equal(result, null);
}

async function aClockThatIsFarBehindStopsNoMutation() {
  const leader = 1_700_000_000_000;
  const old = refusal(410, "key-expired", { outcome: "unknown", data: { nowMs: leader } });
  const one = () => new Response("1");
  const { db, asked } = client(old, one, old, one);
  const madeAt = ({ key }) => parseInt(key.replace("-", "").slice(0, 12), 16);
  assert.deepEqual([await db.mutate("m"), await db.mutate("m")], [1, 1]);
  assert.deepEqual(asked.map(madeAt), [now, leader, now, leader]);
  // One of the caller's own may have run long ago, and so may one whose answer was lost.
  for (const [answers, options] of [[[old], { key: "k" }], [[lost, old], {}], [[old, old], {}]]) {
    const other = client(...answers);
    let told;
    other.db.mutate("m", {}, options).catch((error) => (told = error));
    await until("the call ends", () => told);
    assert.deepEqual([told.code, other.asked.length], ["key-expired", answers.length]);
  }
}

async function aWatchReportsALongOutageOnce() {
  const gateway = () => new Response("<html>", { status: 502 });
  for (const [answers, message] of [
    [[gateway], /HTTP status 502/],
    [[() => new Response("OK")], /HTTP status 200/],
    [[gateway, lost], /cannot reach Flower/],
    [[refusal(504, "timeout", { retryable: true })], /t: d/],
  ]) {
    const { db, asked } = client(...answers);
    const errors = [];
    db.watch("q", {}, () => {}, { onError: (error) => errors.push(error.message) });
    await until("it has retried for long", () => asked.length === 20);
    db.close();
    assert.equal(errors.length, 1);
    assert.match(errors[0], message);
  }
}

await aClockThatIsFarBehindStopsNoMutation();
await aClientKeepsNothingOfItsCalls();
await aResultThatWasNotKeptIsNoNull();
await aRequestThatCannotBeMadeEndsItsCall();
await anOnErrorMayWatchAgain();
await aRefusalDoesNotSayThatALostAttemptDidNotHappen();
await aRefusedWatchIsAskedForLessAndLessOften();
await aCallbackThatThrowsEndsNoWatch();
await aChangeThatHangsHoldsNothingUp();
await anAddressWhereNobodyListensIsToldSoon();
await nothingWasSentWhereAConnectionTimesOut();
await aQueryIsGivenUpWhenItsTimeIsUp();
await aCallThatIsGivenUpSaysByWhom();
await aWatchThatFailsIsToldOnTheConsoleOnceForEachCause();
await aWatchReportsALongOutageOnce();
for (const address of ["127.0.0.1:7700", "localhost:7700", ""]) {
  assert.throws(() => connect(address), /use http:\/\/host:port/);
}
console.log("done");
process.exit(0);
