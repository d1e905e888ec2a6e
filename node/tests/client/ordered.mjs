// An ordered client against real nodes, through a network that loses and delays requests.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { connect, uuidv7 } from "../../sdk/client/client.js";
import { until } from "./dev-cluster.mjs";
import { cluster, secret } from "./secure-cluster.mjs";
import { issuer, jwt } from "./tokens.mjs";

const nodes = await cluster([3, 1], { ...issuer, FLOWER_LIMIT_CALLER_RATE: "10000" });
await nodes[0].flower("deploy -", readFileSync(new URL("editor-app.js", import.meta.url)));
await nodes[0].flower("partition create acme --group 1");
const urls = nodes.slice(0, 3).map(({ url }) => url);
const userToken = jwt({ partition: ["_", "acme"] });
const client = (options, url = urls[1]) => connect(url, { userToken, ordered: true, ...options });
const history = (doc, partition = "_") => client({ partition }).query("history", { doc }, { read: "fresh" });
const numbers = (length) => Array.from({ length }, (_, n) => String(n));
const outcomes = async (calls) => (await Promise.allSettled(calls)).map(({ value, reason }) => value ?? reason.code);

/** A `fetch` that holds back its first request. `deliver` sends it after all. */
function delayFirst() {
  const network = {
    fetch(url, request) {
      if (network.deliver) return fetch(url, request);
      network.deliver = () => fetch(url, { ...request, signal: undefined });
      return new Promise((_, reject) => request.signal.addEventListener("abort", () => reject(request.signal.reason)));
    },
  };
  return network;
}

await test("calls share requests, also to a partition of another group", async () => {
  for (const partition of ["_", "acme"]) {
    let requests = 0;
    const db = client({ fetch: (...request) => ++requests && fetch(...request) }).partition(partition);
    const texts = numbers(120);
    assert.deepEqual(await Promise.all(texts.map((text) => db.mutate("save", { doc: "burst", text }))), texts);
    assert.ok(requests < 30, `${requests} requests`);
    assert.deepEqual(await db.query("history", { doc: "burst" }), texts);
  }
});

await test("a rejected call releases its successors", async () => {
  const db = client();
  const save = (text, options) => db.mutate("save", { doc: "rejected", text }, options);
  const stop = new AbortController();
  const calls = [save("a"), save(""), save(7), db.mutate("send"), db.mutate("no name"), save("b", { key: "a b" })];
  calls.push(save("c", { signal: stop.signal }), save("d"));
  stop.abort();
  const expected = ["a", "fault:empty", "invalid-args", "forbidden", "unknown-function", "malformed", "aborted", "d"];
  assert.deepEqual(await outcomes(calls), expected);
  assert.deepEqual(await history("rejected"), ["a", "d"]);
});

await test("an aborted call that arrives late does not commit", async () => {
  // Large arguments take another route to the leader.
  for (const [doc, partition, text] of [["late", "_", "old"], ["large", "_", "x".repeat(9_000)], ["late", "acme", "old"]]) {
    const [network, stop] = [delayFirst(), new AbortController()];
    const db = client({ fetch: network.fetch, partition });
    const old = db.mutate("save", { doc, text }, { signal: stop.signal }).catch((error) => error);
    await until(() => network.deliver);
    const next = db.mutate("save", { doc, text: "new" });
    stop.abort();
    const [{ code, outcome, key }] = await Promise.all([old, next]);
    assert.deepEqual([code, outcome], ["aborted", "unknown"]);
    assert.equal((await (await network.deliver()).json()).code, "cancelled");
    await assert.rejects(db.mutate("save", { doc, text }, { key }), { code: "cancelled", outcome: "not-applied" });
    assert.deepEqual(await history(doc, partition), ["new"]);
  }
});

await test("an aborted call can be retried at once with its key", async () => {
  const [network, stop] = [delayFirst(), new AbortController()];
  const [db, args] = [client({ fetch: network.fetch }), { doc: "retried", text: "a" }];
  const first = db.mutate("save", args, { signal: stop.signal }).catch((error) => error);
  await until(() => network.deliver);
  const waiting = db.mutate("save", { ...args, text: "impatient" }, { timeoutMs: 1 });
  await assert.rejects(waiting, { code: "timeout", outcome: "not-applied" });
  stop.abort();
  assert.equal(await db.mutate("save", args, { key: (await first).key }), "a");
  assert.deepEqual(await history("retried"), ["a"]);
});

await test("a token that has expired is renewed", async () => {
  let token = jwt({ exp: 1 });
  const renew = ({ refresh }) => {
    if (refresh) token = userToken;
    return token;
  };
  const db = client({ userToken: renew });
  assert.deepEqual(await outcomes(numbers(3).map((text) => db.mutate("save", { doc: "expired", text }))), numbers(3));
});

await test("without the batch route, calls go one at a time", async () => {
  const paths = [];
  const older = (url, request) => paths.push(url) && fetch(url.replace(/mutations$/, "missing"), request);
  const db = client({ fetch: older });
  await Promise.all(numbers(10).map((text) => db.mutate("save", { doc: "older", text })));
  assert.deepEqual(await history("older"), numbers(10));
  assert.equal(paths.length, 11);
});

await test("the node stops a batch at the first call without a receipt", async () => {
  const post = async (calls) => {
    const request = { method: "POST", headers: { authorization: `Bearer ${secret("client")}` }, body: JSON.stringify({ calls }) };
    return (await fetch(`${urls[0]}/v1/p/_/mutations`, request)).json();
  };
  const call = (text) => ({ name: "save", key: uuidv7(), args: { doc: "raw", text } });
  const { results } = await post([call(7), call("never")]);
  assert.deepEqual(results.map(({ status, problem }) => [status, problem.code]), [[400, "invalid-args"]]);
  for (const calls of [[], numbers(101).map(call), [call("never"), { name: "save", key: "" }]]) {
    assert.equal((await post(calls)).code, "malformed");
  }
  assert.deepEqual(await history("raw"), []);
});

await test("order survives lost requests, lost responses, late copies, aborts and a failover", async () => {
  let seed = 7;
  const random = (n) => {
    seed = (seed * 48_271) % 2_147_483_647;
    return seed % n;
  };
  const late = [];
  async function lossy(url, request) {
    const fate = random(6);
    if (late.length > 0 && random(2) === 0) await late.shift()();
    if (fate === 0) late.push(() => fetch(url, { ...request, signal: undefined }).catch(() => {}));
    const response = fate === 0 || (await fetch(url, request));
    if (fate <= 1) throw new TypeError("fetch failed");
    return response;
  }
  const db = client({ fetch: lossy }, urls);
  const [calls, aborts] = [[], []];
  for (const text of numbers(100)) {
    const stop = new AbortController();
    calls.push(db.mutate("save", { doc: "chaos", text }, { signal: stop.signal }).catch((error) => error));
    if (random(5) === 0) aborts.push(stop);
    if (random(3) === 0) await new Promise((resolve) => setTimeout(resolve, 30));
    if (random(3) === 0) aborts.shift()?.abort();
    if (text === "50") await Promise.all([calls[25], nodes[0].restart()]);
  }
  calls.push(db.mutate("save", { doc: "chaos", text: "100" }));
  const results = await Promise.all(calls);
  for (const deliver of late) await deliver();
  const stored = await history("chaos");
  assert.deepEqual(stored, numbers(101).filter((text) => stored.includes(text)));
  for (const [n, result] of results.entries()) {
    if (typeof result !== "string") assert.equal(result.code, "aborted");
    if (result.outcome !== "unknown") assert.equal(stored.includes(String(n)), typeof result === "string", `call ${n}`);
  }
  assert.deepEqual(db.connection, { status: "connected", pending: 0 });
});
