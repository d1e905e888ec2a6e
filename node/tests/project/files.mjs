// Uploads and downloads through two groups.

import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { createConnection } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, uuidv7 } from "../../sdk/client/client.js";
import { eventually, startDev } from "./dev-cluster.mjs";
import { APP, app, bytesOf, fileStore, refusal, relay, sample, sha256, user } from "./files-support.mjs";
import { project, start } from "./project.mjs";

await test("files in two groups", async (t) => {
  const store = await fileStore(t);
  const dev = await startDev(t, APP, { groups: 2, env: { ...store.env, FLOWER_CLIENT_STALL_MS: "60000" } });
  await dev.flower("partition create far --group 1");
  const [db, far] = [dev.client, dev.client.partition("far")];
  const [{ list, row, insert, patch, replace, remove }, base] = [app(db), `${dev.url}/v1/p/_/files`];
  const [ada, bob, nobody] = await Promise.all(["ada", "bob", null].map((sub) => user(t, dev.url, sub)));
  const post = (path, body, headers) => fetch(`${base}/${path}`, { method: "POST", body, headers });
  const png = new Blob(["picture"], { type: "image/png" });

  await t.test("every node stores and serves every size for every partition", async () => {
    const clients = dev.nodes().map(({ url }) => connect(url, { partition: "far" }));
    for (const [index, size] of [0, 1, 65_536, 65_537, 5 << 20, (10 << 20) + 1].entries()) {
      const [bytes, steps] = [sample(size), []];
      const id = await clients[index % 2].upload("blobs", bytes, { name: "é.bin", onProgress: (step) => steps.push(step) });
      const file = await app(far).row("blobs", id);
      assert.deepEqual([file.name, file.type, file.size, file.sha256], ["é.bin", "application/octet-stream", size, sha256(bytes)]);
      const onProgress = (step) => steps.push(step);
      assert.ok((await bytesOf(clients[1 - (index % 2)].download("blobs", id, { onProgress }))).equals(bytes));
      assert.equal(steps.filter(({ loaded, total }) => loaded === size && total === size).length, size === 0 ? 0 : 2);
      assert.ok(size < 1 << 20 || steps.length > 20);
    }
    const streamed = await far.upload("blobs", new Blob([sample(70_000)]).stream());
    assert.deepEqual(await bytesOf(far.download("blobs", streamed)), sample(70_000));
    await assert.rejects(db.download("blobs", streamed), { code: "unknown-file" });
  });

  await t.test("ranges and conditions", async () => {
    const id = await db.upload("blobs", "0123456789");
    const [etag, get] = [`"${sha256("0123456789")}"`, (headers, method) => fetch(`${base}/blobs/${id}`, { headers, method })];
    for (const [headers, status, body, range] of [
      [{ range: "bytes=2-4" }, 206, "234", "bytes 2-4/10"],
      [{ range: "bytes=7-" }, 206, "789", "bytes 7-9/10"],
      [{ range: "bytes=-2" }, 206, "89", "bytes 8-9/10"],
      [{ range: "bytes=-20" }, 206, "0123456789", "bytes 0-9/10"],
      [{ range: "bytes=8-99", "if-range": etag }, 206, "89", "bytes 8-9/10"],
      [{ range: "bytes=8-", "if-range": '"other"' }, 200, "0123456789", null],
      [{ range: "bytes=0-1,4-5" }, 200, "0123456789", null],
      [{ range: "lines=1" }, 200, "0123456789", null],
      [{ "if-none-match": `"other", W/${etag}` }, 304, "", null],
    ]) {
      const response = await get(headers);
      const seen = [response.status, await response.text(), response.headers.get("content-range"), response.headers.get("etag")];
      assert.deepEqual(seen, [status, body, range, etag], JSON.stringify(headers));
    }
    const outside = await get({ range: "bytes=10-" });
    assert.deepEqual([await refusal(outside), outside.headers.get("content-range")], ["416 range-not-satisfiable", "bytes */10"]);
    assert.equal((await get({}, "HEAD")).headers.get("content-length"), "10");
    assert.equal(await (await db.download("blobs", id, { range: { start: 3, end: 5 } })).text(), "34");
    assert.equal(await (await db.download("blobs", id, { range: { start: 8 } })).text(), "89");
  });

  await t.test("a page cannot run script, and a name stays text", async () => {
    for (const [type, served, disposition] of [
      ["text/html", "application/octet-stream", "attachment"],
      ["Text/JavaScript; charset=utf-8", "application/octet-stream", "attachment"],
      ["application/xhtml+xml", "application/octet-stream", "attachment"],
      ["image/svg+xml", "image/svg+xml", "attachment"],
      ["image/png", "image/png", "inline"],
    ]) {
      const { headers } = await db.download("blobs", await db.upload("blobs", "<script></script>", { type }));
      const names = ["content-type", "content-disposition", "content-security-policy", "x-content-type-options"];
      assert.deepEqual(names.map((name) => headers.get(name)), [served, disposition, "sandbox", "nosniff"]);
    }
    const id = await db.upload("blobs", new File(["a"], "a.txt", { type: "text/plain" }));
    await patch("blobs", id, { name: '../é"\r\nx: y;.txt' });
    const { headers } = await fetch(await db.fileUrl("blobs", id, { download: true }));
    assert.equal(headers.get("content-disposition"), `attachment; filename=".._____x_ y_.txt"; filename*=UTF-8''.._%C3%A9%22__x%3A%20y%3B.txt`);
  });

  await t.test("rules decide for each user, and links follow them", async () => {
    const note = await insert("notes", { readers: ["ada"] });
    const id = await ada.upload("attachments", "secret", { fields: { note } });
    assert.equal((await row("attachments", id)).owner, "ada");
    await assert.rejects(bob.upload("attachments", sample(8 << 20), { fields: { note } }), { code: "forbidden", outcome: "not-applied" });
    await assert.rejects(ada.upload("attachments", "x", { fields: { note, owner: "bob" } }), /owner/);
    await assert.rejects(ada.upload("blobs", "x"), { code: "forbidden" });
    await assert.rejects(nobody.upload("photos", png), { code: "unauthenticated" });
    for (const method of ["download", "fileUrl"]) {
      await assert.rejects(bob[method]("attachments", id), { code: "forbidden" });
      await assert.rejects(nobody[method]("attachments", id), { code: "unknown-file" });
    }
    const [url, anonymously] = [await ada.fileUrl("attachments", id), { headers: { authorization: "Anonymous" } }];
    for (const node of dev.nodes()) assert.equal(await (await fetch(url.replace(dev.url, node.url), anonymously)).text(), "secret");
    const other = await ada.upload("attachments", "other", { fields: { note } });
    assert.equal(await refusal(fetch(url.replace(`/${id}?`, `/${other}?`))), "403 forbidden");
    const brief = await ada.fileUrl("attachments", id, { expiresInMs: 1000 });
    await eventually(async () => assert.match((await (await fetch(brief)).json()).detail, /expired/));
    await patch("notes", note, { readers: [] });
    assert.equal(await refusal(fetch(url)), "403 forbidden");

    const photo = await ada.upload("photos", png);
    assert.equal(await nobody.fileUrl("photos", photo), `${base}/photos/${photo}`);
    assert.equal(await (await nobody.download("photos", photo)).text(), "picture");
  });

  await t.test("rows are watched, referred to and deleted like any other", async () => {
    const seen = [];
    t.after(db.watch("list", { kind: "attachments" }, (rows) => seen.push(rows.map(({ name }) => name))));
    const cover = await db.upload("photos", png);
    const note = await insert("notes", { readers: [], cover });
    const id = await db.upload("attachments", "a", { name: "watched", fields: { note } });
    await eventually(() => assert.ok(seen.at(-1)?.includes("watched")));
    await assert.rejects(patch("attachments", id, { size: 0 }), /cannot change/);
    await assert.rejects(replace("attachments", id, {}), /patch/);
    await assert.rejects(insert("blobs", await row("attachments", id)), /upload/);
    await remove("photos", cover);
    assert.equal((await row("notes", note)).cover, undefined);
    await remove("notes", note);
    await eventually(() => assert.ok(!seen.at(-1).includes("watched")));
    await assert.rejects(db.download("attachments", id), { code: "unknown-file" });
  });

  await t.test("bad uploads get clear errors and store nothing", async () => {
    const before = [store.objects(), await list("photos")];
    const image = { "content-type": "image/png" };
    for (const [path, body, headers, expected] of [
      ["photos", sample(1001), image, "413 too-large"],
      ["photos", "a", { "content-type": "text/html" }, "415 unsupported-type"],
      ["photos", "a", { "content-type": "image" }, "415 unsupported-type"],
      ["photos", "a", { ...image, "content-encoding": "gzip" }, "415 unsupported-type"],
      ["blobs", new FormData(), {}, "415 unsupported-type"],
      ["notes", "a", {}, "404 unknown-file"],
      ["attachments", "a", {}, "400 invalid-args"],
      ["photos?fields=%7B%22extra%22:1%7D", "a", image, "400 invalid-args"],
      ["photos?fields=%7B%22size%22:1%7D", "a", image, "400 malformed"],
      ["photos?fields=[", "a", image, "400 malformed"],
      [`photos?name=${"n".repeat(256)}`, "a", image, "400 malformed"],
      ["photos?name=a%0Ab", "a", image, "400 malformed"],
      ["photos?name=%FF", "a", image, "400 malformed"],
      ["photos?filename=a", "a", image, "400 malformed"],
      ["photos?size=2", "a", image, "400 upload-incomplete"],
    ]) {
      assert.equal(await refusal(post(path, body, headers)), expected, path);
    }
    await assert.rejects(db.upload("photos", new Blob([sample(2000)]).stream(), { type: "image/png" }), { code: "too-large" });
    await assert.rejects(db.partition("absent").upload("blobs", "a"), { code: "unknown-partition" });
    await assert.rejects(db.upload("blobs", { name: "a" }), TypeError);
    await assert.rejects(db.download("blobs", ".."), TypeError);

    // A client that leaves after one part has gone to the store.
    const socket = createConnection(new URL(dev.url).port, "127.0.0.1");
    socket.write(`POST /v1/p/_/files/blobs HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${7 << 20}\r\n\r\n`);
    socket.end(sample(6 << 20));
    assert.doesNotMatch(await text(socket), / 200 /);
    assert.deepEqual([store.objects(), await list("photos")], before);
  });

  await t.test("fuzz: mutated parameters and headers never fail the node", async () => {
    let state = 48;
    const below = (n) => {
      state = (state * 48_271) % 2_147_483_647;
      return state % n;
    };
    const pieces = ["", "-", ",", "=", "/", ";", "%", "%00", "%E2%80%AE", "&", '"', " ", "0", "18446744073709551615", "[[[[", "*"];
    const mutate = (seed) => {
      if (below(3) === 0) return seed;
      const at = below(seed.length + 1);
      return mutate(seed.slice(0, at) + pieces[below(pieces.length)] + seed.slice(at + below(3)));
    };
    const [ids, statuses] = [[await db.upload("blobs", ""), await db.upload("blobs", "0123456789")], new Set()];
    const grant = new URL(await db.fileUrl("blobs", ids[1])).search;
    for (let round = 0; round < 100; round++) {
      const responses = await Promise.all([
        post(`blobs?${mutate('name=a.png&size=1&fields={"owner":"ada"}')}&check`, null, { "content-type": mutate("image/png; a=b") }),
        fetch(`${base}/blobs/${ids[below(2)]}`, { headers: { range: `bytes=${mutate(["2-5", "12-", "-3"][below(3)])}` } }),
        fetch(`${base}/blobs/${ids[1]}${mutate(grant)}`),
      ]);
      for (const response of responses) {
        const body = await response.text();
        assert.ok(response.status < 500, `${response.url}: ${body}`);
        statuses.add(response.status);
      }
    }
    for (const status of [200, 206, 400, 403, 415, 416]) assert.ok(statuses.has(status), String(status));
  });

  await t.test("a retry stores a file once", async () => {
    const [wire, key, before] = [await relay(t, new URL(dev.url).port), uuidv7(), store.objects().length];
    wire.onData = (direction, chunk) => {
      if (direction !== "response" || !chunk.includes("sha256")) return;
      wire.onData = undefined;
      return "cut";
    };
    const id = await connect(wire.url).upload("blobs", sample(300_000), { name: "once", key });
    assert.equal(wire.onData, undefined);
    const again = await Promise.all(dev.nodes().map(({ url }) => connect(url).upload("blobs", sample(300_000), { name: "once", key })));
    assert.deepEqual(again, [id, id]);
    await assert.rejects(db.upload("blobs", sample(300_001), { name: "once", key }), { code: "key-reused" });
    await assert.rejects(db.upload("blobs", sample(300_000), { name: "once", type: "a/b", key }), { code: "key-reused" });
    const [draft, until] = [{ key: uuidv7() }, Date.now() + 3_600_000];
    const drafted = await db.upload("drafts", "x", { ...draft, fields: { until } });
    assert.equal(await db.upload("drafts", "x", { ...draft, fields: { until } }), drafted);
    await assert.rejects(db.upload("drafts", "x", { ...draft, fields: { until: until + 1 } }), { code: "key-reused" });
    const racing = { name: "once", key: uuidv7() };
    const [first, second] = await Promise.all(dev.nodes().map(({ url }) => connect(url).upload("blobs", "race", racing)));
    assert.equal(first, second);
    assert.deepEqual([(await list("blobs")).filter(({ name }) => name === "once").length, store.objects().length], [2, before + 3]);
  });

  await t.test("a signal cancels an upload, and many uploads take turns", async () => {
    const stop = new AbortController();
    const cancelled = db.upload("blobs", sample(8 << 20), { name: "cancelled", signal: stop.signal, onProgress: () => stop.abort() });
    await assert.rejects(cancelled, { code: "aborted" });
    const ids = await Promise.all(Array.from({ length: 20 }, () => ada.upload("photos", png)));
    assert.equal(new Set(ids).size, 20);
    assert.ok((await list("blobs")).every(({ name }) => name !== "cancelled"));
  });

  await t.test("the quota and the files move with their partition, even during an upload", async () => {
    await dev.flower("partition create small --group 0");
    await dev.flower("partition quota small --file-bytes 100");
    await dev.flower("partition quota small --watches 5");
    const small = db.partition("small");
    const results = await Promise.allSettled([1, 2, 3].map(() => small.upload("blobs", sample(40))));
    assert.deepEqual(results.map(({ reason }) => reason?.code).sort(), ["file-quota-exceeded", undefined, undefined]);
    const [kept, removed] = await app(small).list("blobs");
    await app(small).remove("blobs", removed.id);

    const { readable, writable } = new TransformStream();
    const [writer, moving] = [writable.getWriter(), small.upload("blobs", readable)];
    await writer.write(sample(30));
    await dev.flower("partition move small --group 1");
    await writer.close();
    assert.deepEqual(await bytesOf(small.download("blobs", await moving)), sample(30));
    assert.deepEqual(await bytesOf(small.download("blobs", kept.id)), sample(40));
    await assert.rejects(small.upload("blobs", sample(31)), { code: "file-quota-exceeded" });
    const { quota, usage } = (await dev.json("partition list")).partitions.find(({ name }) => name === "small");
    assert.deepEqual([quota, usage.fileBytes], [{ fileBytes: 100, watches: 5 }, 70]);
  });

  await t.test("an upload does not land in a new partition with the name of its own", async () => {
    await dev.flower("partition create reused --group 1");
    const reused = db.partition("reused");
    const revision = async () => (await fetch(`${dev.url}/v1/p/reused/q/list`, { method: "POST", body: '{"kind":"blobs"}', headers: { "flower-read": "fresh" } })).headers.get("flower-revision");
    await eventually(() => reused.upload("blobs", "first"));
    const [before, { readable, writable }] = [await revision(), new TransformStream()];
    const [writer, upload] = [writable.getWriter(), reused.upload("blobs", readable).catch((error) => error)];
    await writer.write(sample(30));
    // The node writes the upload's ticket after 200 ms.
    await sleep(300);
    await eventually(async () => assert.notEqual(await revision(), before));
    await dev.flower("partition delete reused --confirm reused");
    await dev.flower("partition create reused --group 0");
    await eventually(() => app(reused).list("blobs"));
    await writer.close();
    assert.equal((await upload).code, "unknown-partition");
    assert.deepEqual(await app(reused).list("blobs"), []);
  });

  await t.test("an object that is changed or lost never passes for the file", async () => {
    const id = await db.upload("blobs", sample(100_000));
    const path = join(store.root, (await row("blobs", id)).__object);
    writeFileSync(path, readFileSync(path).reverse());
    await assert.rejects(bytesOf(db.download("blobs", id, { timeoutMs: 0 })));
    rmSync(path);
    await assert.rejects(db.download("blobs", id), { code: "file-missing" });
    assert.match(await dev.flower("files check", 3), new RegExp(`_/blobs/${id}`));
    await remove("blobs", id);
    assert.equal((await dev.json("files check")).missing, 0);
  });

  await t.test("a download resumes when the store's connection breaks", { skip: !store.wire }, async () => {
    const id = await db.upload("blobs", sample(2 << 20));
    let [passed, cuts] = [0, 0];
    store.wire.onData = (direction, chunk) => {
      if (direction === "response") passed += chunk.length;
      if (passed > (cuts + 1) * 600_000) return ++cuts && "cut";
    };
    assert.ok((await bytesOf(db.download("blobs", id))).equals(sample(2 << 20)));
    store.wire.onData = undefined;
    assert.ok(cuts > 1);
  });

  await t.test("a store that is down fails only uploads and downloads", { skip: !store.wire }, async () => {
    const id = await db.upload("blobs", "a");
    store.wire.onData = () => "cut";
    const failures = await Promise.all([refusal(post("blobs?name=late", "a")), refusal(fetch(`${base}/blobs/${id}`))]);
    assert.deepEqual(failures, ["503 file-store-unavailable", "503 file-store-unavailable"]);
    assert.ok((await list("blobs")).every(({ name }) => name !== "late"));
    store.wire.onData = undefined;
    assert.equal(await (await db.download("blobs", id)).text(), "a");
  });

  await t.test("other origins may upload and read ranges", async () => {
    const headers = { origin: "http://localhost:5173", "access-control-request-method": "POST", "access-control-request-headers": "range" };
    const preflight = await fetch(`${base}/blobs`, { method: "OPTIONS", headers });
    assert.match(preflight.headers.get("access-control-allow-headers"), /range/);
    const response = await fetch(`${base}/blobs/${await db.upload("blobs", "a")}`, { headers: { origin: headers.origin } });
    assert.match(response.headers.get("access-control-expose-headers"), /content-range/);
  });

  await t.test("a deployment cannot orphan files or invent them", async () => {
    const plain = APP.replace(/^files\("blobs".*/m, 'table("blobs", { name: t.text() });');
    assert.match(await dev.deploy(plain, 3), /blobs/);
    assert.match(await dev.deploy(APP.replace('expires: "until"', 'expires: "createdAt"'), 3), /as soon as they are created/);
    dev.write("rows.csv", "name,type,size,sha256,createdAt,__object\na,a/b,0,0,1800000000000,x\n");
    assert.match(await dev.flower("import --table blobs rows.csv --append", 3), /created by an upload/);
    assert.match(await dev.deploy(APP.replace("2 ** 31", "2 ** 40"), 3), /maxBytes/);
    assert.match(await dev.deploy(APP.replace('read: "anyone"', "read: async () => true"), 3), /synchronous/);
  });
});

await test("the test helper has a store, and its clock expires files and links", async (t) => {
  const node = await start(project(t, { "app.js": APP }, { packages: false }).path("app.js"));
  t.after(() => node.stop());
  const id = await node.as({ sub: "ada" }).upload("drafts", "draft", { fields: { until: node.now + 7_200_000 } });
  const url = await node.client.fileUrl("drafts", id);
  assert.equal(await (await fetch(url)).text(), "draft");
  await node.advance(3_600_001);
  assert.equal(await refusal(fetch(url)), "403 forbidden");
  await node.advance(3_600_000);
  await assert.rejects(node.client.download("drafts", id), { code: "unknown-file" });
});

await test("file rules and the queries of actions share no module state between users", async (t) => {
  const source = `import { action, files, query, t } from "@flower/sdk";
    let first;
    const isAda = (caller) => (first ??= caller.id) === "ada";
    files("payslips", { maxBytes: 100, upload: isAda, read: isAda });
    export const remember = query({ internal: true }, (db, { id }) => (first ??= id));
    export const whoami = action({ args: { round: t.int() }, allow: "users" }, (ctx, { round }) => ctx.query(remember, { id: ctx.caller.id, round }));`;
  const dev = await start(project(t, { "app.js": source }).path("app.js"));
  t.after(dev.stop);
  const [ada, bob] = await Promise.all(["ada", "bob"].map((sub) => user(t, dev.url, sub)));
  for (let round = 0; round < 5; round++) {
    const id = await ada.upload("payslips", sample(9));
    await assert.rejects(bob.upload("payslips", sample(9)), { code: "forbidden" });
    assert.deepEqual(await bytesOf(ada.download("payslips", id)), sample(9));
    await assert.rejects(bob.download("payslips", id), { code: "forbidden" });
    assert.deepEqual([await ada.action("whoami", { round }), await bob.action("whoami", { round })], ["ada", "bob"]);
  }
});
