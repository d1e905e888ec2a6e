// A worker of all partitions, on two groups.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../sdk/client/client.js";
import { until } from "./dev-cluster.mjs";
import { cluster, secret } from "./secure-cluster.mjs";
import { issuer, jwt } from "./tokens.mjs";

const [first, second] = await cluster([1, 1], issuer);
await first.flower(
  "deploy -",
  `import { mutation, query, queue, t, table } from "@flower/sdk";
  table("done", { n: t.int() });
  export const mail = queue("mail", { body: { n: t.int() }, backoffMs: 1 });
  export const renamed = queue("hidden", { body: {} });
  export const send = mutation((tx, { count }) => { for (let n = 0; n < count; n++) mail.send(tx, { n }); });
  export const finish = mutation({ args: { lease: t.lease() } }, (tx, { lease }) => tx.done.insert(mail.ack(tx, lease)));
  export const done = query((db) => db.done.all().length);`,
);
for (const [name, group] of Object.entries({ busy: 0, near: 0, far: 1 })) await first.admin("partitions", () => ({ name, group }));
const db = connect(first.url, { token: secret("client") });
const send = (name, count) => db.partition(name).mutate("send", { count });
const reaches = (name, count) => until(async () => (await db.partition(name).query("done")) === count);

/** On a slow host, a claim can exceed the worker's time limit. Its messages are then delivered again. */
const isSlowClaim = (error, message) => error.code === "aborted" && message === undefined;

/** Runs a worker until `scenario` ends, and returns the codes of the errors that it reported. */
async function working(options, handler, scenario) {
  const [stop, errors] = [new AbortController(), []];
  const onError = (error, message) => isSlowClaim(error, message) || errors.push(error.code ?? error.message);
  const worker = db.work("mail", handler, { allPartitions: true, ...options, signal: stop.signal, onError });
  await Promise.race([worker, scenario(errors)]);
  stop.abort();
  await worker;
  return errors;
}
const finish = (_, { complete }) => complete("finish");

await test("a worker without the option keeps to its partition", async () => {
  await Promise.all([send("_", 1), send("near", 1)]);
  await working({ allPartitions: undefined }, finish, () => reaches("_", 1));
  assert.equal(await db.partition("near").query("done"), 0);
});

await test("partitions take turns with a backlog that is older", async () => {
  await send("busy", 30);
  await Promise.all([send("_", 2), send("near", 1), send("far", 2)]);
  const order = [];
  const handler = (message, context) => order.push(message.partition) && finish(message, context);
  assert.deepEqual(await working({}, handler, () => reaches("busy", 30)), []);
  for (const round of [order.slice(0, 4), order.slice(4, 8)]) assert.deepEqual(round.sort(), ["_", "busy", "far", "near"]);
  await Promise.all([reaches("_", 3), reaches("near", 2), reaches("far", 2)]);
});

await test("a new partition gets the next free slot, and concurrency is the total", async () => {
  await send("busy", 10);
  const held = [];
  let isOpen = false;
  async function handler(message, context) {
    if (!isOpen) await new Promise((release) => held.push({ ...message, release }));
    if (message.partition === "new" && message.attempt === 1) throw new Error("bounced");
    await finish(message, context);
  }
  const polls = [];
  const counting = (url, request) => {
    if (url.endsWith("/due")) polls.push(url);
    return fetch(url, request);
  };
  const [client, errors] = [connect(second.url, { token: secret("client"), fetch: counting }), []];
  const onError = (error, message) => isSlowClaim(error, message) || errors.push(message.partition);
  const worker = client.work("mail", handler, { allPartitions: true, concurrency: 3, onError });
  await until(() => held.length === 3);
  await first.admin("partitions", () => ({ name: "new", group: 1 }));
  await send("new", 1);
  polls.length = 0;
  await until(() => polls.length >= 2);
  assert.equal(held.length, 3);
  held[0].release();
  await until(() => held.length === 4);
  assert.equal(held[3].partition, "new");
  isOpen = true;
  for (const { release } of held) release();
  await Promise.all([reaches("new", 1), reaches("busy", 40)]);
  client.close();
  await worker;
  assert.deepEqual(errors, ["new"]);
});

await test("a group that is down holds up only its own partitions", async () => {
  await Promise.all([send("far", 1), send("near", 1)]);
  second.child.kill("SIGSTOP");
  const errors = await working({}, finish, async () => {
    await reaches("near", 3);
    second.child.kill("SIGCONT");
    await reaches("far", 3);
  });
  assert.deepEqual([...new Set(errors)], ["group-unavailable"]);
});

await test("it fails without the queue or the client token", async () => {
  const options = { allPartitions: true };
  for (const name of ["nothing", "renamed", "hidden"]) await assert.rejects(db.work(name, assert.fail, options), { code: "unknown-function" });
  await assert.rejects(db.work("mail", assert.fail, { allPartitions: "yes" }), /true or false/);
  await assert.rejects(connect(first.url, { userToken: jwt({}) }).work("mail", assert.fail, options), { code: "forbidden" });
  const due = (headers) => fetch(`${first.url}/v1/queues/mail/due`, { headers });
  assert.deepEqual([(await due({})).status, (await due({ authorization: `Bearer ${jwt({})}` })).status], [403, 403]);
});
