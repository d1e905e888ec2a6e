// `client.action` against scripted responses.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../sdk/client/client.js";

const problem = (status, code, fields) => () =>
  Response.json({ status, code, title: code, detail: code, retryable: false, outcome: "not-applied", ...fields }, { status });
const proxy = (status) => () => new Response("<html>", { status });
const broken = (cause) => () => Promise.reject(new TypeError("fetch failed", { cause }));
const ok = () => Response.json(7);

/** A client that gets these responses, and the requests that it has made. */
function scripted(responses, options) {
  const requests = [];
  const fetch = async (url, request) => responses[requests.push({ url, ...request }) - 1](request);
  return { db: connect("http://node.invalid", { fetch, ...options }), requests };
}

test("it is retried while it cannot have started", async () => {
  const { db, requests } = scripted([broken({ code: "ECONNREFUSED" }), problem(503, "overloaded", { retryable: true }), proxy(429), ok]);
  assert.equal(await db.partition("acme").action("send", { to: "ann" }), 7);
  assert.equal(requests.length, 4);
  const { url, method, body, headers } = requests[3];
  assert.deepEqual([url, method, body], ["http://node.invalid/v1/p/acme/a/send", "POST", '{"to":"ann"}']);
  assert.equal(headers["idempotency-key"], undefined);
});

test("it is not retried once it may have started", async () => {
  const uncertain = [problem(503, "no-quorum", { retryable: true, outcome: "unknown" }), problem(401, "token-expired", { outcome: "unknown" })];
  for (const response of [broken({ code: "ECONNRESET" }), proxy(502), proxy(504), proxy(200), ...uncertain]) {
    const { db, requests } = scripted([response, ok], { userToken: "a.b.c" });
    await assert.rejects(db.action("send"), { name: "FlowerError", outcome: "unknown" });
    assert.equal(requests.length, 1);
  }
});

test("a URL that fetch refuses leaves no write in doubt", async (t) => {
  const dispatcher = { dispatch: () => assert.fail("the request was sent") };
  for (const [url, message] of [["http://127.0.0.1:10080", /bad port/], ["http://ann:secret@127.0.0.1", /credentials/]]) {
    const db = connect(url, { fetch: (to, request) => fetch(to, { ...request, dispatcher }) });
    t.after(() => db.close());
    for (const method of ["action", "mutate"]) {
      await assert.rejects(db[method]("send", {}, { timeoutMs: 1 }), { code: "unreachable", outcome: "not-applied", message });
    }
  }
});

test("a signal ends the wait, and timeoutMs does not", async () => {
  const stop = new AbortController();
  const hang = ({ signal }) => new Promise((_, reject) => {
    signal.onabort = () => reject(signal.reason);
    setTimeout(() => stop.abort(), 50);
  });
  const { db, requests } = scripted([hang]);
  await assert.rejects(db.action("send", {}, { timeoutMs: 1, signal: stop.signal }), { code: "aborted", outcome: "unknown" });
  await assert.rejects(db.action("send", {}, { signal: stop.signal }), { code: "aborted", outcome: "not-applied" });
  await assert.rejects(db.action("send", {}, { key: "k" }), /no idempotency key/);
  await assert.rejects(db.action("send", { n: Number.NaN }), { code: "not-sent" });
  assert.equal(requests.length, 1);
});

test("the next query sees its writes", async () => {
  const { db, requests } = scripted([ok, () => Response.json(1, { headers: { "flower-revision": "9" } }), ok]);
  await db.action("send");
  await db.query("sent");
  await db.query("sent");
  assert.deepEqual(requests.slice(1).map(({ headers }) => headers["flower-read"]), ["fresh", "session; min=9"]);
});
