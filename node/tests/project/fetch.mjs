// Content encodings, integrity, the deny list and additional CAs, against servers on loopback.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:https";
import { test } from "node:test";
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync, zstdCompressSync } from "node:zlib";
import { until } from "../client/dev-cluster.mjs";
import { dotenv, mockService, serve } from "./actions-support.mjs";
import { project } from "./project.mjs";

const TEXT = "a,b\n1,é\n".repeat(5_000);
const LIMIT = 64 << 10;

async function secureServer(t, identity) {
  const server = createServer(identity, (_, response) => response.end("secure"));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `https://127.0.0.1:${server.address().port}`;
}

await test("fetch", async (t) => {
  const service = await mockService(t);
  const [publicIdentity, privateIdentity] = JSON.parse(process.env.TLS_IDENTITIES);
  const cas = project(t, { "system.pem": publicIdentity.cert }, { packages: false });
  const { db } = await serve(t, dotenv(service), {
    FLOWER_EGRESS_ALLOW: "127.0.0.1",
    FLOWER_EGRESS_DENY: "localhost",
    FLOWER_EGRESS_CA_FILE: cas.path("private.pem"),
    FLOWER_LIMIT_ACTION_BODY: `${LIMIT}`,
    SSL_CERT_FILE: cas.path("system.pem"),
  });
  const { url } = service;
  const get = (coding, body, options) => {
    service.route("/", (response) => response.writeHead(200, { "content-encoding": coding, "content-length": body.length }).end(body));
    return db.action("get", { url, ...options });
  };
  const encoders = [
    ["gzip", gzipSync],
    ["deflate", deflateSync],
    ["deflate", deflateRawSync],
    ["br", brotliCompressSync],
    ["X-Gzip, identity, br", (bytes) => brotliCompressSync(gzipSync(bytes))],
    ["gzip,zstd", (bytes) => zstdCompressSync(gzipSync(bytes))],
  ];

  await t.test("compressed bodies are decoded, and lose the headers of their encoded form", async () => {
    for (const [coding, encode] of encoders) {
      assert.equal((await get(coding, encode(TEXT))).text, TEXT, coding);
      const headers = await db.action("getHeaders", { url });
      assert.deepEqual([headers["content-encoding"], headers["content-length"]], [undefined, undefined]);
      assert.equal((await db.action("getHeaders", { url, method: "HEAD" }))["content-encoding"], coding);
    }
    assert.equal((await get("utf-8", Buffer.from(TEXT))).text, TEXT);
  });

  await t.test("the limit applies to the decoded body", async () => {
    for (const [coding, encode] of encoders) {
      assert.equal((await get(coding, encode("x".repeat(LIMIT)))).text.length, LIMIT, coding);
      assert.match((await get(coding, encode("x".repeat(LIMIT + 1)))).error, /FLOWER_LIMIT_ACTION_BODY/, coding);
    }
    assert.match((await get("gzip,".repeat(6), gzipSync(TEXT))).error, /more than 5 content encodings/);
  });

  await t.test("a truncated or mislabelled body is an error", async () => {
    for (const [coding, encode] of encoders) {
      const whole = encode(TEXT);
      for (const length of [1, whole.length >> 1, whole.length - 1]) {
        const { error } = await get(coding, whole.subarray(0, length));
        assert.match(`${error}`, /does not match its Content-Encoding/, `${coding}, ${length} of ${whole.length} bytes`);
      }
    }
    assert.match((await get("gzip", Buffer.from(TEXT))).error, /does not match its Content-Encoding/);
  });

  await t.test("integrity is verified with the strongest hash", async () => {
    const hash = (name, text = TEXT, form = "base64") => `${name}-${createHash(name).update(text).digest(form)}`;
    const check = (integrity) => get("gzip", gzipSync(TEXT), { integrity });
    const valid = [hash("sha256"), `${hash("sha384")}?a-b`, hash("sha512", TEXT, "base64url"), `${hash("sha256", "other")} ${hash("sha256")}`];
    for (const integrity of valid) assert.equal((await check(integrity)).text, TEXT, integrity);
    for (const integrity of [hash("sha256", "other"), `${hash("sha256")} ${hash("sha512", "other")}`, "sha256-"]) {
      assert.match((await check(integrity)).error, /TypeError.*does not match the integrity/, integrity);
    }
    assert.match((await check(hash("md5"))).error, /integrity must be sha256-/);
  });

  await t.test("the deny list overrides the allow list, also after a redirect", async () => {
    const denied = `${url.replace("127.0.0.1", "localhost")}/denied`;
    service.route("/away", (response) => response.writeHead(302, { location: denied }).end());
    for (const target of [denied, `${url}/away`]) assert.match((await db.action("get", { url: target })).error, /denied by.*FLOWER_EGRESS_DENY/);
    assert.equal(service.received("/denied").length, 0);
  });

  await t.test("a CA file adds to the system's CAs, without a restart", { skip: process.platform !== "linux" }, async (t) => {
    const [publicUrl, privateUrl] = [await secureServer(t, publicIdentity), await secureServer(t, privateIdentity)];
    const outcome = (url) => db.action("get", { url }).then(({ text, error }) => text ?? error);
    for (const [contents, expected] of [
      [undefined, /not in use: cannot read .*private\.pem/],
      [privateIdentity.cert, /^secure$/],
      ["not a certificate", /not in use: expected complete PEM/],
    ]) {
      if (contents) cas.write("private.pem", contents);
      await until(async () => expected.test(await outcome(privateUrl)));
      assert.equal(await outcome(publicUrl), "secure");
    }
  });
});
