// Programs that are written as the manual shows lose no data, and get no wrong answer.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../sdk/client/client.js";
import { eventually, startDev } from "./dev-cluster.mjs";
import { project, start } from "./project.mjs";

const HEAD = 'import { action, cron, derived, fault, migration, mutation, query, queue, t, table } from "@flower/sdk";\n';

async function startApp(t, source, options) {
  const app = await start(project(t, { "app.js": HEAD + source }).path("app.js"), options);
  t.after(app.stop);
  return app;
}

test("absent values", async (t) => {
  const { client } = await startApp(t, `
    const fields = { note: t.text().optional(), due: t.int().optional() };
    table("tasks", fields, { indexes: { byDue: { on: ["due"], count: true } } });
    export const add = mutation((tx, row) => tx.tasks.insert(row));
    export const edit = mutation({ args: { id: t.id("tasks"), ...t.partial(fields) } }, (tx, { id, note }) => tx.tasks.patch(id, { note }));
    export const find = query((db, due) => [db.tasks.byDue.range({ due }).all().map((task) => task.note), db.tasks.byDue.range({ due }).count()]);
    export const echo = query({ args: { a: t.int().optional(), b: t.int().nullable(), c: t.json().optional(), d: t.record(fields) } }, (_, args) => args);`);
  const id = await client.mutate("add", { note: "none" });
  await client.mutate("add", { note: "dated", due: 1 });
  await assert.rejects(client.mutate("edit", { id }), /'note' is undefined; to keep the field, leave it out.*write null/);
  assert.deepEqual(await client.query("find", { lt: 5 }), [["dated"], 1]);
  assert.deepEqual(await client.query("find", { gte: null, lte: 5 }), [["none", "dated"], 2]);
  await client.mutate("edit", { id, note: null });
  assert.deepEqual(await client.query("find", { lte: null }), [[null], 1]);
  assert.deepEqual(await client.query("echo", { a: null, b: null, c: null, d: { due: null } }), { b: null, c: null, d: {} });
});

test("a row counts once in a range that spans its list", async (t) => {
  const { client } = await startApp(t, `
    table("sales", { shop: t.text(), tags: t.list(t.text()), cents: t.int() }, { indexes: { byTag: { on: ["shop", "tags"], sum: ["cents"] } } });
    export const fill = mutation((tx) => [["a", "b", "c"], ["b", "c"], ["c"]].map((tags, n) => tx.sales.insert({ shop: "s", tags, cents: 10 ** n })));
    const sales = (db, tags) => db.sales.byTag.range({ shop: "s", ...(tags && { tags }) });
    export const report = query((db, { tags }) => [sales(db, tags).count(), sales(db, tags).sum("cents"), sales(db, tags).desc().skip(1).all().length]);
    export const page = query((db, { cursor }) => sales(db).page({ cursor, size: 1 }));
    export const totals = query((db, where) => db.sales.byTag.totals(where).map(({ count }) => count));
    export const merge = query((db) => db.sales.byTag.merge([{ shop: "s" }]).all());`);
  await client.mutate("fill");
  for (const tags of [undefined, { gte: "b" }, "c"]) assert.deepEqual(await client.query("report", { tags }), [3, 111, 2]);
  const cents = [];
  for (let page = {}; page.cursor !== null; cents.push(...page.rows.map((row) => row.cents))) page = await client.query("page", { cursor: page.cursor });
  assert.deepEqual(cents, [1, 10, 100]);
  assert.deepEqual(await client.query("totals", { shop: "s" }), [1, 2, 3]);
  await assert.rejects(client.query("totals"), /once for each item of 'tags'/);
  await assert.rejects(client.query("merge"), /one item of the list 'tags'/);
});

test("a field with onDelete is a foreign key", async (t) => {
  const source = (rule) => `${HEAD}table("users", {});
    table("posts", { user: t.id("users"${rule}), seenBy: t.list(t.id("users"${rule})), text: t.text().optional() });
    export const join = mutation((tx) => tx.users.insert({}));
    export const erase = mutation((tx, { id }) => tx.users.delete(id));
    export const post = mutation((tx, row) => tx.posts.insert({ seenBy: [], ...row }));
    export const edit = mutation((tx, { id, ...changes }) => tx.posts.patch(id, changes));`;
  const { client, ...dev } = await startDev(t, source(""));
  const [ann, gone] = [await client.mutate("join"), await client.mutate("join")];
  const orphan = await client.mutate("post", { user: gone });
  await client.mutate("erase", { id: gone });
  assert.match(await dev.deploy(source(', { onDelete: "cascade" }')), /flower data posts --orphans user/);
  await client.mutate("edit", { id: orphan, text: "still editable", seenBy: [ann] });
  for (const [name, args] of [["post", { user: gone }], ["edit", { id: orphan, seenBy: [ann, gone] }], ["edit", { id: gone }]]) {
    await assert.rejects(client.mutate(name, args), ({ code, problem }) => code === "missing-row" && problem.status === 404);
  }
  const users = await Promise.all(Array.from({ length: 40 }, () => client.mutate("join")));
  await Promise.allSettled(users.flatMap((id, n) => [() => client.mutate("erase", { id }), () => client.mutate("post", { user: id })].sort(() => (n % 2) - 0.5).map((call) => call())));
  assert.deepEqual((await dev.json("data posts --orphans user")).rows.map(({ id }) => id), [orphan]);
});

test("a failed derived value rejects the write, with its fault", async (t) => {
  const source = `
    const orders = table("orders", { cents: t.number() });
    const cents = (db, { order }) => db.orders.get(order).cents;
    const each = { each: orders };
    derived("total", { order: t.id(orders) }, t.int(), cents, { materialize: each, index: "byValue" });
    derived("small", { order: t.id(orders) }, t.int(0, 9), cents, { materialize: each, index: "byValue", onError: "store" });
    const positive = (db, key) => (cents(db, key) < 0 ? fault.throw("negative", { data: { by: -cents(db, key) } }) : true);
    derived("valid", { order: t.id(orders) }, t.bool(), positive, { materialize: each, onError: "reject" });
    export const add = mutation((tx, row) => tx.orders.insert(row));
    export const declaring = mutation({ errors: { negative: 422 } }, (tx, row) => tx.orders.insert(row));`;
  const { client, ...dev } = await startDev(t, HEAD + source);
  await client.mutate("add", { cents: 10 });
  const refusal = (name, cents) => client.mutate(name, { cents }).catch(({ problem }) => [problem.status, problem.code, problem.data]);
  assert.deepEqual(await refusal("add", 0.5), [409, "derived-rejected", undefined]);
  assert.deepEqual(await refusal("declaring", -2), [422, "fault:negative", { by: 2 }]);
  assert.deepEqual(await refusal("add", -2), [409, "derived-rejected", { fault: "negative", message: "negative", data: { by: 2 } }]);
  assert.match(await dev.deploy(HEAD + source.replace('materialize: each, onError: "reject"', 'onError: "reject"'), 3), /add materialize/);
});

test("jobs", async (t) => {
  const app = await startApp(t, `
    table("done", { job: t.text() });
    export const save = mutation({ args: { job: t.text() } }, (tx, row) => tx.done.insert(row));
    const once = { attempts: 1 }, pause = (ms = 5) => new Promise((resolve) => setTimeout(resolve, ms));
    export const loop = action(once, (ctx) => ["a", "b"].forEach(async (key) => (await pause(), await ctx.mutation(save, { job: "loop" }, { key }))));
    export const chain = action(once, (ctx) => void pause().then(() => ctx.mutation(save, { job: "chain" })));
    export const refused = action(once, (ctx) => void ctx.mutation(save, { job: 7 }));
    export const late = action(once, async (ctx) => { const failed = Promise.reject(new Error("late")); await pause(); await failed.catch(() => {}); });
    const slow = async () => { await pause(500_000); };
    export const race = action(once, () => Promise.race([pause(), slow(), slow().then(slow), Promise.allSettled([slow()])]));
    export const timer = action(once, () => void setTimeout(() => {}, 500_000));
    const jobs = { loop, chain, refused, late, race, timer };
    export const begin = mutation((tx) => Object.entries(jobs).map(([key, job]) => job.schedule(tx, {}, { key })));
    export const seen = query((db) => [db.done.all().map(({ job }) => job).sort(), Object.entries(jobs).flatMap(([key, job]) => job.get(db, key)?.error ?? [])]);
    export const mails = queue("mails", { body: { to: t.text() }, attempts: 1 });
    export const send = mutation((tx, { key, to }) => mails.send(tx, { to }, { key }));`);
  const { client } = app;

  await t.test("work that nothing awaits finishes or fails its job, unless it has lost a race", async () => {
    await client.mutate("begin");
    await app.advance(0);
    const [done, errors] = await client.query("seen");
    assert.deepEqual([done, errors.length], [["chain", "loop", "loop"], 1]);
    assert.match(errors[0], /nothing awaits it.*invalid arguments for save/s);
  });

  await t.test("the key of a dead or leased message takes a new body", async () => {
    const claim = async () => (await client.mutate("mails.claim")).messages[0];
    for (const end of ["release", "ack"]) {
      const id = await client.mutate("send", { key: end, to: "first" });
      assert.equal(await client.mutate("send", { key: end, to: "duplicate" }), id);
      const { lease } = await claim();
      assert.equal(await client.mutate("send", { key: end, to: "first" }), id);
      if (end === "release") await client.mutate("mails.release", { lease });
      await client.mutate("send", { key: end, to: "second" });
      if (end === "ack") await client.mutate("mails.ack", { lease });
      const next = await claim();
      assert.equal(next.body.to, "second");
      await client.mutate("mails.ack", { lease: next.lease });
    }
  });
});

test("a dead letter repeats no mutation after its receipts have gone", async (t) => {
  const source = `${HEAD}table("credits", {});
    export const credit = mutation((tx) => tx.credits.insert({}));
    export const refund = action({ attempts: 1 }, async (ctx) => { throw new Error("credited " + (await ctx.mutation(credit))); });
    export const begin = mutation((tx) => refund.schedule(tx, {}, { key: "k" }));
    export const state = query((db) => [db.credits.count(), refund.get(db, "k").dueAt, refund.get(db, "k").error?.split("\\n")[0]]);`;
  const { client, ...dev } = await startDev(t, source, { env: { FLOWER_RECEIPT_RETENTION_MS: "1000" } });
  const failed = () => eventually(async () => {
    const state = await client.query("state");
    assert.equal(state[1], null);
    return state;
  });
  await client.mutate("begin");
  const first = await failed();
  await eventually(async () => assert.equal((await dev.json("export now.ndjson")).receipts, 0));
  await dev.flower("queues retry refund --failed");
  assert.deepEqual(await failed(), first);
});

test("watches follow the time", async (t) => {
  const app = await startApp(t, `
    export const polled = query((db, { end }) => db.now >= end);
    export const exact = query((db, { end }) => db.hasPassed(end));
    export const guarded = query({ args: { end: t.int() }, allow: (_, { end }, db) => !db.hasPassed(end) }, () => "open");`);
  const [args, seen] = [{ end: app.now + 60_000 }, {}];
  for (const name of ["polled", "exact", "guarded"]) {
    const client = name === "guarded" ? app.as({ sub: "ann" }) : app.client;
    client.watch(name, args, (value) => (seen[name] = value), { onError: ({ code }) => (seen[name] = code) });
  }
  await eventually(() => assert.deepEqual(seen, { polled: false, exact: false, guarded: "open" }));
  await app.advance(59_000);
  assert.equal(await app.client.query("exact", args), false);
  await app.advance(1_000);
  await eventually(() => assert.deepEqual(seen, { polled: true, exact: true, guarded: "forbidden" }));
});

test("a first read is fresh, and a user's mutations are ordered", async (t) => {
  const app = await startApp(t, `table("notes", { text: t.text() });
    export const save = mutation({ args: { text: t.text() }, allow: "users" }, (tx, row) => tx.notes.insert(row));
    export const texts = query({ allow: "anyone" }, (db) => db.notes.all().map(({ text }) => text));`);
  assert.equal((await fetch(`${app.url}/v1/p/_/q/texts`)).headers.get("flower-read-served"), "fresh");
  const classes = [];
  let requests = 0;
  function flaky(url, request) {
    if (url.includes("/q/")) classes.push(request.headers["flower-read"].split(";")[0]);
    return requests++ === 0 ? Promise.reject(new TypeError("fetch failed")) : fetch(url, request);
  }
  const db = connect(app.url, { userToken: await app.token({ sub: "ann" }), fetch: flaky });
  t.after(() => db.close());
  await Promise.all(["h", "hello"].map((text) => db.mutate("save", { text })));
  assert.deepEqual([await db.query("texts"), await db.query("texts")], [["h", "hello"], ["h", "hello"]]);
  assert.deepEqual(classes, ["fresh", "session"]);
});

test("a schedule says where it runs, and the log names the user and the line", async (t) => {
  const source = `table("runs", { name: t.text() });
    for (const runsIn of ["all", "default", "named"]) cron(runsIn + "Job", { schedule: "@daily", runsIn }, (tx) => tx.runs.insert({ name: runsIn }));
    export const runs = query((db) => db.runs.all().map(({ name }) => name).sort());
    export const add = mutation({ allow: "users" }, (tx) => (console.log("adding"), [1, 2].map(() => tx.runs.insert({ name: "x" }))));
    export const spin = query(() => { for (;;); });
    export const scan = mutation((tx) => { for (;;) tx.runs.all(); });`;
  const app = await startApp(t, source, { env: { FLOWER_LIMIT_GAS: "200", FLOWER_LIMIT_RANGES: "20" } });
  const acme = await app.createPartition("acme");
  await app.advance(86_400_000);
  assert.deepEqual([await app.client.query("runs"), await acme.query("runs")], [["all", "default"], ["all", "named"]]);
  await app.as({ sub: "ann" }).mutate("add");
  await assert.rejects(app.client.query("spin"), { code: "budget" });
  await assert.rejects(app.client.mutate("scan"), { code: "budget" });
  const log = project(t, {}).run(`FLOWER_ADMIN_URL=${app.adminUrl} flower logs --no-follow`);
  assert.match(log, /mutation add: ok .*, 2 written, user ann, /);
  assert.match(log, /spin: budget.*app.js:6:.*scan: budget.*app.js:7:/s);
});

test("commands refuse what loses or invents data", async (t) => {
  const source = (more = "") => `${HEAD}const events = table("events", { at: t.time(), note: t.text().optional() }); ${more}
    export const count = query((db) => db.events.count());`;
  const dev = await startDev(t, source());
  dev.write("seconds.json", '[{"at":1706711400}]');
  dev.write("cut.csv", "at,note\n2024-01-01,a\n2024-01-02");
  for (const file of ["seconds.json", "cut.csv"]) assert.match(await dev.flower(`import ${file} --table events`, 1), /nothing was written.*--accept-guesses/s);
  await dev.flower("import seconds.json --table events --time-unit seconds");
  assert.match(await dev.flower("import cut.csv --table events --accept-guesses", 3), /nothing was written: events already has rows.*--append/);
  await dev.flower("import cut.csv --table events --accept-guesses --append");
  assert.equal(await dev.client.query("count"), 3);

  await dev.deploy(source('migration("broken", events, () => { throw new Error("no"); });'));
  for (const how of ["--table events a.csv", "--tables events out"]) {
    assert.match(await dev.flower(`export ${how}`, 3), /migration broken has not finished.*--accept-incomplete/);
    await dev.flower(`export ${how} --accept-incomplete`);
  }
  assert.match(await dev.flower("deploy --rollback", 3), /migration broken has not finished.*--accept-unmigrated/);
  await dev.flower("deploy --rollback --accept-unmigrated");

  const versioned = (result) => source(`derived("d", { k: t.int() }, t.int(), () => ${result}, { version: 1 });`);
  await dev.deploy(versioned(1));
  assert.match(await dev.deploy(versioned(2), 3), /--keep-cells/);
  await dev.flower("deploy next.js --keep-cells");
});
