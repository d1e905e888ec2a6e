// Named tokens and the audit log, on a leader, its follower and a node of another group.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { hash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { connect } from "node:net";
import { text as readText } from "node:stream/consumers";
import { after, test } from "node:test";
import { binary, data, until } from "./dev-cluster.mjs";
import { cluster, secret } from "./secure-cluster.mjs";

/** @typedef {{ url: string, adminUrl: string, port: number }} Node */
/** @typedef {{ method?: string, body?: unknown, headers?: Record<string, string> }} Options */

/** @type {(line: string, env?: Record<string, string>) => string} */
const flower = (line, env = {}) => execFileSync(binary, line.split(" "), { env, cwd: data, encoding: "utf8", stdio: "pipe" });
/** @type {(flags: string) => { token: string, line: string }} */
const grant = (flags) => JSON.parse(flower(`grant ${flags} --output json`));

const named = {
  root: grant("root --role admin"),
  ann: grant("ann --role reader"),
  backend: grant("backend --role client --partitions *"),
  shop: grant("shop --role client --partitions acme"),
  other: grant("other --role client --partitions _,acme-2"),
};
const tokens = {
  ...Object.fromEntries(Object.entries(named).map(([name, { token }]) => [name, token])),
  admin: secret("admin"),
  client: secret("client"),
  stranger: grant("stranger --role admin").token,
};

/** @param {string[]} lines */
function setGrants(lines) {
  writeFileSync(`${data}/grants`, lines.join("\r\n"), "latin1");
  renameSync(`${data}/grants`, `${data}/auth/grants`);
}
const LINES = Object.values(named).map(({ line }) => line);
setGrants(LINES);

for (const folder of ["files", "backups"]) mkdirSync(`${data}/${folder}`);
const stores = { FLOWER_FILES_URL: `file://${data}/files`, FLOWER_BACKUP_URL: `file://${data}/backups` };
const FLOWER_LOG = "off,flower_node::audit=off,flower_node::http::routes=debug";
const nodes = await cluster([2, 1], { FLOWER_LOG, FLOWER_LOG_FORMAT: "json", ...stores });
const [first] = nodes;
await until(() => first.flower("deploy -", readFileSync(new URL("roles-app.js", import.meta.url))).catch((error) => console.error(error.stderr)));
await first.admin("partitions", () => ({ name: "acme", group: 0 }));

const streams = new AbortController();
after(() => streams.abort());

/** @type {(node: Node) => string[]} */
const linesOf = (node) => readFileSync(`${data}/${node.port}.log`, "utf8").split("\n").slice(0, -1);
/** @type {(node: Node) => Record<string, any>[]} */
const logOf = (node) => linesOf(node).map((line) => JSON.parse(line));
/** @type {(id: string, among?: Node[]) => Record<string, any>[]} */
const auditOf = (id, among = nodes) => among.flatMap(linesOf).filter((line) => line.includes(`"request_id":"${id}"`)).map((line) => JSON.parse(line));
/** @type {(node: Node, path: string) => string} */
const adminCall = (node, path) => `${node.adminUrl}/v1/admin/call/v1/p/acme/${path}`;
const AS_USER = { "flower-as-user": encodeURIComponent('{"sub":"bob","email":"private-claim"}') };

/** @type {(who: string, url: string, options?: Options) => Promise<Response>} */
function send(who, url, { body, method = body === undefined ? "GET" : "POST", headers } = {}) {
  const own = { authorization: `Bearer ${tokens[who]}`, "flower-read": "fresh", ...headers };
  return fetch(url, { method, headers: own, body: typeof body === "object" ? JSON.stringify(body) : body, signal: streams.signal });
}

/**
 * Repeats a request until its outcome is final, and checks its status.
 * @type {(status: number, who: string, url: string, options?: Options) => Promise<{ text: string, id: string }>}
 */
function expect(status, who, url, options = {}) {
  const headers = { "idempotency-key": randomUUID(), ...options.headers };
  return until(async () => {
    const response = await send(who, url, { ...options, headers });
    const text = await response.text();
    if (text.includes('"retryable":true')) return undefined;
    assert.equal(response.status, status, `${who}: ${url}: ${text}`);
    return { text, id: response.headers.get("flower-request-id") };
  });
}

/** @type {(who: string, url: string, queries: object[]) => Promise<{ text: string, ended: boolean }>} */
async function watch(who, url, queries) {
  const response = await until(() => send(who, url, { body: { queries } }).then((reply) => reply.status < 429 && reply));
  assert.equal(response.status, 200);
  const seen = { text: "", ended: false };
  const read = async () => {
    for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) seen.text += chunk;
    seen.ended = true;
  };
  read().catch(() => {});
  await until(() => /event: (step|error)/.test(seen.text));
  return seen;
}

/** Waits until the nodes have written the audit lines of all requests so far. */
async function flush() {
  for (const node of nodes) {
    const { id } = await expect(403, "shop", `${node.adminUrl}/v1/admin/report`);
    await until(() => auditOf(id, [node])[0]);
  }
}

const author = JSON.parse((await expect(200, "shop", `${first.url}/v1/p/acme/m/add`, { body: {} })).text);
await expect(200, "shop", `${first.url}/v1/p/acme/m/signIn`, { body: {} });

const BETWEEN_NODES = ["POST internal/1", "POST standby/inspect"];
const FOR_READERS = [
  ..."identity report reports footprint logs groups partitions deployments backup/kept".split(" ").map((path) => `GET ${path}`),
  ..."deployment derived-inputs migrations migrations/gaps jobs export q/{name} files/{kind}/{id}".split(" ").map((path) => `GET ${path}`),
  ..."canaries/inspect footprint/partition jobs/list q/{name} watch".split(" ").map((path) => `POST ${path}`),
  "PATCH watch/{id}",
];

/**
 * The status with which a route must refuse a token, or "allowed".
 * @type {(who: string, port: string, method: string, path: string) => number | "allowed"}
 */
function verdict(who, port, method, path) {
  const route = `${method.replace("HEAD", "GET")} ${path.replace(/^\/v1\/(admin\/(call\/v1\/)?)?(p\/\{partition\}\/)?/, "")}`;
  if (port === "client" && route.includes("/__") && !["admin", "stranger"].includes(who)) return 403;
  if (["admin", "client", "stranger"].includes(who)) return who === port ? "allowed" : 401;
  const allowed = {
    root: !BETWEEN_NODES.includes(route),
    ann: FOR_READERS.includes(route),
    backend: port === "client",
    shop: port === "client" && path.includes("{partition}"),
  };
  return allowed[who] ? "allowed" : 403;
}

/**
 * Every route that needs a token, according to the node's table.
 * @param {Node} node
 */
async function routesOf(node) {
  const paths = [...new Set(logOf(node).flatMap((line) => (line.message === "route" ? line.path : [])))];
  const isAdmin = (/** @type {string} */ path) => path.startsWith("/v1/admin/");
  const calls = paths.filter((path) => path.startsWith("/v1/p/"));
  const ports = { client: paths.filter((path) => !isAdmin(path)), admin: [...paths.filter(isAdmin), ...calls.map((path) => `/v1/admin/call${path}`)] };
  const routes = [];
  for (const [port, all] of Object.entries(ports)) {
    for (const path of all) {
      const filled = path.replace("{partition}", "acme").replace("m/{name}", "m/add").replace("a/{name}", "a/addLater").replace(/\{\w+\}/g, "list");
      const url = (port === "admin" ? node.adminUrl : node.url) + filled.replace(/export$/, "export?tables=authors");
      const response = await send("root", url, { method: "PROPFIND" });
      assert.equal(response.status, 405, await response.text());
      routes.push(...response.headers.get("allow").split(",").map((method) => ({ port, method, path, url })));
    }
  }
  assert.ok(routes.length > 130, `only ${routes.length} routes were found`);
  return routes;
}

/**
 * Returns the request's id if it must be logged as denied, and `undefined` if it must be repeated.
 * @type {(who: string, route: { port: string, method: string, path: string, url: string }) => Promise<string[] | undefined>}
 */
async function checkRoute(who, { port, method, path, url }) {
  const expected = verdict(who, port, method, path);
  // An invalid body keeps an allowed change from happening. Some routes check only its size.
  const body = expected !== "allowed" || /\/[qma]\//.test(path) ? "{}" : "{";
  const ignoresBody = expected === "allowed" && /(prepare-stop|fork|compact|scrub|checkpoint)$/.test(path);
  const oversize = ignoresBody && { "content-length": 1 << 30, connection: "close" };
  // `fetch` would take several times as long for these thousands of requests.
  const sent = request(url, { method, headers: { authorization: `Bearer ${tokens[who]}`, ...oversize } }).on("error", () => {});
  const [response] = await once(sent.end(["GET", "HEAD"].includes(method) ? undefined : body), "response");
  const text = await readText(response);
  if (expected !== "allowed" && response.statusCode > 500) return undefined;
  const actual = [401, 403].includes(response.statusCode) ? response.statusCode : "allowed";
  assert.equal(actual, expected, `${who}: ${method} ${url}: ${text}`);
  return actual === 403 && who in named ? [response.headers["flower-request-id"]] : [];
}

test("every route admits exactly its roles, logs its refusals, and lets a reader change nothing", async () => {
  const rows = async () => (await expect(200, "root", adminCall(first, "q/list"))).text;
  const routes = (await Promise.all(nodes.map(routesOf))).flat();
  const denied = [];
  async function callAll(/** @type {string[]} */ callers) {
    for (const route of routes) denied.push(...(await Promise.all(callers.map((who) => until(() => checkRoute(who, route))))).flat());
  }
  const before = await rows();
  await callAll(["ann", "other", "stranger"]);
  assert.equal(await rows(), before);
  await callAll(["root", "backend", "shop", "admin", "client"]);
  assert.notEqual(await rows(), before);
  await flush();
  const logged = new Set(nodes.flatMap(logOf).flatMap((line) => (line.token && line.outcome === "denied" ? line.request_id : [])));
  assert.deepEqual(denied.filter((id) => !logged.has(id)), []);
});

test("a reader sees ordinary tables, but no login table and no internal function", async () => {
  const page = (/** @type {string} */ table) => ({ name: "__tables.page", args: { table } });
  for (const node of nodes) {
    const pages = adminCall(node, "q/__tables.page");
    const scoped = `${node.adminUrl}/v1/admin/p/acme`;
    assert.match((await expect(200, "ann", pages, { body: { table: "authors" } })).text, /Ada/);
    assert.match((await expect(200, "root", pages, { body: { table: "authSession" } })).text, /private-session/);
    for (const body of ['{"table":"authSession"}', '{"table":"authors","table":"\\u0061uthSession"}']) {
      await expect(403, "ann", pages, { body });
      await expect(403, "ann", `${pages}?args=${encodeURIComponent(body)}`);
    }
    // An unknown argument would keep the table's name out of the audit log.
    await expect(400, "ann", pages, { body: { table: "authors", writes: 1 } });
    await expect(200, "root", adminCall(node, "q/sessions"));
    await expect(403, "ann", adminCall(node, "q/sessions"));
    for (const who of ["ann", "root", "shop"]) await expect(403, who, `${node.url}/v1/p/acme/q/__tables.page`, { body: { table: "authors" } });

    await expect(403, "ann", adminCall(node, "watch"), { body: { queries: [page("authors"), page("authSession")] } });
    const seen = await watch("ann", adminCall(node, "watch"), [page("authors"), { name: "sessions" }]);
    await until(() => seen.text.includes("Ada") && seen.text.includes("forbidden"));
    const [, id] = seen.text.match(/"watch":"(.*?)"/);
    await expect(403, "ann", adminCall(node, `watch/${id}`), { method: "PATCH", body: { add: [{ id: "more", ...page("authSession") }] } });

    await expect(403, "ann", `${scoped}/explain/query`, { body: page("authSession") });
    for (const query of ["", "tables=", "tables=authors%2CauthSession", "tables=authors&%74ables=authSession", "tables=authors&cells=true"]) {
      await expect(403, "ann", `${scoped}/export?${query}`);
    }

    await expect(200, "ann", adminCall(node, "q/list"), { headers: AS_USER });
    for (const path of ["m/add", "a/addLater", "q/sessions"]) await expect(403, "ann", adminCall(node, path), { body: {}, headers: AS_USER });
  }
});

test("a client stays in its partitions, and a retry with another token applies once", async () => {
  for (const node of nodes) {
    const base = `${node.url}/v1/p/acme`;
    await expect(403, "shop", `${base}/a/tenants`, { body: {} });
    await expect(200, "backend", `${base}/a/tenants`, { body: {} });
    assert.doesNotMatch((await watch("other", `${node.url}/v1/p/_/watch`, [{ name: "acme/list" }])).text, /Ada/);
    const file = JSON.parse((await expect(200, "shop", `${base}/files/scans?name=a.txt`, { body: "scan" })).text);
    assert.equal((await expect(200, "ann", `${base}/files/scans/${file.id}`)).text, "scan");
    for (const [url, own, shared] of [[`${base}/m/add`, "shop", "client"], [adminCall(node, "m/add"), "root", "admin"]]) {
      // Arguments of this size reach the leader over HTTP.
      const call = { body: { name: "x".repeat(5_000) }, headers: { "idempotency-key": randomUUID() } };
      assert.equal((await expect(200, own, url, call)).text, (await expect(200, shared, url, call)).text);
    }
  }
});

test("the commands work with a reader's token", () => {
  const env = { FLOWER_URL: first.url, FLOWER_ADMIN_URL: first.adminUrl, FLOWER_TOKEN: tokens.ann, FLOWER_ADMIN_TOKEN: tokens.ann };
  for (const line of ["data authors", "query list"]) assert.match(flower(`${line} --partition acme`, env), /Ada/);
  assert.match(flower("partition list", env), /acme/);
  flower("export --tables authors --all-partitions tables", env);
  assert.match(readFileSync(`${data}/tables/authors.jsonl`, "utf8"), /Ada/);
  assert.throws(() => flower("export --tables authSession --all-partitions logins", env), /cannot read 'authSession'/);
  assert.throws(() => flower("call add --partition acme", env), { status: 3, message: /the reader token 'ann' cannot/ });
  assert.throws(() => grant("eve --role reader --partitions acme"), { stdout: /only a client/ });
});

test("the log says who did what and where, without values", async () => {
  const edit = { table: "authors", writes: [{ op: "patch", id: author, row: { name: "private-name" } }] };
  const edited = { tables: "authors", operations: "patch", rows: author };
  for (const node of nodes) {
    const base = `${node.adminUrl}/v1/admin`;
    for (const [who, url, options, fields] of [
      ["root", adminCall(node, "m/__tables.write"), { body: edit }, edited],
      ["root", adminCall(node, "mutations"), { body: { calls: [{ name: "__tables.write", key: randomUUID(), args: edit }] } }, edited],
      ["root", `${node.url}/v1/p/acme/m/add`, { body: { name: "private-name" } }, { names: "add" }],
      ["admin", adminCall(node, "a/addLater"), { body: {}, headers: AS_USER }, { user: "bob" }],
      ["ann", adminCall(node, 'q/__tables.page?args={"table":"authors"}'), {}, { tables: "authors", role: "reader" }],
      ["root", adminCall(node, "m/__tables.write"), { body: JSON.stringify(edit).replace("{", '{"table":"other",') }, edited],
      ["ann", `${base}/p/acme/export?tables=authors`, {}, { tables: "authors" }],
      ["root", `${base}/partitions/quota`, { body: { name: "acme" }, headers: { "flower-forwarded-by": "1" } }, {}],
    ]) {
      const { id } = await expect(200, who, url, options);
      await flush();
      const wanted = Object.entries({ token: who, partition: "acme", outcome: "ok", ...fields });
      assert.ok(auditOf(id).some((line) => wanted.every(([name, value]) => line[name] === value)), `${url}: ${JSON.stringify(auditOf(id))}`);
      assert.equal(auditOf(id, [node])[0].token, who);
    }
    const unlogged = [await expect(200, "admin", `${base}/report`), await expect(200, "shop", `${node.url}/v1/p/acme/q/list`)];
    await flush();
    assert.deepEqual(unlogged.flatMap(({ id }) => auditOf(id)), []);
  }
  assert.doesNotMatch(JSON.stringify(nodes.map(logOf)), /private-|flwr_|0123456789abcdef/);
});

/**
 * Sends an admin request, and returns its response and its line on the receiving node.
 * @type {(node: Node, path: string, body: unknown, who?: string) => Promise<Record<string, any>>}
 */
async function audited(node, path, body, who = "root") {
  const { id, response } = await until(async () => {
    const reply = await send(who, `${node.adminUrl}/v1/admin/${path}`, { body });
    const response = await reply.json();
    return !response?.retryable && { id: reply.headers.get("flower-request-id"), response };
  });
  const line = await until(() => auditOf(id, [node])[0]);
  return { ...line, response, asked: JSON.parse(line.asked ?? "{}"), result: JSON.parse(line.result ?? "{}") };
}

test("the log says what an admin request asked and what it changed, on every node that it passes", async () => {
  for (const node of nodes) {
    await expect(200, "shop", `${node.url}/v1/p/acme/m/post`, { body: {} });
    // serde also accepts a request's fields as an array.
    for (const [body, filter, count] of [[{ name: "mails", filter: { key: "private-key" } }, "key", 0], [["mails", "all", null, null], "all", 3]]) {
      const { asked, result, names } = await audited(node, "p/acme/jobs/cancel", body);
      assert.deepEqual([asked, result, names], [{ name: "mails", filter }, { count }, "mails"]);
    }
    const source = 'throw new Error("private-source")';
    const { asked, outcome, code } = await audited(node, "deploy?partial=true", { fence: {}, source });
    assert.deepEqual([asked, outcome, code], [{ bundle: hash("sha256", source), partial: "true" }, "failed", "bad-bundle"]);
  }
  const { asked } = await audited(first, "partitions/declared", Array.from({ length: 500 }, (_, index) => `${index}`.padEnd(999, "x")));
  assert.deepEqual([asked.body[0].length, asked.body.slice(20)], [256, ["and 480 more"]]);
  for (const url of ["invalid://ann:private-password@store", "file:///backups/../ann@private-folder"]) {
    const { asked: store, response } = await audited(first, "archives", { store: { url } });
    assert.deepEqual([store, response.status], [{ "store.url": "(withheld)" }, 400]);
  }
  assert.doesNotMatch(JSON.stringify(nodes.map(logOf)), /private-/);
});

test("a failed restore is logged as failed, also by the group that ran it", async () => {
  const restore = { name: "acme", id: "too-early", timeMs: 1_600_000_000_000 };
  await until(async () => {
    const { asked, outcome, response } = await audited(nodes[2], "partitions/restore", restore);
    assert.deepEqual([asked, outcome], [restore, response.phase === "failed" ? "failed" : "running"], JSON.stringify(response));
    return outcome === "failed";
  });
  await until(() => nodes.flatMap(logOf).some((line) => line.operations === "RestorePartition" && line.partition === "acme" && line.outcome === "failed"));
  assert.equal((await audited(nodes[2], "partitions/restore/cancel", { name: "acme", id: restore.id })).outcome, "ok");
});

test("the route between groups logs changes, but no reads", async () => {
  // In postcard: group 0 of the cluster "test", and then the numbers of a request and a command.
  const [status, stopCanaries] = ["\x02", "\x04\x0d"].map((request) => `\x01\x04test\x00${request}`);
  const { id } = await expect(200, "admin", `${first.adminUrl}/v1/admin/internal/1`, { body: status });
  const { token, operations, outcome } = await audited(first, "internal/1", stopCanaries, "admin");
  assert.deepEqual([token, operations, outcome, auditOf(id)], ["admin", "StopCanaries", "ok", []]);
});

test("the operator's polls of a standby are logged only if they request a promotion", async () => {
  const follow = { cluster: "west", group: 0, store: { url: `file://${data}/archive` }, followers: [] };
  for (const [promotion, operations] of [[null, []], ["planned", ["promote"]]]) {
    const response = await send("admin", `${first.adminUrl}/v1/admin/standby/follow`, { body: { ...follow, promotion } });
    await flush();
    const lines = auditOf(response.headers.get("flower-request-id"));
    assert.deepEqual(lines.map((line) => line.operations), operations, await response.text());
  }
});

test("a request is logged although its client has left", async () => {
  const socket = connect(first.port + 2, "127.0.0.1").on("data", () => socket.resetAndDestroy());
  const headers = [`authorization: Bearer ${tokens.root}`, "host: flower", "flower-request-id: left", "content-length: 9", "expect: 100-continue"];
  socket.write(`POST /v1/admin/deploy HTTP/1.1\r\n${headers.join("\r\n")}\r\n\r\n`);
  assert.equal((await until(() => auditOf("left")[0])).token, "root");
});

test("refusals without a valid token are counted once they exceed their rate", async () => {
  await until(async () => {
    await Promise.all(Array.from({ length: 30 }, () => expect(401, "stranger", `${first.adminUrl}/v1/admin/report`)));
    return logOf(first).some((line) => line.suppressed > 0);
  });
});

test("tokens are added and revoked despite invalid lines and files, and lose their watches", async () => {
  const open = (/** @type {string} */ who, /** @type {string} */ url) => watch(who, url, [{ name: "list" }]);
  const ending = await Promise.all(nodes.flatMap((node) => [open("ann", adminCall(node, "watch")), open("shop", `${node.url}/v1/p/acme/watch`)]));
  const lasting = await open("backend", `${first.url}/v1/p/acme/watch`);
  const added = grant("eve@example.com --role reader");
  tokens.eve = added.token;
  writeFileSync(`${data}/auth/client`, "short");
  const invalid = [`ann reader ${tokens.ann}`, "caf\xe9", named.root.line, named.root.line.replace("admin", "reader")];
  setGrants([...invalid, named.shop.line.replace("acme", "globex"), named.backend.line.replace("*", "globex, acme"), `${added.line} # analyst`]);
  await until(() => ending.every(({ ended }) => ended));
  for (const node of nodes) {
    await until(() => logOf(node).some((line) => line.token === "eve@example.com" && line.message.endsWith("granted")));
    for (const [who, status] of Object.entries({ eve: 200, client: 200, ann: 401, root: 401, shop: 403 })) await expect(status, who, `${node.url}/v1/p/acme/q/list`);
    assert.deepEqual(logOf(node).flatMap((line) => line.why?.split(":")[0] ?? []), ["line 1", "line 2", "line 4"]);
    assert.doesNotMatch(JSON.stringify(logOf(node)), /flwr_/);
  }
  await expect(200, "backend", `${first.url}/v1/p/acme/m/add`, { body: { name: "Grace" } });
  await until(() => lasting.text.includes("Grace"));
  rmSync(`${data}/auth/grants`);
  await until(() => lasting.ended);
});
