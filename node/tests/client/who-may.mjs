// Tries the manual's table of who may do what, on a leader, its follower and a node of another group.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { after, test } from "node:test";
import { browser } from "../../sdk/auth/testing.js";
import { authProject } from "../project/auth-support.mjs";
import { binary, data, until } from "./dev-cluster.mjs";
import { cluster, secret } from "./secure-cluster.mjs";

const SECRET = "classified";
const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8");
function replaceFile(path, text) {
  writeFileSync(`${data}/next`, text);
  renameSync(`${data}/next`, `${data}/${path}`);
}

const grant = (flags) => JSON.parse(execFileSync(binary, `grant ${flags} --output json`.split(" "), { encoding: "utf8" }));
const [reader, backend] = [grant("ann --role reader"), grant("shop --role client --partitions acme")];
replaceFile("auth/grants", `${reader.line}\n${backend.line}`);
const key = JSON.stringify({ kty: "oct", k: "k".repeat(64) });
replaceFile("keys", key);
for (const folder of ["files", "variables"]) mkdirSync(`${data}/${folder}`);
replaceFile("variables/BETTER_AUTH_SIGNING_KEY", key);
replaceFile("variables/BETTER_AUTH_SECRET", secret("logins"));

const PUBLIC_URL = "http://shop.test";
const nodes = await cluster([2, 1], {
  FLOWER_JWT_ISSUER: "flower-auth",
  FLOWER_JWT_AUDIENCE: "flower-auth",
  FLOWER_JWT_KEYS_FILE: `${data}/keys`,
  FLOWER_APP_ENV: `${data}/variables`,
  FLOWER_PUBLIC_URL: PUBLIC_URL,
  FLOWER_FILES_URL: `file://${data}/files`,
  FLOWER_LIMIT_CALLER_RATE: "10000",
  // Keeps the audit lines out of the test's output.
  FLOWER_LOG: "error",
});
const [first] = nodes;
const project = authProject({ after }, { "app.js": read("who-may-app.js") });
project.run(`${binary} check app.js --emit bundle.js`);
await until(() => first.flower("deploy -", project.read("bundle.js")).catch((error) => console.error(error.stderr)));
for (const name of ["acme", "other"]) await first.admin("partitions", () => ({ name, group: 0 }));

/** Repeats a request until its outcome is final. Of a watch, it reads the first update. */
function send(token, url, body, method = body === undefined ? "GET" : "POST") {
  const headers = { "flower-read": "fresh", "idempotency-key": randomUUID(), ...(token && { authorization: `Bearer ${token}` }) };
  return until(async () => {
    const response = await fetch(url, { method, headers, body: typeof body === "object" ? JSON.stringify(body) : body });
    let text = "";
    for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
      text += chunk;
      if (/event: (step|error)\n.*\n\n/s.test(text)) break;
    }
    return !text.includes('"retryable":true') && { status: response.status, text };
  });
}
async function succeed(...request) {
  const { status, text } = await send(...request);
  assert.equal(status, 200, text);
  return JSON.parse(text);
}
const at = (node, path, partition = "acme") => `${node.url}/v1/p/${partition}/${path}`;

async function signIn(name) {
  const visitor = browser(first, { headers: { origin: PUBLIC_URL } });
  const account = { name, email: `${name}@example.com`, password: "a password for tests" };
  const { user } = await visitor.call(...(name ? ["/sign-up/email", account] : ["/sign-in/anonymous", {}]));
  return { id: user.id, visitor, token: await visitor.userToken() };
}
const [guest, user, stranger, banned] = [await signIn(), await signIn("user"), await signIn("stranger"), await signIn("banned")];
const service = secret("client");
const tokens = {
  Anonymous: undefined,
  Guest: guest.token,
  User: user.token,
  Stranger: stranger.token,
  Banned: banned.token,
  Reader: reader.token,
  Backend: backend.token,
  Service: service,
};

for (const partition of ["acme", "other"]) await succeed(service, at(first, "m/fill", partition), {});
const file = (await succeed(service, at(first, "files/scans"), SECRET)).id;
const { cursor } = await succeed(user.token, at(first, "q/page"), {});
const earlierLinks = {
  direct: (await succeed(banned.token, at(first, `files/scans/${file}/link?expiresInMs=604800000`), "")).path,
  action: (await succeed(banned.token, at(first, "a/relay"), { way: "link", id: file })).replace(PUBLIC_URL, ""),
};
await succeed(service, at(first, "m/appoint", "_"), { id: stranger.id });
await stranger.visitor.call("/admin/ban-user", { userId: banned.id });
// The new role has ended the stranger's first token.
tokens.Stranger = await stranger.visitor.userToken();
for (const node of nodes) await until(async () => (await send(banned.token, at(node, "q/forUsers"), {})).status === 401);

const query = (name, args = {}) => (token, node) => send(token, at(node, `q/${name}`), args);
const relay = (way) => (token, node) => send(token, at(node, "a/relay"), { way, id: file });
const hook = (way) => (token, node) => send(token, at(node, `http/hook?way=${way}`));
/** The download that a request for a link leads to. The banned user has a link from before. */
const follow = (ask, earlier) => async (token, node) => {
  if (token === banned.token) return send(undefined, node.url + earlier);
  const link = await ask(token, node);
  return link.status === 200 ? send(undefined, node.url + /\/v1\/p\/[^"]+/.exec(link.text)[0]) : link;
};

/** Each response has the secret if the request was allowed. */
const REQUESTS = {
  'Query for `"anyone"`': query("forAnyone"),
  'Query for `"users"`': query("forUsers"),
  "Query whose rule holds": query("holds"),
  "Query whose rule fails": query("fails"),
  "Query without `allow`": query("forBackends"),
  "Internal query": query("hidden"),
  'Watch of a query for `"users"`': (token, node) => send(token, at(node, "watch"), { queries: [{ id: "a", name: "forUsers", args: {} }] }),
  "Next page of that query, with a user's cursor": query("page", { cursor }),
  'Mutation for `"users"`': (token, node) => send(token, at(node, "m/write"), { tag: "" }),
  "Batch with that mutation": (token, node) => send(token, at(node, "mutations"), { calls: [{ name: "write", key: randomUUID(), args: { tag: "" } }] }),
  async "Job that it schedules, which calls any function"(token, node) {
    const tag = randomUUID();
    const scheduled = await send(token, at(node, "m/write"), { tag });
    return scheduled.status === 200 ? { text: await until(() => succeed(service, at(node, "q/recorded"), { tag })) } : scheduled;
  },
  'Action for `"anyone"` that calls a function for `"users"`': relay("forUsers"),
  "… one whose rule fails": relay("fails"),
  "… one without `allow`": relay("forBackends"),
  "… an internal one": relay("hidden"),
  "… any one with `ctx.asService`": relay("asService"),
  '… that reads a file for `"users"`': relay("read"),
  "… that writes one": relay("write"),
  "… that makes a link to one": follow(relay("link"), earlierLinks.action),
  'Endpoint that calls a function for `"users"`': hook("forUsers"),
  "… as the user of `ctx.authenticate`": hook(""),
  "… with `ctx.asService`": hook("asService"),
  'Upload of a file for `"users"`': (token, node) => send(token, at(node, `files/scans?name=${SECRET}`), "a"),
  "Download of it": (token, node) => send(token, at(node, `files/scans/${file}`)),
  "Link to it, also one from before the ban": follow((token, node) => send(token, at(node, `files/scans/${file}/link`), ""), earlierLinks.direct),
  "Export of a table": (token, node) => send(token, `${node.adminUrl}/v1/admin/p/acme/export?tables=notes`),
  "Table in the console": (token, node) => send(token, `${node.adminUrl}/v1/admin/call/v1/p/acme/q/__tables.page`, { table: "notes" }),
};

test("the manual's table holds on every node", async () => {
  const [, section] = read("../../../docs/guide/users.md").split("## Who may do what");
  const lines = /^\|.*?\n\n/ms.exec(section)[0].trim().split("\n");
  const [[, ...callers], , ...rows] = lines.map((line) => line.slice(2, -2).split(" | "));
  assert.deepEqual([callers, rows.map(([request]) => request)], [Object.keys(tokens), Object.keys(REQUESTS)]);
  for (const node of nodes) {
    const found = [];
    for (const [request] of rows) {
      const responses = await Promise.all(callers.map((caller) => REQUESTS[request](tokens[caller], node)));
      const isDenial = ({ status, text }) => [401, 403, 404].includes(status) || /"code":"(forbidden|unauthenticated)"/.test(text);
      found.push([request, ...responses.map((response) => (response.text.includes(SECRET) ? "Yes" : isDenial(response) ? "No" : response.text))]);
    }
    assert.deepEqual(found, rows, node.url);
  }
});

test("a guest does not get the result that users share", async () => {
  for (let round = 0; round < 3; round++) await succeed(user.token, at(first, "q/forUsers"), {});
  assert.match((await send(guest.token, at(first, "q/forUsers"), {})).text, /allow: \(\) => true/);
});

test("a mounted endpoint is served only at its path", async () => {
  for (const node of nodes) {
    assert.equal((await send(undefined, `${node.url}/feed`)).text, "_");
    for (const partition of ["_", "acme", "missing"]) {
      for (const path of ["http/feed", "http/auth/get-session"]) {
        const { status, text } = await send(undefined, at(node, path, partition));
        assert.deepEqual([status, text.includes("served only there")], [404, true], text);
      }
    }
  }
});

const PAGED = [["mine", {}], ["find", { any: false }], ["find", { any: true }]];
const firstCursors = (node) => Promise.all(PAGED.map(async ([name, args]) => (await succeed(user.token, at(node, `q/${name}`), args)).cursor));
async function statuses(node, cursors, token = user.token, partition = "acme") {
  const next = PAGED.map(([name, args], n) => send(token, at(node, `q/${name}`, partition), { ...args, cursor: cursors[n] }));
  return (await Promise.all(next)).map(({ status }) => status).join();
}

test("a cursor reveals nothing, and lasts through a move and a rotation", async () => {
  const cursors = await firstCursors(first);
  for (const one of cursors) assert.doesNotMatch(Buffer.from(one.slice(2), "base64url").toString("latin1"), /classified/);
  assert.equal(await statuses(first, cursors, tokens.Stranger, "other"), "400,400,400");
  await first.flower("partition move acme --group 1");
  for (const node of nodes) {
    assert.deepEqual(await firstCursors(node), cursors);
    assert.equal(await statuses(node, cursors), "200,200,200");
  }

  const host = nodes[2];
  replaceFile("auth/peer", `${secret("next")}\n${secret("peer")}`);
  const renewed = await until(async () => {
    const current = await firstCursors(host);
    return current.every((one, n) => one !== cursors[n]) && current;
  });
  assert.equal(await statuses(host, cursors), "200,200,200");
  replaceFile("auth/peer", secret("next"));
  await until(async () => (await statuses(host, cursors)) === "400,400,400");
  assert.equal(await statuses(host, renewed), "200,200,200");
});
