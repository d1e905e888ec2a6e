// The client against a local HTTP server that responds the way proxies do.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { connect } from "../../sdk/client/client.js";

/** The next responses; the last one repeats. */
let responses = [];
let requests = 0;
const server = createServer((request, response) => {
  requests++;
  const [status, type, body] = responses.length > 1 ? responses.shift() : responses[0];
  request.resume().on("end", () => response.writeHead(status, { "content-type": type }).end(body));
});
await once(server.listen(0, "127.0.0.1"), "listening");
const url = `http://127.0.0.1:${server.address().port}`;
const db = connect(url);
const html = (status) => [status, "text/html", "<html></html>"];

async function watchError(args) {
  const watching = connect(url);
  const error = await new Promise((onError) => watching.watch("q", args, assert.fail, { onError }));
  watching.close();
  return error;
}

// A permanent rejection ends a call after one attempt, and a watch reports it.
const gatewayJson = [403, "application/json", '{"code":"Forbidden"}'];
for (const response of [...[400, 401, 403, 405, 413, 431, 501].map(html), gatewayJson]) {
  [responses, requests] = [[response], 0];
  const message = new RegExp(`HTTP status ${response[0]}`);
  await assert.rejects(db.mutate("m"), { code: "unreachable", outcome: "not-applied", message });
  await assert.rejects(db.query("q"), { message });
  assert.equal(requests, 2);
  assert.match((await watchError({})).message, message);
}

// Other responses are retried until the timeout. A rejection does not clear earlier doubt.
for (const [statuses, outcome] of [
  [[404], "not-applied"],
  [[429], "not-applied"],
  [[500], "unknown"],
  [[502, 413], "unknown"],
  [[200], "unknown"],
]) {
  responses = statuses.map(html);
  await assert.rejects(db.mutate("m", {}, { timeoutMs: 150, key: "k" }), { outcome, key: "k" });
}
assert.match((await watchError({})).message, /HTTP status 200/);

// A mutation in doubt outlasts an outage behind the proxy.
responses = [html(502), html(504), [200, "application/json", "7"]];
assert.equal(await db.mutate("m", {}, { timeoutMs: 1 }), 7);

// Arguments that JSON would change are never sent.
requests = 0;
const lossy = [Number.NaN, 1 / 0, new Set([1]), new Map(), new Date("x"), Promise.resolve(), 1n];
for (const value of [...lossy, () => 1, /x/, new Uint8Array(1), new FormData(), new Blob(["x"])]) {
  const expected = { code: "not-sent", outcome: "not-applied", message: /'value' is/ };
  await assert.rejects(db.mutate("m", { nested: [{ value }] }), expected);
  await assert.rejects(db.query("q", { value }), expected);
  assert.match((await watchError({ value })).message, expected.message);
}
await assert.rejects(db.mutate("m", {}, { idempotencyKey: "k" }), /expected key/);
await assert.rejects(db.mutate("m", {}, "k"), /must be an object/);
await assert.rejects(db.query("q", {}, { timeoutMs: "5s" }), /must be a number/);
assert.throws(() => db.watch("q", () => {}), /onValue must be a function/);
assert.equal(requests, 0);
assert.equal(await db.query("q", { at: new Date(0), absent: undefined, empty: {}, none: null }), 7);

db.close();
server.close();
server.closeAllConnections();
