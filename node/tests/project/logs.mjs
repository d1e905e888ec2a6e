import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, startDev } from "./dev-cluster.mjs";

const APP = `
import { action, fault, mutation, query, queue, t, table, timer } from "@flower/sdk";

table("items", {});
const mail = queue("mail", { body: { to: t.text() } });
const ring = timer("ring", { args: {} }, () => console.info("ringing"));
const text = { text: t.text() };

export const say = query({ args: text }, (db, { text }) => console.log(text, { n: 1 }));
export const quiet = query({ args: text }, (db, { text }) => text);
export const scan = query({ args: { n: t.int() } }, (db, { n }) => db.items.range().take(n).all().length);
export const add = mutation({ args: { n: t.int() } }, (tx, { n }) => {
  for (let i = 0; i < n; i++) tx.items.insert({});
  console.warn("added", n);
});
export const buy = mutation({ args: { how: t.text() }, errors: { "sold-out": 409 } }, (tx, { how }) => {
  if (how === "fault") throw fault("sold-out", "none left");
  if (how === "throw") throw new Error("out of petals");
});
export const arm = mutation({ args: {} }, (tx) => void ring.set(tx, {}));
export const send = mutation({ args: { to: t.text() } }, (tx, body) => void mail.send(tx, body));
export const act = action({ args: {} }, async () => console.error("acting"));
`;

/** Calls one particular node, and returns the response. */
async function post(node, path, args = {}, headers = {}) {
  const response = await fetch(`${node.url}/v1/p/${path}`, { method: "POST", body: JSON.stringify(args), headers });
  await response.arrayBuffer();
  return response;
}

/** The samples of `flower_function_*` metrics on these nodes. */
async function scrape(nodes) {
  const pages = await Promise.all(nodes.map(async ({ adminUrl }) => (await fetch(`${adminUrl}/metrics`)).text()));
  return [...pages.join("").matchAll(/^flower_function_(\w+)\{(.*)\} (.+)$/gm)].map(([, name, labels, value]) => ({
    name,
    value: Number(value),
    ...Object.fromEntries([...labels.matchAll(/(\w+)="(.*?)"/g)].map(([, label, text]) => [label, text])),
  }));
}

const sum = (samples, wanted) =>
  samples.filter((one) => Object.entries(wanted).every(([key, value]) => one[key] === value)).reduce((total, { value }) => total + value, 0);

test("two groups of three nodes", async (t) => {
  const dev = await startDev(t, APP, { replicas: 3, groups: 2 });
  await dev.flower("partition create acme --group 1");
  await dev.flower("partition create beta --group 0");
  const [home, acme] = [dev.client, dev.client.partition("acme")];
  const partitionOf = (node) => (node.group === 0 ? "_" : "acme");
  async function recent(flags) {
    const text = await dev.flower(`logs --no-follow --output json ${flags}`);
    return text.split("\n").filter(Boolean).map((line) => JSON.parse(line));
  }

  await t.test("the log has the console output of every node", async () => {
    for (const node of dev.nodes()) {
      await eventually(async () => assert.equal((await post(node, `${partitionOf(node)}/q/say`, { text: node.name })).status, 200));
    }
    const calls = (await recent("--function say")).filter(({ error }) => !error);
    assert.deepEqual(
      calls.map(({ node, partition, kind, console }) => [node, partition, kind, console]).sort(),
      dev.nodes().map((node) => [node.name, partitionOf(node), "query", [{ level: "log", text: `${node.name} {"n":1}` }]]).sort(),
    );
  });

  await t.test("a forwarded mutation appears once, with its request id; so do timers and actions", async () => {
    const response = await post(dev.nodes()[0], "acme/m/add", { n: 7 }, { "flower-request-id": "order-7" });
    assert.equal(response.status, 200);
    const calls = await recent("--function add");
    assert.deepEqual(calls.map(({ kind, requestId, console }) => [kind, requestId, console]), [["mutation", "order-7", [{ level: "warn", text: "added 7" }]]]);
    await acme.mutate("arm");
    await acme.action("act");
    await eventually(async () => assert.match(await dev.flower("logs --no-follow --function ring"), /acme timer ring: ok .*\n {4}info: ringing$/));
    assert.match(await dev.flower("logs --no-follow --function act"), /acme action act: ok .*\n {4}error: acting$/);
  });

  await t.test("filters select partitions and failures", async () => {
    await assert.rejects(acme.mutate("buy", { how: "fault" }), { code: "fault:sold-out" });
    await assert.rejects(home.mutate("buy", { how: "throw" }), { code: "internal" });
    await acme.mutate("buy", { how: "well" });
    const failures = async (flags) => (await recent(`--failed --function buy${flags}`)).map(({ partition, error }) => [partition, error.code]).sort();
    assert.deepEqual(await failures(""), [["_", "internal"], ["acme", "fault:sold-out"]]);
    assert.deepEqual(await failures(" --partition acme"), [["acme", "fault:sold-out"]]);
    assert.deepEqual(await failures(" --partition beta"), []);
    assert.match(await dev.flower("logs --no-follow --failed --partition _"), /mutation buy: internal .*\n {4}Error: out of petals/);
    await dev.flower("logs --no-follow --partition no/such", 2);
    assert.equal((await fetch(`${dev.adminUrl}/v1/admin/logs?failed=maybe`)).status, 400);
  });

  await t.test("output cannot forge a line or reach the terminal as a control code", async () => {
    await home.partition("beta").query("say", { text: "\x1b[2J\nforged" });
    const text = await dev.flower("logs --no-follow --function say --partition beta");
    assert.ok(!text.includes("\x1b"));
    assert.match(text, /\n {4}forged/);
  });

  await t.test("metrics count calls, outcomes and rows by function", async () => {
    assert.equal(await acme.query("scan", { n: 5 }), 5);
    await assert.rejects(acme.query("undeclared"));
    const samples = await scrape(dev.nodes());
    const buy = { function: "buy", kind: "mutation" };
    assert.deepEqual(["ok", "fault", "failed"].map((outcome) => sum(samples, { name: "calls_total", ...buy, outcome })), [1, 1, 1]);
    assert.equal(sum(samples, { name: "duration_seconds_count", ...buy }), 3);
    assert.equal(sum(samples, { name: "rows_read_total", function: "scan" }), 5);
    for (const [name, kind] of [["scan", "query"], ["ring", "timer"], ["act", "action"]]) {
      assert.equal(sum(samples, { name: "calls_total", function: name, kind }), 1, name);
    }
    assert.deepEqual(samples.filter((one) => one.function === "undeclared" || "partition" in one), []);
  });

  await t.test("flower queues covers all partitions only when asked", async () => {
    for (const [client, to] of [[home, "ada"], [acme, "wile"], [acme, "road"]]) await client.mutate("send", { to });
    const pending = async () => (await dev.json("queues --all-partitions")).map(({ partition, name, pending }) => [partition, name, pending]);
    assert.deepEqual(await pending(), [["_", "mail", 1], ["acme", "mail", 2]]);
    assert.equal((await dev.json("queues")).find(({ name }) => name === "mail").pending, 1);
    assert.match(await dev.flower("queues list mail --all-partitions"), / _ .*ada.*\n acme .*wile.*\n acme .*road/);
    assert.match(await dev.flower("queues --all-partitions --partition acme", 1), /contradicts/);
    assert.match(await dev.flower("queues list post --all-partitions", 3), /no partition has a queue 'post'/);
    assert.deepEqual(await dev.json("queues cancel mail --all --all-partitions"), { count: 3 });
    assert.deepEqual(await pending(), []);
  });

  await t.test("a reader gets successful calls once each, without their data, and outlasts a node", async () => {
    const { lines, errors } = dev.start("logs --function quiet --output json");
    const seen = () => lines.map((line) => JSON.parse(line));
    let sent = 0;
    /** Calls a node until the reader shows one of those calls. */
    async function reaches(node) {
      const from = lines.length;
      await eventually(async () => {
        await post(node, `${partitionOf(node)}/q/quiet`, { text: `private ${sent}` }, { "flower-request-id": `call-${sent++}` });
        assert.ok(seen().slice(from).some((call) => call.node === node.name && !call.error));
      });
    }
    for (const node of dev.nodes()) await reaches(node);
    const victim = dev.nodes().at(-1);
    process.kill(victim.pid, "SIGKILL");
    await eventually(() => assert.match(errors.join("\n"), /warning: cannot read the calls of/));
    await reaches(dev.nodes()[1]);
    await reaches(victim);
    assert.equal(new Set(seen().map((call) => call.requestId)).size, lines.length);
    assert.doesNotMatch(lines.join("\n"), /private/);
  });
});

test("one node bounds its labels and its log", async (t) => {
  const names = Array.from({ length: 210 }, (_, n) => `f${n}`);
  const dev = await startDev(t, APP + names.map((name) => `export const ${name} = query({ args: {} }, () => 1);`).join("\n"));
  for (const name of names) await dev.client.query(name);
  const samples = await scrape([dev]);
  assert.equal(new Set(samples.map((one) => one.function)).size, 201);
  assert.equal(sum(samples, { name: "calls_total", function: "_other" }), 10);

  const read = async (cursor = "") => (await fetch(`${dev.adminUrl}/v1/admin/logs?function=say&cursor=${cursor}`)).json();
  const { cursor } = await read();
  const CALLS = 300;
  for (let n = 0; n < CALLS; n += 20) {
    await Promise.all(Array.from({ length: 20 }, (_, more) => dev.client.query("say", { text: `${n + more}`.padEnd(4000, ".") })));
  }
  const { calls, dropped } = await read(cursor);
  assert.ok(dropped > 0);
  assert.equal(calls.length + dropped, CALLS);
});
