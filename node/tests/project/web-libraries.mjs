// Libraries for model services, object stores and routing, unchanged and against mocks.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { source } from "./actions-support.mjs";
import { project, start } from "./project.mjs";
import { apps } from "./web-libraries-app.js";

async function run(t, name, fetch) {
  const files = project(t, { "app.js": apps[name] });
  assert.doesNotMatch(files.run("flower check app.js"), /warning/i);
  const app = await start(files.path("app.js"), { fetch });
  t.after(app.stop);
  return app;
}

const completion = (choice) => ({ id: "c", created: 1, model: "mock", choices: [{ index: 0, ...choice }] });
const OPENAI = {
  whole: completion({ message: { role: "assistant", content: "Hello" }, finish_reason: "stop" }),
  first: [],
  word: (content) => [completion({ delta: { content } })],
  last: [completion({ delta: {}, finish_reason: "stop" }), "[DONE]"],
};
const message = { id: "m", type: "message", role: "assistant", model: "mock", content: [], usage: { input_tokens: 1, output_tokens: 1 } };
const ANTHROPIC = {
  whole: { ...message, content: [{ type: "text", text: "Hello" }] },
  first: [{ type: "message_start", message }, { type: "content_block_start", index: 0, content_block: { type: "text", text: "" } }],
  word: (text) => [{ type: "content_block_delta", index: 0, delta: { type: "text_delta", text } }],
  last: [{ type: "content_block_stop", index: 0 }, { type: "message_stop" }],
};

/** Mocks a streamed response, to which the test writes events. */
function events(app) {
  const { readable, writable } = new TextEncoderStream();
  const writer = writable.getWriter();
  const format = (event) => `${event.type ? `event: ${event.type}\n` : ""}data: ${typeof event === "string" ? event : JSON.stringify(event)}\n\n`;
  const requested = new Promise((resolve) => {
    app.mockFetch((request) => {
      resolve(request);
      return new Response(readable, { headers: { "content-type": "text/event-stream" } });
    });
  });
  return { requested, send: (all) => writer.write(all.map(format).join("")).catch(() => {}), end: () => writer.close(), fail: () => writer.abort() };
}

for (const [name, format] of [["openai", OPENAI], ["anthropic", ANTHROPIC], ["ai", OPENAI]]) {
  await test(name, async (t) => {
    const responses = [Response.json({}, { status: 500, headers: { "retry-after-ms": "1" } }), Response.json(format.whole), Response.json({ error: { message: "no" } }, { status: 401 })];
    const app = await run(t, name, () => responses.shift());
    assert.deepEqual([await app.client.action("ask"), await app.client.action("ask")], ["Hello", 401]);

    async function chat() {
      const service = events(app);
      service.send([...format.first, ...format.word("é")]);
      const reader = (await app.endpoint("chat")).body.pipeThrough(new TextDecoderStream()).getReader();
      assert.equal((await reader.read()).value, "é");
      return { service, reader };
    }
    const whole = await chat();
    // More words than an action has operations.
    whole.service.send([...Array(1_200).fill(format.word("a")).flat(), ...format.last]).then(whole.service.end);
    let rest = "";
    for (let next = await whole.reader.read(); !next.done; next = await whole.reader.read()) rest += next.value;
    assert.equal(rest, "a".repeat(1_200));

    const left = await chat();
    await Promise.all([once((await left.service.requested).signal, "abort"), left.reader.cancel()]);
    const cut = await chat();
    await Promise.all([cut.service.fail(), assert.rejects(cut.reader.read())]);

    if (name === "openai") {
      app.mockFetch(async (request) => Response.json({ id: await (await request.formData()).get("file").text() }));
      assert.equal(await app.client.action("upload"), "a,b");
    }
    if (name === "ai") {
      const service = events(app);
      service.send([...format.word("é"), ...format.last]).then(service.end);
      assert.match(await (await app.endpoint("events")).text(), /"delta":"é".*data: \[DONE\]/s);
    }
  });
}

await test("hono", async (t) => {
  const app = await run(t, "hono");
  const body = new FormData();
  body.append("title", "é");
  body.append("file", new File(["a,b"], "rows.csv"));
  const response = await fetch(`${app.url}/api/forms/7`, { method: "POST", headers: { cookie: "name=ann" }, body });
  assert.deepEqual([await response.json(), response.headers.get("set-cookie")], [["7", "é", "rows.csv", "a,b"], "seen=ann; Path=/"]);
  const events = await fetch(`${app.url}/api/events`);
  assert.deepEqual([await events.text(), events.headers.get("access-control-allow-origin")], ["data: a\n\ndata: b\n\n", "*"]);
});

await test("@aws-sdk/client-s3", async (t) => {
  const objects = new Map();
  const app = await run(t, "s3", async (request) => {
    assert.match(request.headers.get("authorization"), /^AWS4-HMAC-SHA256 Credential=id\/\d+\/eu-west-1\/s3\//);
    const key = decodeURIComponent(new URL(request.url).pathname.slice(1));
    if (request.method === "PUT") objects.set(key, { text: await request.text(), checksum: request.headers.get("x-amz-checksum-crc32") });
    if (key === "") return new Response(`<ListBucketResult>${[...objects.keys()].map((key) => `<Contents><Key>${key}</Key></Contents>`)}</ListBucketResult>`);
    if (!objects.has(key)) return new Response("<Error><Code>NoSuchKey</Code></Error>", { status: 404 });
    return new Response(request.method === "GET" ? objects.get(key).text : null, { headers: { "x-amz-checksum-crc32": objects.get(key).checksum } });
  });
  assert.deepEqual(await app.client.action("store", { Body: "é,b" }), ["é,b", ["a b"], "NoSuchKey"]);
});

await test("the vendored streams are those of the package", (t) => {
  const { read } = project(t, {});
  assert.ok(source("../../engine/vendor/web-streams-polyfill/ponyfill.js") === read("../node_modules/web-streams-polyfill/dist/ponyfill.js"));
});
