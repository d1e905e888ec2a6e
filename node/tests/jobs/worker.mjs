// The client's worker loop against a node that runs app.js. Usage: worker.mjs URL ADMIN_URL

import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../sdk/client/client.js";
import { until } from "../launcher.mjs";

const [url, adminUrl] = process.argv.slice(2);
setTimeout(() => assert.fail("the test is stuck"), 300_000).unref();
const calls = [];
const count = (method) => calls.filter((path) => path.endsWith(`mail.${method}`)).length;
const db = connect(url, {
  fetch(path, request) {
    calls.push(path);
    return fetch(path, request);
  },
});

await assert.rejects(db.work("nothing", assert.fail), { code: "unknown-function" });
await assert.rejects(db.work("mail", assert.fail, { concurrency: 0 }), /positive integer/);

/** Runs a worker until `scenario` ends, and returns the errors that it reported. */
async function working(options, handler, scenario) {
  const [stop, errors] = [new AbortController(), []];
  const onError = (error) => errors.push(error.code ?? error.message);
  const worker = db.work("mail", handler, { ...options, signal: stop.signal, onError });
  await scenario();
  stop.abort();
  await worker;
  return errors;
}
const finished = () => db.query("numbers", { kind: "finished" });

// An idle worker makes no claims. Failures are retried, and concurrency is bounded.
let running = 0;
async function flaky({ body, attempt }, { complete }) {
  assert.ok(++running <= 3);
  await sleep(5);
  running--;
  if (body.n === 4 && attempt === 1) throw new Error("bounced");
  await complete("finish");
}
const retried = await working({ concurrency: 3 }, flaky, async () => {
  await sleep(300);
  assert.equal(count("claim"), 0);
  await db.mutate("start", { from: 0, to: 20 });
  await until(async () => (await finished()).length >= 20);
});
assert.deepEqual(retried, ["bounced"]);
assert.deepEqual(await finished(), [...Array(20).keys()]);

// An abandoned message is picked up without polling. Its lease is renewed, and stopping the
// worker waits for the handler and the automatic acknowledgement.
await db.mutate("start", { from: 20, to: 21 });
await until(async () => (await db.mutate("claim", { leaseMs: 700 })).length > 0);
calls.length = 0;
const slow = () => until(() => count("extend") >= 4);
assert.deepEqual(await working({ leaseMs: 3_000 }, slow, () => until(() => count("extend") > 0)), []);
assert.ok(count("claim") <= 3, calls.join());
assert.equal(await db.query("mail.next"), null);

// The handler learns that its lease is lost, and can no longer commit.
let lost;
async function cancelled({ id }, { signal, complete }) {
  const aborted = once(signal, "abort");
  const body = JSON.stringify({ name: "mail", filter: { id } });
  await fetch(`${adminUrl}/v1/admin/jobs/cancel`, { method: "POST", body });
  lost = await aborted;
  await complete("finish");
}
await db.mutate("start", { from: 21, to: 22 });
assert.deepEqual(await working({ leaseMs: 600 }, cancelled, () => until(() => lost)), ["stale-lease"]);
assert.equal((await finished()).length, 20);

const idle = db.work("mail", assert.fail);
db.close();
await idle;
