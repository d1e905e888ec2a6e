// A file store and sample data for the tests of files.

import assert from "node:assert/strict";
import { createCipheriv, createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { createConnection, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "../../sdk/client/client.js";

export const APP = readFileSync(new URL("files-app.js", import.meta.url), "utf8");
export const sha256 = (bytes) => createHash("sha256").update(bytes).digest("hex");
export const bytesOf = async (response) => Buffer.from(await (await response).arrayBuffer());
/** The same bytes for the same size. */
export const sample = (size) => createCipheriv("aes-128-ctr", Buffer.alloc(16, size), Buffer.alloc(16)).update(Buffer.alloc(size));

/** Forwards connections to a port on loopback. `onData` sees each chunk, and can end its connection. */
export async function relay(t, port) {
  const sockets = new Set();
  const server = createServer((near) => {
    const far = createConnection({ port, host: "127.0.0.1", noDelay: true });
    near.setNoDelay();
    for (const [from, to, direction] of [[near, far, "request"], [far, near, "response"]]) {
      sockets.add(from);
      from.on("error", () => {}).on("close", () => sockets.delete(from) && to.end());
      from.on("data", (chunk) => control.onData?.(direction, chunk) === "cut" && [near, far].map((one) => one.destroy()));
      from.pipe(to);
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const control = { url: `http://127.0.0.1:${server.address().port}`, onData: undefined };
  t.after(() => server.close() && [...sockets].map((socket) => socket.destroy()));
  return control;
}

/**
 * An empty store: a prefix of the S3 server in `S3_SERVER`, behind `wire`, or else a directory.
 * @param {import("node:test").TestContext} t
 */
export async function fileStore(t) {
  const [s3, name] = [JSON.parse(process.env.S3_SERVER ?? "null"), randomUUID()];
  const root = s3 ? join(s3.objects, name) : mkdtempSync(join(tmpdir(), "flower-files-"));
  process.on("exit", () => rmSync(root, { recursive: true, force: true }));
  const wire = s3 && (await relay(t, new URL(s3.endpoint).port));
  const env = s3
    ? { FLOWER_FILES_URL: `${s3.url}/${name}`, FLOWER_FILES_ENDPOINT: wire.url, FLOWER_FILES_CREDENTIALS_DIR: s3.credentials }
    : { FLOWER_FILES_URL: `file://${root}` };
  const keys = () => (existsSync(root) ? readdirSync(root, { recursive: true }) : []);
  return { env, wire, root, objects: () => keys().filter((key) => /^[^/]+\/files\/[^/]+\/\w{36}$/.test(key)).sort() };
}

/** Shortcuts for files-app.js, through this client. */
export function app(db) {
  const write = (method) => (kind, ...args) => db.mutate("write", { kind, method, args });
  const list = (kind) => db.query("list", { kind }, { read: "fresh" });
  const row = async (kind, id) => (await list(kind)).find((file) => file.id === id);
  return { list, row, insert: write("insert"), patch: write("patch"), replace: write("replace"), remove: write("delete") };
}

/** A client for an end user of `flower dev`, or an anonymous one. */
export async function user(t, url, sub, options) {
  const issue = async () => (await (await fetch(`${url}/v1/dev/token`, { method: "POST", body: JSON.stringify({ sub }) })).json()).token;
  const db = connect(url, { userToken: sub ? await issue() : null, ...options });
  t.after(() => db.close());
  return db;
}

/** The status and code of an error response. */
export async function refusal(request) {
  const response = await request;
  assert.equal(response.headers.get("content-type"), "application/problem+json");
  return `${response.status} ${(await response.json()).code}`;
}
