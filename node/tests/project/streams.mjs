// Streams, forms, mounts and calls as a user, through both nodes of two groups.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { request as httpRequest } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { createGzip, deflateRawSync, deflateSync, gzipSync } from "node:zlib";
import { mockService, source } from "./actions-support.mjs";
import { eventually, startDev } from "./dev-cluster.mjs";
import { project } from "./project.mjs";

const MIB = 1 << 20;
const streamed = (chunks) => ({ method: "POST", body: Readable.toWeb(Readable.from(chunks)), duplex: "half" });
const lines = (response) => response.body.pipeThrough(new TextDecoderStream()).getReader();

await test("two groups", async (t) => {
  const service = await mockService(t);
  const settings = project(t, { ".env": `SERVICE=${service.url}` }, { packages: false });
  const env = {
    FLOWER_APP_ENV: settings.path(".env"),
    FLOWER_CLIENT_ADDRESS_HEADER: "X-Forwarded-For",
    FLOWER_LIMIT_CALLER_RATE: "10000",
    FLOWER_LIMIT_GAS: "1000",
  };
  const dev = await startDev(t, source("streams-app.js"), { groups: 2, replicas: 1, env });
  await dev.flower("partition create far --group 1");
  const [near, far] = [await dev.leader(0), await dev.leader(1)];
  const bases = [near, far].map(({ url }) => `${url}/v1/p/far/http`);
  await eventually(async () => assert.equal((await fetch(`${near.url}/teams/far/api`)).status, 200));
  const notes = () => dev.client.partition("far").query("notes", {}, { read: "fresh" });
  const noted = (wanted, count) => eventually(async () => assert.equal((await notes()).filter((one) => one === wanted).length, count));

  let paths = 0;
  /** A path of the mock that sends its head, and leaves the body to the test. */
  function held(headers = { "content-type": "text/event-stream" }) {
    const from = `held${paths++}`;
    const response = new Promise((resolve) => {
      service.route(`/${from}`, (response) => {
        if (headers) response.writeHead(200, headers).flushHeaders();
        resolve(response);
      });
    });
    return { from, response };
  }

  await t.test("each event arrives before the next is sent", async () => {
    for (const base of bases) {
      for (const [name, change] of [["relay", (text) => text], ["shout", (text) => text.toUpperCase()]]) {
        const upstream = held();
        const reader = lines(await fetch(`${base}/${name}?from=${upstream.from}`));
        for (const event of ["data: é\n\n", "data: b\n\n"]) {
          (await upstream.response).write(event);
          assert.equal((await reader.read()).value, change(event));
        }
        (await upstream.response).end();
        assert.ok((await reader.read()).done);
      }
    }
  });

  await t.test("a compressed body is decoded as it arrives", async () => {
    const [upstream, gzip] = [held({ "content-encoding": "gzip" }), createGzip()];
    const reader = lines(await fetch(`${bases[0]}/relay?from=${upstream.from}`));
    gzip.pipe(await upstream.response);
    gzip.write("first", () => gzip.flush());
    assert.equal((await reader.read()).value, "first");
    gzip.end();
    assert.ok((await reader.read()).done);
  });

  await t.test("a body beyond the limit is relayed with its length", async () => {
    const bytes = randomBytes(9 * MIB);
    service.route("/large", (response) => response.end(bytes));
    const response = await fetch(`${bases[0]}/relay?from=large`);
    assert.equal(response.headers.get("content-length"), `${bytes.length}`);
    assert.ok(bytes.equals(Buffer.from(await response.arrayBuffer())));
  });

  await t.test("a truncated body never looks complete", async (t) => {
    for (const base of bases) {
      for (const name of ["relay", "shout"]) {
        const upstream = held();
        const reader = lines(await fetch(`${base}/${name}?from=${upstream.from}`));
        (await upstream.response).write("1");
        await reader.read();
        (await upstream.response).destroy();
        await assert.rejects(reader.read(), TypeError, name);
      }
      for (const how of ["error", "text", "timer"]) {
        await assert.rejects(fetch(`${base}/failing?how=${how}`).then((response) => response.text()), TypeError, how);
      }
    }
    // On a busy machine, the time can run out before the response begins.
    const late = await eventually(async () => {
      const response = await fetch(`${bases[0]}/brief?from=${held().from}`);
      assert.equal(response.status, 200);
      return response;
    });
    await assert.rejects(late.text(), TypeError);
    const session = connectHttp2(near.url);
    t.after(() => session.close());
    await assert.rejects(text(session.request({ ":path": "/v1/p/far/http/failing?how=error" })), { code: "ERR_HTTP2_STREAM_ERROR" });
    const old = connect(new URL(near.url).port, "127.0.0.1");
    old.write("GET /v1/p/far/http/failing?how=error HTTP/1.0\r\nHost: localhost\r\n\r\n");
    assert.match(await text(old), /^HTTP\/1.\d 500/);
    for (const why of [/failed on purpose/, /must be Uint8Arrays/, /response is incomplete: fetch from 127.0.0.1 failed/]) {
      await eventually(() => assert.match(dev.log(), why));
    }
  });

  await t.test("a client that leaves aborts the signal, and cancels the stream and its source", async () => {
    for (const [index, base] of bases.entries()) {
      const reader = lines(await fetch(`${base}/ticks`));
      await reader.read();
      await reader.cancel();
      await Promise.all(["aborted AbortError", "cancelled"].map((one) => noted(one, index + 1)));
      for (const name of ["relay", "shout", "patient"]) {
        const [upstream, client] = [held(name === "patient" ? null : undefined), new AbortController()];
        const call = fetch(`${base}/${name}?from=${upstream.from}`, { signal: client.signal }).catch(() => {});
        const closed = once(await upstream.response, "close");
        if (name !== "patient") await call;
        client.abort();
        await closed;
      }
      await noted("left early AbortError", index + 1);
    }
  });

  await t.test("a long stream gets more gas than one call, and more timers than operations", async () => {
    assert.equal(await (await fetch(`${bases[1]}/laborious`)).text(), ".".repeat(60));
    assert.deepEqual(await dev.client.action("timers"), ["abc", true]);
  });

  await t.test("waitUntil outlasts the response", async () => {
    const upstream = held(null);
    assert.equal(await (await fetch(`${bases[0]}/afterwards?from=${upstream.from}`)).text(), "at once");
    (await upstream.response).end();
    await noted("afterwards", 1);
  });

  await t.test("request bodies stream up to maxBodyBytes", async () => {
    const chunks = Array(10).fill(randomBytes(MIB));
    service.route("/sink", (response, { headers }) => response.end(headers["content-length"] ?? "chunked"));
    for (const base of bases) {
      assert.equal(await (await fetch(`${base}/count`, streamed(chunks))).json(), 10 * MIB);
      assert.equal(await (await fetch(`${base}/forward?from=sink`, { method: "POST", body: "x".repeat(3 * MIB) })).text(), `${3 * MIB}`);
      assert.equal(service.received("/sink").at(-1).body.length, 3 * MIB);
      assert.equal((await fetch(`${base}/refuse`, { method: "POST", body: "unread" })).status, 401);
      for (const headers of [{}, { "content-length": 13 * MIB }]) {
        const request = httpRequest(`${base}/count`, { method: "POST", headers }).on("error", () => {});
        request.write(Buffer.alloc(headers["content-length"] ? 1 : 12 * MIB + 1));
        const { status, detail } = JSON.parse(await text((await once(request, "response"))[0]));
        assert.deepEqual([status, detail.includes("maxBodyBytes")], [413, true]);
        request.destroy();
      }
      assert.equal((await fetch(`${base.replace("far", "nobody")}/count`, streamed(["x"]))).status, 404);
    }
  });

  await t.test("a response streams while its request does, and fails with it", async () => {
    for (const base of bases) {
      const request = httpRequest(`${base}/mirror`, { method: "POST" });
      request.write("ping");
      const [response] = await once(request, "response");
      assert.equal(`${(await once(response, "data"))[0]}`, "ping");
      request.end("pong");
      assert.equal(await text(response), "pong");
      const cut = httpRequest(`${base}/count`, { method: "POST", headers: { "content-length": 100 } }).on("error", () => {});
      cut.write("x");
      await eventually(async () => assert.match(await (await fetch(`${far.adminUrl}/metrics`)).text(), /^flower_actions_running\S* 1/m));
      cut.destroy();
    }
    const failures = () => dev.flower(`logs --failed --no-follow --admin-url ${far.adminUrl}`);
    await eventually(async () => assert.equal((await failures()).match(/TypeError: the request body is incomplete/g)?.length, 2));
    assert.match(await failures(), /client-disconnected/);
  });

  await t.test("fetch sends a stream, and never completes one that fails", async () => {
    service.route("/upload", (response, { body, headers }) => response.end(`${body} ${headers["content-length"]}`));
    service.route("/moved", (response) => response.writeHead(307, { location: "/upload" }).end());
    const upload = (args) => dev.client.action("upload", { path: "/upload", ...args });
    assert.deepEqual([await upload(), await upload({ length: "3" })], ["abc undefined", "abc 3"]);
    assert.equal(await upload({ fails: true }), "RangeError: failed on purpose");
    for (const length of ["2", "4"]) assert.match(await upload({ length }), /does not have its Content-Length/);
    assert.match(await upload({ path: "/moved" }), /cannot repeat a streamed body/);
    assert.equal(service.received("/upload").length, 2);
  });

  await t.test("many responses can wait to be read", async () => {
    service.route("/chunked", (response) => response.write("a", () => response.end("b")));
    assert.equal(await dev.client.action("fanOut", { count: 100 }), "ab".repeat(100));
  });

  await t.test("forms keep their fields and files, and a malformed one is refused", async () => {
    const [form, bytes] = [new FormData(), randomBytes(100_000)];
    form.append("a", "é\r\n1");
    form.append("a", "");
    form.append('f"', new File([bytes], 'é "1".bin', { type: "image/png" }));
    const post = (init) => fetch(`${bases[0]}/form`, { method: "POST", ...init });
    const echoed = await (await post({ body: form })).formData();
    const file = echoed.get('f"');
    assert.deepEqual([echoed.getAll("a"), file.name, file.type, Buffer.from(await file.arrayBuffer())], [["é\r\n1", ""], 'é "1".bin', "image/png", bytes]);
    assert.deepEqual([...(await (await post({ body: new URLSearchParams("a=1&b=%C3%A9") })).formData())], [["a", "1"], ["b", "é"]]);
    const whole = new Response(form);
    const [headers, body] = [whole.headers, await whole.arrayBuffer()];
    for (const init of [{ headers, body: body.slice(0, -20) }, { headers: { "content-type": "multipart/form-data" }, body }, { body: "a=1" }]) {
      const response = await post(init);
      assert.equal(response.status, 400);
      assert.match(await response.text(), /^TypeError: (the multipart body is invalid|formData\(\) needs)/);
    }
  });

  await t.test("DecompressionStream refuses truncated and trailing data", async () => {
    const plain = "é,b\n".repeat(50_000);
    for (const [format, compress] of [["gzip", gzipSync], ["deflate", deflateSync], ["deflate-raw", deflateRawSync]]) {
      const unzip = async (...chunks) => (await fetch(`${bases[1]}/unzip?format=${format}`, streamed(chunks))).text();
      const bytes = compress(plain);
      assert.ok((await unzip(bytes.subarray(0, 1), bytes.subarray(1))) === plain, format);
      for (const wrong of [bytes.subarray(0, -1), Buffer.concat([bytes, bytes])]) assert.match(await unzip(wrong), /^TypeError: the compressed data is invalid/, format);
    }
  });

  await t.test("a mounted endpoint knows its URL and its client", async () => {
    for (const { url } of [near, far]) {
      const get = async (path, headers) => (await fetch(`${url}${path}`, { headers })).json();
      assert.deepEqual(await get("/api/a?b"), ["_", `${url}/api/a?b`, `${url}/api`, near.url, "127.0.0.1"]);
      const forwarded = { "x-forwarded-for": "192.0.2.1, 2001:db8::7" };
      assert.deepEqual(await get("/teams/far/api", forwarded), ["far", `${url}/teams/far/api`, `${url}/teams/far/api`, near.url, "2001:db8::7"]);
      for (const path of ["/apis", "/teams/nobody/api", "/v1/p/far/http/api/a"]) assert.equal((await get(path)).status, 404, path);
      assert.equal(await (await fetch(url)).text(), "ready\n");
    }
    assert.equal((await fetch(`${near.adminUrl}/api`)).status, 404);
  });

  await t.test("calls as a user follow the access rules and the token's partitions", async () => {
    const token = async (claims) => (await (await fetch(`${near.url}/v1/dev/token`, { method: "POST", body: JSON.stringify(claims) })).json()).token;
    const call = async (body, claims) => {
      const headers = claims && { authorization: `Bearer ${await token(claims)}` };
      return (await fetch(`${near.url}/v1/p/_/http/asUser`, { method: "POST", headers, body: JSON.stringify(body) })).json();
    };
    const inFar = { partition: "far" };
    for (const [body, claims, expected] of [
      [{ call: "note", user: "token" }, { sub: "ann" }, "ann"],
      [{ call: "note", user: "token" }, { sub: "banned" }, "forbidden"],
      [{ call: "note", user: "token" }, undefined, "unauthenticated"],
      [{ call: "notes", user: "token" }, undefined, "read"],
      [{ call: "secret", user: "token" }, { sub: "ann" }, "forbidden"],
      [{ call: "note", user: "token" }, { sub: "ann", ...inFar }, "forbidden"],
      [{ call: "note", user: "token", options: inFar }, { sub: "ann", ...inFar }, "ann"],
      [{ call: "note", user: "token", options: inFar }, { sub: "ann" }, "forbidden"],
      [{ call: "note", user: { id: "é,key" }, options: inFar }, undefined, "é,key"],
      [{ call: "note", user: { id: "a" }, options: { key: "same" } }, undefined, "a"],
      [{ call: "note", user: { id: "b" }, options: { key: "same" } }, undefined, "b"],
      [{ call: "secret" }, undefined, "TypeError"],
      [{ call: "secret", user: { kind: "service" } }, undefined, "TypeError"],
    ]) {
      assert.equal(await call(body, claims), expected, JSON.stringify([body, claims]));
    }
  });
});

await test("a reader that stalls holds the producer back, and is dropped", async (t) => {
  const settings = project(t, { ".env": "SERVICE=unused" }, { packages: false });
  const dev = await startDev(t, source("streams-app.js"), { env: { FLOWER_APP_ENV: settings.path(".env"), FLOWER_CLIENT_STALL_MS: "1000" } });
  const session = connectHttp2(dev.url);
  t.after(() => session.destroy());
  const stream = session.request({ ":path": "/v1/p/_/http/endless" }).pause();
  const produced = await eventually(async () => Number((await dev.client.query("notes"))[0].split(" ")[1]));
  assert.ok(produced < MIB, `${produced}`);
  await assert.rejects(text(stream), { code: "ERR_HTTP2_STREAM_ERROR" });
});

await test("paths and the public URL", async (t) => {
  const app = (...paths) => `import { endpoint } from "@flower/sdk";
    ${paths.map((path, n) => `export const e${n} = endpoint({ path: "${path}" }, (ctx, { url }) => Response.json([url, ctx.baseUrl]));`).join("\n")}`;
  const dev = await startDev(t, app("/"), { env: { FLOWER_PUBLIC_URL: "https://shop.example" } });
  assert.deepEqual(await (await fetch(`${dev.url}/a?b`)).json(), ["https://shop.example/a?b", "https://shop.example"]);
  assert.equal(await (await fetch(`${dev.url}/readyz`)).text(), "ready\n");
  for (const [paths, why] of [[["api"], /must be like/], [["/api/"], /must be like/], [["/a/../b"], /must be like/], [["/v1/a"], /node itself serves/], [["/a", "/a"], /both have the path/]]) {
    const { run } = project(t, { "app.js": app(...paths) }, { packages: false });
    assert.match(run("flower check app.js", 1), why);
  }
});
