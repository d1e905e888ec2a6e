// Actions and endpoints that read and write files.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { eventually, startDev } from "./dev-cluster.mjs";
import { app, bytesOf, fileStore, sample, sha256 } from "./files-support.mjs";

/** More than the heap and the limit on whole bodies. */
const LARGE = sample(20 << 20);
const LIMITS = { FLOWER_LIMIT_HEAP: "16Mi", FLOWER_LIMIT_ACTION_BODY: "1Mi" };

const source = (service) => `
import { action, endpoint, files, mutation, query, t, table } from "@flower/sdk";

const blobs = files("blobs", { maxBytes: 32 << 20, fields: { note: t.text().optional() } });
const plain = table("plain", { name: t.text() });
const long = { timeoutMs: 120000 };
export const list = query((db, { kind }) => db[kind].all());

export const mirror = action({ ...long, args: { path: t.text() } }, async (ctx, { path }) =>
  ctx.writeFile(blobs, await fetch("${service}" + path), { name: path, fields: { note: "fetched", owner: "ada" } }));
export const send = action({ ...long, args: { id: t.text() } }, async (ctx, { id }) =>
  (await fetch("${service}/hash", { method: "PUT", body: (await ctx.readFile(blobs, id)).body })).text());
export const invert = action({ ...long, args: { id: t.text() } }, async (ctx, { id }) => {
  const inverted = new TransformStream({ transform: (chunk, to) => to.enqueue(chunk.map((byte) => 255 - byte)) });
  return ctx.writeFile(blobs, (await ctx.readFile(blobs, id, { range: { end: 100000 } })).body.pipeThrough(inverted));
});
export const box = endpoint({ ...long, maxBodyBytes: 32 << 20 }, async (ctx, request) => {
  if (request.method === "POST") return new Response(await ctx.writeFile(blobs, request, ctx.asService));
  const id = new URL(request.url).searchParams.get("id");
  return (await ctx.readFile(blobs, id, { ...ctx.asService, range: request.headers.get("range") })) ?? new Response("none", { status: 404 });
});
export const small = action(async (ctx) => {
  const ids = await Promise.all(["é", new Uint8Array([65]), new File(["b"], "b.csv", { type: "text/csv" }), ""].map((body) => ctx.writeFile(blobs, body)));
  const texts = await Promise.all(ids.map(async (id) => (await ctx.readFile(blobs, id)).text()));
  return { ids, texts, url: await ctx.fileUrl(blobs, ids[0]), absent: [await ctx.readFile(blobs, "1"), await ctx.fileUrl(blobs, "1")] };
});
export const mistakes = action(async (ctx) => {
  const failing = new ReadableStream({ start: (to) => to.enqueue(new Uint8Array(70000)), pull: (to) => to.error(new Error("the source failed")) });
  const attempts = [
    ctx.writeFile(blobs, failing),
    ctx.writeFile(blobs, { a: 1 }),
    ctx.writeFile(blobs, "a", { fields: { note: 1 } }),
    ctx.writeFile(blobs, "a", { filename: "a" }),
    ctx.writeFile(plain, "a"),
    ctx.readFile(plain, "1"),
    ctx.readFile(blobs, "1", { range: { start: -1 } }),
  ];
  return (await Promise.allSettled(attempts)).map(({ reason }) => reason?.message);
});
export const start = mutation((tx) => report.schedule(tx, {}));
export const report = action({ args: {}, backoffMs: 1 }, async (ctx) => {
  await ctx.step("write", () => ctx.writeFile(blobs, "report", { name: "report" }));
  if (ctx.job.attempt === 1) throw new Error("once more");
  await ctx.writeFile(blobs, "", { name: "done" });
});
export const signUp = action({ args: {}, managesPartitions: true }, (ctx) => ctx.createPartition("small", { quota: { fileBytes: 1 } }));
`;

await test("actions and files", async (t) => {
  const server = createServer(async (request, response) => {
    if (request.url === "/hash") return response.end(sha256(await buffer(request)));
    if (request.url === "/absent") return response.writeHead(404).end("no such page");
    response.writeHead(200, { "content-type": "video/mp4" });
    if (request.url === "/large") return response.end(LARGE);
    response.write(sample(200_000), () => response.destroy());
  });
  // On a busy machine, closing an idle connection could meet the next request.
  server.keepAliveTimeout = 0;
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const store = await fileStore(t);
  const dev = await startDev(t, source(`http://127.0.0.1:${server.address().port}`), { groups: 2, env: { ...store.env, ...LIMITS } });
  await dev.flower("partition create far --group 1");
  const db = dev.client.partition("far");
  const { list, row } = app(db);

  await t.test("a file that exceeds the heap passes between fetch and the store", async () => {
    const id = await db.action("mirror", { path: "/large" });
    const file = await row("blobs", id);
    assert.deepEqual([file.sha256, file.type, file.owner, file.note], [sha256(LARGE), "video/mp4", "ada", "fetched"]);
    assert.equal(await db.action("send", { id }), sha256(LARGE));
    const inverted = await bytesOf(db.download("blobs", await db.action("invert", { id })));
    assert.ok(inverted.equals(LARGE.subarray(0, 100_000).map((byte) => 255 - byte)));
  });

  await t.test("and between an endpoint and the store", async () => {
    const url = `${dev.url}/v1/p/far/http/box`;
    const posted = await fetch(url, { method: "POST", body: LARGE, headers: { "content-type": "text/html" } });
    const id = await posted.text();
    assert.equal(posted.status, 200, id);
    const response = await fetch(`${url}?id=${id}`);
    assert.equal(response.headers.get("content-type"), "application/octet-stream");
    assert.ok((await bytesOf(response)).equals(LARGE));
    const part = await fetch(`${url}?id=${id}`, { headers: { range: "bytes=5-6" } });
    assert.deepEqual([part.status, await bytesOf(part)], [206, LARGE.subarray(5, 7)]);
    assert.equal((await fetch(`${url}?id=${id}`, { headers: { range: `bytes=${LARGE.length}-` } })).status, 416);
    assert.equal((await fetch(`${url}?id=1`)).status, 404);
  });

  await t.test("text, bytes and blobs", async () => {
    const { ids, texts, url, absent } = await db.action("small");
    assert.deepEqual([texts, absent], [["é", "A", "b", ""], [null, null]]);
    const { name, type } = await row("blobs", ids[2]);
    assert.deepEqual([name, type], ["b.csv", "text/csv"]);
    assert.equal(await (await fetch(url, { headers: { authorization: "Anonymous" } })).text(), "é");
  });

  await t.test("a mistake or a body that fails stores nothing", async () => {
    const before = [await list("blobs"), store.objects()];
    await assert.rejects(db.action("mirror", { path: "/cut" }), /cut off/);
    await assert.rejects(db.action("mirror", { path: "/absent" }), /status 404/);
    const messages = await db.action("mistakes");
    for (const [index, pattern] of [/the source failed/, /a body must be/, /note/, /options/, /plain/, /not a kind of file/, /range/].entries()) {
      assert.match(messages[index], pattern);
    }
    assert.deepEqual([await list("blobs"), store.objects()], before);
  });

  await t.test("a step keeps a retry from writing again", async () => {
    await db.mutate("start");
    const names = async () => (await list("blobs")).map(({ name }) => name).filter((name) => ["report", "done"].includes(name));
    await eventually(async () => assert.ok((await names()).includes("done")));
    assert.deepEqual(await names(), ["report", "done"]);
  });

  await t.test("a new partition can have a quota for files", async () => {
    await db.action("signUp");
    await assert.rejects(db.partition("small").upload("blobs", "ab"), { code: "file-quota-exceeded" });
  });
});
