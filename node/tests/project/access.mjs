// Mistakes that must not give anyone access, under `flower dev`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { launch, nodeAt, until } from "../launcher.mjs";
import { reservePorts } from "../ports.mjs";
import { authProject } from "./auth-support.mjs";
import { startDev } from "./dev-cluster.mjs";
import { project, start } from "./project.mjs";

const HEAD = 'import { action, endpoint, fault, files, migration, mutation, query, t, table, timer } from "@flower/sdk";\n';

async function startApp(t, source, others = {}) {
  const files = project(t, { "app.js": HEAD + source, ...others });
  const app = await start(files.path("app.js"));
  t.after(app.stop);
  return { ...files, app, flower: (command, code) => files.run(`FLOWER_ADMIN_URL=${app.adminUrl} flower ${command}`, code) };
}

test("a promise that is tested and not awaited fails the action before its next request", async (t) => {
  const source = `table("notes", {});
    const vault = files("vault", { maxBytes: 9, upload: "users" });
    export const never = query({ args: {}, allow: "anyone" }, () => false);
    export const add = mutation({ args: {}, allow: "anyone" }, (tx) => tx.notes.insert({}));
    export const count = query({ args: {} }, (db) => db.notes.count());
    const open = { args: {}, allow: "anyone" };
    export const stored = action(open, async (ctx) => { const isOwner = ctx.query(never); if (isOwner) return ctx.mutation(add); });
    const ask = (ctx) => ctx.query(never);
    export const helper = action(open, (ctx) => (ask(ctx) ? "passed" : "denied"));
    export const page = endpoint((ctx, request) => { const user = ctx.authenticate(request); return new Response(user ? "passed" : "denied"); });
    export const cached = action(open, (ctx) => { let known; const get = () => known || (known = ask(ctx)); return Promise.all([get(), get()]); });
    export const store = action({ args: {} }, (ctx) => ctx.writeFile(vault, "secret"));
    export const read = action({ args: { id: t.text() }, allow: "users" }, async (ctx, { id }) => (await ctx.readFile(vault, id)).text());`;
  const { app } = await startApp(t, source);
  for (const name of ["stored", "helper"]) await assert.rejects(app.client.action(name), /true in any condition; await it \(at app.js:/);
  assert.equal((await app.endpoint("page")).status, 500);
  assert.deepEqual([await app.client.query("count"), await app.client.action("cached")], [0, [false, false]]);
  await assert.rejects(app.as({ sub: "bob" }).action("read", { id: await app.client.action("store") }), { code: "forbidden", message: /ctx.asService/ });
});

test("undeclared arguments, async helpers and missing awaits fail, and flower check names them", async (t) => {
  const source = `import { flush } from "library";
    table("shares", { code: t.text() }, { indexes: { byCode: ["code"] } });
    export const add = mutation({ args: {} }, (tx) => (flush(), tx.shares.insert({ code: tx.uuid() })));
    export const open = query({ allow: "anyone" }, (db, { code }) => db.shares.byCode.range({ code }).first());
    const isOwner = async () => false;
    export const remove = mutation({ args: { id: t.id("shares") }, allow: "users" }, (tx, { id }) => (isOwner() ? tx.shares.delete(id) : false));
    export const never = query({ args: {}, internal: true }, () => false);
    export const guarded = action({ args: {}, allow: "users" }, async (ctx) => (!ctx.query(never) ? "denied" : "passed"));
    export const signed = action({ args: {}, allow: "users" }, () => (crypto.subtle.verify("HMAC", {}, {}, {}) ? "passed" : "denied"));
    export const count = query({ args: {} }, (db) => db.shares.count());
    export const relay = action({ args: {}, allow: "users" }, (ctx) => ctx.query(count));
    export const loaded = isOwner() ? query({ args: {} }, () => 1) : null;`;
  const library = { "node_modules/library/index.js": "export async function flush() {\n  return idle() ? 1 : 2;\n}\nasync function idle() {}" };
  const { app, flower } = await startApp(t, source, library);
  const [id, bob] = [await app.client.mutate("add"), app.as({ sub: "bob" })];
  for (const db of [bob, app.client]) await assert.rejects(db.query("open", { code: { gte: "" } }), { code: "invalid-args", message: /args: \{ code: / });
  await assert.rejects(bob.mutate("remove", { id }), /an async function at app.js:7:.*remove async/);
  for (const name of ["guarded", "signed"]) await assert.rejects(bob.action(name), /true in any condition; await it/);
  await assert.rejects(bob.action("relay"), { code: "forbidden", message: /'count' allows end users.*pass ctx.asService/s });
  assert.deepEqual([await app.client.query("count"), await app.client.query("loaded")], [1, 1]);

  for (const command of ["check app.js", "check --deployed"]) {
    const lines = Array.from(flower(command, 1).matchAll(/error: app.js:(\d+)/g), ([, line]) => Number(line));
    assert.deepEqual(lines.sort((a, b) => a - b), [5, 6, 7, 9, 12], command);
  }
  assert.match(flower("deploy app.js", 1), /nothing was deployed/);
});

test("a rule that makes a role's rule and does not call it admits nobody", async (t) => {
  const source = `import { flowerAuth } from "@flower/auth";
    export const { auth, authRead, authWrite, authMail, hasRole } = flowerAuth({});
    const later = hasRole("owner"), args = { amount: t.int() };
    export const uncalled = query({ args, allow: (caller, { amount }) => hasRole("admin") && amount < 100 }, () => 1);
    export const called = query({ args, allow: (caller, { amount }) => hasRole("admin")(caller) && amount < 100 }, () => 1);`;
  const app = await start(authProject(t, { "app.js": HEAD + source }).path("app.js"));
  t.after(app.stop);
  const [admin, member] = ["admin", "member"].map((role) => app.as({ sub: role, tenant_roles: { _: [role] } }));
  await assert.rejects(member.query("uncalled", { amount: 1 }), /returns a rule.*call it/);
  await assert.rejects(member.query("called", { amount: 1 }), { code: "forbidden" });
  assert.equal(await admin.query("called", { amount: 1 }), 1);
});

test("only a local program is the service", async (t) => {
  const source = `export const who = query({ args: {}, allow: "anyone" }, (db) => db.caller.kind);
    export const hook = endpoint((ctx, request) => new Response(request.headers.get("authorization")));`;
  const { app } = await startApp(t, source);
  const token = `Bearer ${await app.token({ sub: "ann" })}`;
  async function ask(url, headers, init) {
    const response = await fetch(url, { headers, ...init });
    return response.ok ? (await response.text()).replaceAll('"', "") : response.status;
  }
  for (const [headers, expected] of [
    [{}, ["service", "service", "user", true]],
    [{ origin: "http://localhost:5173" }, ["anonymous", "anonymous", "user", true]],
    [{ "sec-fetch-site": "same-origin" }, ["anonymous", "anonymous", "user", true]],
    [{ "x-forwarded-for": "::1", "x-forwarded-proto": "http" }, ["anonymous", "anonymous", "user", true]],
    [{ "x-forwarded-for": "127.0.0.1, 203.0.113.7" }, ["anonymous", "anonymous", 403, false]],
  ]) {
    const kinds = [{}, { authorization: "Bearer any" }, { authorization: token }].map((own) => ask(`${app.url}/v1/p/_/q/who`, { ...headers, ...own }));
    const issued = await ask(`${app.url}/v1/dev/token`, headers, { method: "POST", body: '{"sub": "bob"}' });
    assert.deepEqual([...(await Promise.all(kinds)), issued !== 403], expected, JSON.stringify(headers));
    assert.equal(await ask(`${app.url}/v1/p/_/http/hook`, { ...headers, authorization: "Basic a" }), "Basic a");
  }
  const inConsole = `${app.adminUrl}/v1/admin/call/v1/p/_/q/who`;
  assert.equal(await ask(inConsole, { origin: app.adminUrl, "sec-fetch-site": "same-origin" }), "service");
  assert.equal(await ask(inConsole, { "x-forwarded-for": "203.0.113.7" }), 403);
});

test("a node with an identity provider does not start without tokens", async (t) => {
  const cwd = project(t, { keys: "" }, { packages: false }).path("");
  const env = { FLOWER_JWT_ISSUER: "issuer", FLOWER_JWT_AUDIENCE: "app", FLOWER_JWT_KEYS_FILE: "keys" };
  const node = launch(t, "flower", [...nodeAt(await reservePorts()).serve, "--data=data"], { cwd, env });
  assert.notEqual((await node.closed)[0], 0);
  assert.match(node.output(), /FLOWER_JWT_ISSUER is set and FLOWER_AUTH_DIR is not/);
});

test("a failing migration holds only its own table, and no expired file is served", async (t) => {
  const source = `const until = { until: t.time() }, notes = table("notes", until, { expires: "until" });
    table("links", until, { expires: "until" });
    files("shared", { maxBytes: 9, fields: until, expires: "until", read: "anyone" });
    table("pins", { file: t.id("shared", { onDelete: "restrict" }) });
    export const add = mutation({}, (tx, { table, row }) => tx[table].insert(row));
    export const counts = query({}, (db) => [db.notes.count(), db.links.count(), db.shared.count()]);`;
  const { app, write, flower } = await startApp(t, source);
  const row = { until: app.now + 3_600_000 };
  for (const table of ["notes", "links"]) await app.client.mutate("add", { table, row });
  const file = await app.client.upload("shared", "private", { fields: row });
  await app.client.mutate("add", { table: "pins", row: { file } });
  const url = await app.client.fileUrl("shared", file);
  write("next.js", `${HEAD}${source} migration("typo", notes, (note) => note.missing.length);`);
  flower("deploy next.js");
  assert.equal((await fetch(url)).status, 200);
  await app.advance(3_600_000).catch(() => {});
  await until(async () => (await app.client.query("counts"))[1] === 0);
  assert.deepEqual([await app.client.query("counts"), (await fetch(url)).status], [[1, 0, 1], 404]);
});

test("a timer's cursor does not depend on the secret, and no user can present it", async (t) => {
  const source = `table("notes", { cursor: t.text().optional() });
    const save = timer("save", {}, (tx) => void tx.notes.insert({ cursor: tx.notes.range().page({ size: 1 }).cursor }));
    export const fill = mutation({}, (tx) => [tx.notes.insert({}), tx.notes.insert({}), save.set(tx, {})]);
    export const page = query({ args: { cursor: t.text().optional() }, allow: "users" }, (db, args) => db.notes.range().page(args).rows);`;
  const { app } = await startApp(t, source);
  await app.client.mutate("fill");
  await app.advance(1_000);
  const [first, , { cursor }] = await app.client.query("page");
  assert.ok(Buffer.from(cursor, "base64url").includes(first.id));
  assert.equal((await app.client.query("page", { cursor })).length, 2);
  await assert.rejects(app.as({ sub: "bob" }).query("page", { cursor }), { code: "invalid-args" });
});

test("an old export brings back no access rule unless that is accepted", async (t) => {
  const source = (allow, fields = "") => `${HEAD} table("notes", { text: t.text(), ${fields} });
    export const add = mutation({}, (tx) => tx.notes.insert({ text: "private" }));
    export const notes = query({ args: {}, allow: "${allow}" }, (db) => db.notes.all().length);`;
  const dev = await startDev(t, source("anyone"));
  await dev.flower("export empty.ndjson");
  await dev.flower("partition create acme");
  await dev.client.partition("acme").mutate("add");
  await dev.flower("export acme.ndjson --partition acme");
  await dev.deploy(source("users"));
  const anonymous = async (partition) => (await fetch(`${dev.url}/v1/p/${partition}/q/notes`, { headers: { authorization: "Anonymous" } })).status;

  assert.match(await dev.flower("import empty.ndjson --partition _", 3), /nothing was written.*--replace-application/);
  const { header, bundle } = Object.assign({}, ...dev.read("empty.ndjson").trim().split("\n").map((line) => JSON.parse(line)));
  const body = [{ fence: {}, import: "a", step: { begin: header } }, { bundle }].map((line) => JSON.stringify(line)).join("\n");
  const direct = await fetch(`${dev.adminUrl}/v1/admin/p/_/import`, { method: "POST", body });
  assert.deepEqual([(await direct.json()).code, await anonymous("acme")], ["replaces-application", 401]);
  assert.match(await dev.flower("import empty.ndjson --partition _ --replace-application"), /now runs the export's application/);
  await until(async () => (await anonymous("acme")) === 200);

  // This tenant's rows do not fit the cluster's application, so it stays on that of its export.
  await dev.flower("partition delete acme --confirm acme");
  await dev.deploy(source("users", "rank: t.int()"));
  await dev.flower("partition create copy --for-import");
  assert.match(await dev.flower("import acme.ndjson --partition copy"), /stays on the export's application/);
  assert.deepEqual([await anonymous("copy"), await dev.client.partition("copy").query("notes")], [503, 1]);
  await dev.deploy(source("users"));
  await until(async () => (await anonymous("copy")) === 401);
});
