// What other tenants and outsiders can use up or learn, and what the operator is told about a proxy.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { get } from "node:http";
import { isIP } from "node:net";
import { test } from "node:test";
import { connect } from "../../sdk/client/client.js";
import { data, until } from "./dev-cluster.mjs";
import { cluster, secret } from "./secure-cluster.mjs";
import { issuer, jwt } from "./tokens.mjs";

const APP = `
import { action, derived, endpoint, fault, files, mutation, query, t, table } from "@flower/sdk";

const fail = ({ name = "Error", suffix = "" }) => {
  throw name === "fault" ? fault("full", { message: "no rooms left" }) : Object.assign(new Error("hunter2" + suffix), { name });
};
const strict = (rows, name) =>
  derived(name + "Checked", { id: t.id(rows) }, t.bool(), (db, { id }) => fail(db[name].get(id)), { materialize: { each: rows }, onError: "reject" });
const booked = strict(table("bookings", { name: t.text() }), "bookings");
strict(files("scans", { maxBytes: 100, upload: "anyone" }), "scans");
const broken = derived("broken", { suffix: t.text() }, t.bool(), (db, key) => fail(key));
table("seats", { n: t.int() }, { indexes: { byN: { on: ["n"], unique: true } } });
files("photos", { maxBytes: 20_000_000, upload: "users", read: "users" });
files("logos", { maxBytes: 100, read: "anyone" });
files("ruled", { maxBytes: 100, upload: (caller, file) => fail(file) });

const open = { args: { name: t.text().optional(), suffix: t.text().optional(), read: t.bool().optional() }, allow: "anyone" };
export const book = mutation(open, (tx, { name = "Error", read }) => {
  const id = tx.bookings.insert({ name });
  return read ? tx.get(booked, { id }) : id;
});
export const twice = mutation(open, (tx) => [tx.seats.insert({ n: 1 }), tx.seats.insert({ n: 1 })]);
export const read = query(open, (db, key) => db.get(broken, key));
export const ask = query(open, (db, args) => fail(args));
export const act = action(open, (ctx, args) => fail(args));
export const relay = action(open, (ctx) => ctx.mutation(book, {}));
export const hook = endpoint(() => fail({ name: "UniqueError" }));
export const ping = query({ allow: "users" }, () => 1);
export const address = endpoint({ path: "/" }, (ctx) => new Response(ctx.clientAddress));
export const typed = endpoint((ctx, request) => new Response("", { headers: { "content-type": request.headers.get("accept") } }));
`;

const proxy = { FLOWER_CLIENT_ADDRESS_HEADER: "Forwarded", FLOWER_CLIENT_ADDRESS_HOPS: "2", FLOWER_LIMIT_CALLER_RATE: "10000" };
const [node, other] = await cluster([1, 1], { ...issuer, ...proxy, FLOWER_FILES_URL: `file://${data}/files` });
const deployed = await node.flower("deploy - --output=json", APP);
for (const name of ["busy", "quiet", "limited"]) await node.flower(`partition create ${name} --group 1`);

const user = (partition, sub = "ann") => connect(node.url, { partition, userToken: jwt({ partition, sub }) });
const service = connect(node.url, { token: secret("client") });
const failure = (call) => call.then(assert.fail, ({ problem }) => problem);

await test("end users get an exception's code, and its text goes to the log", async (t) => {
  const ann = user("quiet");
  for (const db of [ann, connect(node.url)]) {
    t.after(() => db.close());
    const limit = { suffix: " (FLOWER_LIMIT_GAS)" };
    for (const [code, call] of [
      ["derived-rejected", () => db.mutate("book")],
      ["derived-rejected", () => db.mutate("book", { read: true })],
      ["derived-rejected", () => db.upload("scans", "x")],
      ["budget", () => db.query("read", limit)],
      ["budget", () => new Promise((resolve, onError) => db.watch("read", limit, resolve, { onError }))],
      ["internal", () => db.query("read", { suffix: "" })],
      ["internal", () => db.action("relay")],
      ["unique-violation", () => db.query("ask", { name: "UniqueError" })],
      ["unique-violation", () => ann.upload("ruled", "x", { name: "UniqueError" })],
      ["row-referenced", () => db.action("act", { name: "RestrictError" })],
    ]) {
      const problem = await failure(call());
      assert.equal(problem.code, code, String(call));
      assert.doesNotMatch(JSON.stringify(problem), /hunter2/, String(call));
    }
    assert.match((await failure(db.mutate("book", { name: "fault" }))).detail, /no rooms left/);
    assert.match((await failure(db.mutate("twice"))).detail, /another row already has the same n/);
  }
  assert.doesNotMatch(await (await fetch(`${node.url}/v1/p/quiet/http/hook`)).text(), /hunter2/);
  assert.match(JSON.stringify(await other.admin("logs?function=book")), /hunter2/);
  assert.match((await failure(service.mutate("book"))).detail, /hunter2/);
});

await test("an outsider's refused requests use up none of a tenant's calls", async () => {
  const [photo, logo] = await Promise.all(["photos", "logos"].map((kind) => service.partition("limited").upload(kind, "x")));
  await node.flower("partition quota limited --calls-per-second 1");
  const requests = [
    ...[`files/photos/${photo}`, `files/photos/${photo}?grant=x`, "files/logos/none", "files/none/none", "http/none", "http/act", "q/ping"].map((path) => [path]),
    ...["files/photos", "files/photos?check", `files/photos/${photo}/link`, "m/none", "a/none"].map((path) => [path, ""]),
    ["watch", '{"queries":[{"name":"ping"}]}'],
    ["mutations", JSON.stringify({ calls: [{ name: "none", key: randomUUID() }] })],
  ];
  for (const { url } of [node, other]) {
    for (const headers of [{}, { authorization: `Bearer ${jwt({ partition: "busy" })}` }]) {
      for (const [path, body] of requests) {
        const send = async () => (await fetch(`${url}/v1/p/limited/${path}`, { method: body === undefined ? "GET" : "POST", headers, body })).text();
        for (const text of await Promise.all([send(), send()])) assert.match(text, /"status":40[134]/, path);
      }
    }
  }
  assert.equal((await fetch(`${node.url}/v1/p/limited/files/logos/${logo}`)).status, 200);
  const downloads = () => Promise.all([1, 2, 3].map(() => fetch(`${node.url}/v1/p/limited/files/logos/${logo}`)));
  await until(async () => (await downloads()).some(({ status }) => status === 429));
});

await test("a tenant's slow uploads leave room for other tenants", async () => {
  const stop = new AbortController();
  const refused = [];
  // The node has 222 slots, of which one tenant gets 195.
  for (let n = 0; n < 230; n++) {
    const headers = { authorization: `Bearer ${jwt({ partition: "busy", sub: `user${n}` })}` };
    const body = new ReadableStream({ start: (controller) => controller.enqueue(new Uint8Array(1)) });
    const sent = fetch(`${node.url}/v1/p/busy/files/photos`, { method: "POST", headers, body, duplex: "half", signal: stop.signal });
    sent.then(({ status }) => refused.push(status)).catch(() => {});
  }
  await until(() => refused.filter((status) => status === 429).length >= 230 - 195);
  await user("quiet").upload("photos", "hello", { timeoutMs: 0 });
  stop.abort();
  await user("busy").upload("photos", "hello");
});

await test("only audio, video and PDF leave the sandbox", async () => {
  const shown = ["audio/wav", "video/webm", "application/pdf"];
  for (const type of [...shown, "text/html", "image/svg+xml", "video/a+xml", "video/mp4;a=b, text/html"]) {
    const responses = [await fetch(`${node.url}/v1/p/_/http/typed`, { headers: { accept: type } })];
    if (!type.includes(",")) responses.push(await service.download("logos", await service.upload("logos", "x", { type })));
    for (const { headers } of responses) {
      assert.equal(headers.get("content-security-policy"), shown.includes(type) ? null : "sandbox", type);
      assert.equal(headers.get("x-content-type-options"), "nosniff");
    }
  }
});

const addressOf = (forwarded) => new Promise((resolve) => get(node.url, { headers: { forwarded } }, (response) => response.on("data", resolve))).then(String);

await test("Forwarded is parsed, and an unusable header is counted", async () => {
  const fallbacks = () => node.metric("flower_client_address_fallbacks_total");
  const before = await fallbacks();
  for (const [element, address] of [
    ["for=192.0.2.1;proto=https", "192.0.2.1"],
    ['by=_a; For="192.0.2.1:80"', "192.0.2.1"],
    ['for="[2001:db8::1]"', "2001:db8::1"],
    ['for="[2001:db8::1]:443"', "2001:db8::1"],
    ['for=192.0.2.1;host="a,for=192.0.2.66;b"', "192.0.2.1"],
  ]) {
    assert.equal(await addressOf(`${element}, for=192.0.2.99`), address);
    assert.equal(await addressOf([element, "for=192.0.2.99"]), address);
  }
  const unusable = ["", "for=unknown,", "for=_hidden,", "proto=https,", "for=192.0.2.1;for=192.0.2.66,", 'for=192.0.2.1;host="a,for=192.0.2.66;b=\\"",'];
  for (const start of unusable) assert.equal(await addressOf(`${start}for=192.0.2.99`), "127.0.0.1", start);
  assert.equal((await fallbacks()) - before, unusable.length);
});

await test("fuzz: nothing that a client sends changes the address that its proxy reports", async () => {
  const pieces = ['"', "\\", ",", ";", "=", "[", "]", ":", " ", "é", "for=", "192.0.2.66"];
  let seed = 62;
  const piece = () => {
    seed = (seed * 48_271) % 2_147_483_647;
    return pieces[seed % pieces.length];
  };
  for (let n = 0; n < 100; n++) {
    const junk = Array.from({ length: n % 12 }, piece).join("");
    assert.equal(await addressOf(`${junk}, for="192.0.2.1", for=192.0.2.99`), "192.0.2.1", junk);
    assert.ok(isIP(await addressOf(`${junk}, for=192.0.2.99`)), junk);
  }
});

await test("a mount at / gives a warning", () => assert.match(deployed, /warning: endpoint 'address' serves \/.*\/readyz/i));
