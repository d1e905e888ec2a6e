// What anonymous visitors can learn and hold, and the tokens and proxies that end users come with.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { connect, tenantPartition, uuidv7 } from "../../sdk/client/client.js";
import { until } from "./dev-cluster.mjs";
import { cluster, secret } from "./secure-cluster.mjs";
import { issuer, jwt } from "./tokens.mjs";

const [node, other] = await cluster([1, 1], { ...issuer, FLOWER_LIMIT_WATCHES: "32" });
const deploy = (file) => node.flower("deploy -", readFileSync(new URL(file, import.meta.url)));
await deploy("editor-app.js");
for (const [name, group] of [["near", 0], ["far", 1], ["other", 1]]) await node.flower(`partition create ${name} --group ${group}`);

function send(path, { token, body, url = node.url, method = body ? "POST" : "GET", headers } = {}) {
  const all = { ...(token && { authorization: `Bearer ${token}` }), ...headers };
  return fetch(`${url}/v1/p/${path}`, { method, headers: all, body: JSON.stringify(body) });
}
const watch = (partition, name, options) => send(`${partition}/watch`, { body: { queries: [{ name }] }, ...options });

await test("a denied request gets the same response whether or not the partition exists", async () => {
  const key = uuidv7();
  const headers = { "flower-request-id": "same", "idempotency-key": key };
  for (const [path, options] of [
    ["q/me"],
    ["q/a%20b"],
    ["q/me?args=x"],
    ["q/me", { headers: { ...headers, "flower-read": "session; min=99999999" } }],
    ["m/save", { body: [] }],
    ["m/__receipts.cancel", { body: { name: "save", args: {} } }],
    ["mutations", { body: { calls: [{ name: "save", key }] } }],
    [`receipts/${key}`],
    ["watch", { body: { queries: [{ name: "me" }] } }],
    ["watch", { body: { queries: [] } }],
    ["watch", { body: [] }],
    ["watch/1", { method: "PATCH", body: {} }],
  ]) {
    const seen = new Set();
    for (const { url } of [node, other]) {
      for (const partition of ["near", "far", "nobody"]) {
        const response = await send(`${partition}/${path}`, { url, headers, ...options });
        seen.add([response.status, ...response.headers.keys(), await response.text()].join());
      }
    }
    assert.equal(seen.size, 1, `${path}: ${[...seen].join("\n")}`);
  }
  assert.equal((await send("nobody/q/me")).status, 401);
  assert.equal((await send("nobody/q/me", { token: jwt() })).status, 403);
  assert.equal((await send("nobody/q/me", { token: secret("client") })).status, 404);
});

await test("a stream needs a permitted query, and the client asks again when it gets one", async () => {
  assert.equal((await watch("_", "me")).status, 401);
  assert.equal((await watch("_", "peek", { token: jwt() })).status, 403);
  const [db, seen] = [connect(node.url, { userToken: jwt() }), []];
  db.watch("peek", {}, assert.fail, { onError: ({ code }) => seen.push(code) });
  await until(() => seen.includes("forbidden"));
  db.watch("me", {}, (id) => seen.push(id), { onError: assert.fail });
  await until(() => seen.includes("alice"));
  db.close();
});

await test("no tenant takes every watch slot, or all the memory for watched queries", async () => {
  await deploy("users-app.js");
  const held = [];
  async function fill(open) {
    for (;;) {
      const response = await open();
      if (!response.ok) return (await response.json()).code;
      held.push(response);
    }
  }
  for (const [partition, neighbour, args] of [["near", "_"], ["far", "other"], ["near", "_", { text: "x".repeat(900_000) }]]) {
    const open = (token, name = partition) => send(`${name}/watch`, { token, body: { queries: [{ name: "me", args }] } });
    assert.equal(await fill(() => open()), "overloaded");
    for (const token of [jwt({ partition: neighbour }), secret("client")]) {
      held.push(await open(token, neighbour));
      assert.equal(held.at(-1).status, 200);
    }
    assert.match(held[0].headers.get("cache-control"), /no-transform/);
    for (const response of held.splice(0)) await response.body.cancel();
    await until(async () => (await node.metric("flower_watches")) + (await other.metric("flower_watches")) === 0);
  }
});

await test("the client port reports readiness", async () => {
  for (const path of ["/", "/readyz"]) assert.equal((await fetch(node.url + path)).status, 200);
});

await test("tokens of common providers are accepted", async () => {
  node.env = {
    ...issuer,
    FLOWER_JWT_AUDIENCE_CLAIM: "client_id",
    FLOWER_JWT_EXTRA_AUDIENCES: "ios, android",
    FLOWER_JWT_PARTITION_CLAIM: "o.id",
    FLOWER_JWT_ESCAPE_PARTITIONS: "true",
  };
  await node.restart();
  const status = async (partition, claims) => (await send(`${partition}/q/me`, { token: jwt({ aud: undefined, client_id: "app", ...claims }) })).status;
  assert.equal(await status("_", { client_id: "android" }), 200);
  assert.equal(await status("_", { o: { id: null } }), 200);
  for (const client_id of [undefined, "other", [], 7]) assert.equal(await status("_", { aud: "app", client_id }), 401);
  const ids = ["org_Ab12", "org_ab12", "org_a-b12", "_", "Zoë|7", randomUUID()];
  for (const id of ids) {
    await node.flower(`partition create ${tenantPartition(id)} --group 0`);
    for (const own of ids) assert.equal(await status(tenantPartition(id), { o: { id: own } }), own === id ? 200 : 403, id);
    assert.equal(await status("_", { o: { id } }), 403);
  }
});

await test("a token with 200 groups reaches another group's node", async () => {
  node.env = issuer;
  await node.restart();
  const token = jwt({ partition: "far", groups: Array.from({ length: 200 }, () => randomUUID()), padding: "x".repeat(1_500) });
  assert.equal((await connect(node.url, { userToken: token, partition: "far" }).mutate("stamp")).id, "alice");
});

await test("visitors behind two proxies have their own quotas", async () => {
  node.env = { ...issuer, FLOWER_CLIENT_ADDRESS_HEADER: "X-Forwarded-For", FLOWER_CLIENT_ADDRESS_HOPS: "2", FLOWER_LIMIT_CALLER_RATE: "1" };
  await node.restart();
  const from = async (address) => (await send("_/q/me", { headers: { "x-forwarded-for": `${randomUUID()}, ${address}, 192.0.2.99` } })).status;
  await until(async () => (await from("192.0.2.1")) === 429);
  assert.equal(await from("192.0.2.2"), 200);
});
