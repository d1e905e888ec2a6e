// Nodes and a mock service for the tests of actions, all on loopback.

import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { connect } from "../../sdk/client/client.js";
import { admin, form, launch, launchDev, nodeAt, until } from "../launcher.mjs";
import { reservePorts } from "../ports.mjs";
import { project } from "./project.mjs";

export const source = (file) => readFileSync(new URL(file, import.meta.url), "utf8");

/** Every encoded form of the key contains its middle part. */
export const [KEY, KEY_MIDDLE] = ['a "hunter2hunter2" &/', "hunter2hunter2"];
export const dotenv = (service, key = KEY) => `SERVICE=${service.url}\nAPI_KEY='${key}'\n`;
export const bodies = (requests) => requests.map(({ body }) => JSON.parse(body));
export const isDone = (db, tag) => until(async () => (await db.query("job", { tag })) === null);

/** A server that records the requests for each path, and passes them to that path's route. */
export async function mockService(t) {
  const [routes, log] = [new Map(), []];
  const server = createServer(async (request, response) => {
    const { url: path, method, headers } = request;
    const received = { path, method, headers, body: await text(request).catch(() => null), response };
    if (received.body === null) return;
    log.push(received);
    routes.get(path)?.(response, received);
  });
  server.keepAliveTimeout = 0;
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    /** A path without a route gets no response until the test sends one. */
    route: (path, handler) => routes.set(path, handler),
    received: (path) => log.filter((request) => request.path === path),
  };
}

/** Returns a function that runs a `flower` command against a node and returns its output. */
function commands({ url, adminUrl }, env) {
  const options = { env: { ...process.env, FLOWER_URL: url, FLOWER_ADMIN_URL: adminUrl, ...env } };
  return async (...args) => (await promisify(execFile)("flower", args, options)).stdout;
}

function client(t, url, options) {
  const db = connect(url, options);
  t.after(() => db.close());
  return db;
}

/** Runs `flower dev` on actions-app.js until its first deployment has succeeded or failed. */
export async function dev(t, dotenv, ...flags) {
  const cleanups = [];
  // The node must stop before its directory is removed.
  const files = project({ after: (run) => cleanups.push(run) }, { "app.js": source("actions-app.js"), ".env": dotenv }, { packages: false });
  const args = [files.path("app.js"), `--data=${files.path("data")}`, `--port=${await reservePorts()}`, ...flags];
  const starting = launchDev(t, "flower", args, { accepted: ["deployed", "refused"] });
  t.after(() => cleanups.map((run) => run()));
  const { url, adminUrl, events, output } = await starting;
  return {
    url,
    adminUrl,
    files,
    named: events,
    output,
    flower: commands({ url, adminUrl }),
    db: client(t, url),
    client: (options, urls = url) => client(t, urls, options),
  };
}

/** Runs actions-app.js on a single `flower serve` node. */
export async function serve(t, dotenv, env) {
  const token = (name) => `${name}-${"0123456789abcdef".repeat(2)}`;
  const tokens = Object.fromEntries(["client", "admin", "peer"].map((name) => [`auth/${name}`, token(name)]));
  const cleanups = [];
  const { path, write } = project({ after: (run) => cleanups.push(run) }, { "app.js": source("actions-app.js"), ".env": dotenv, ...tokens }, { packages: false });
  const node = { ...nodeAt(await reservePorts()), adminToken: token("admin") };
  const shared = { FLOWER_AUTH_DIR: path("auth") };
  const own = { FLOWER_APP_ENV: path(".env"), FLOWER_MEMORY_LIMIT_BYTES: "512Mi" };
  launch(t, "flower", [...node.serve, `--data=${path("data")}`], { env: { ...shared, ...own, ...env } });
  t.after(() => cleanups.map((run) => run()));
  await form([node]);
  await admin(node, "report", undefined, { fits: ({ ready }) => ready });
  const flower = commands(node, shared);
  await flower("deploy", path("app.js"));
  return { url: node.url, path, write, flower, db: client(t, node.url, { token: token("client") }) };
}
