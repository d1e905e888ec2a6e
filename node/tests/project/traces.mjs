// Needs Go, which builds the OpenTelemetry Collector's receiver in traces/.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { reservePorts } from "../ports.mjs";
import { eventually, launch, startDev } from "./dev-cluster.mjs";
import { project } from "./project.mjs";

const APP = `
import { action, endpoint, fault, mutation, query, t, table } from "@flower/sdk";

table("items", {});
export const add = mutation({ args: {} }, (tx) => tx.items.insert({}));
export const count = query({ args: { n: t.int() } }, (db, { n }) => db.items.range().take(n).all().length);
export const refuse = mutation({ args: {}, errors: { "sold-out": 409 } }, () => {
  console.log("refusing");
  throw fault("sold-out");
});
export const notify = action({ args: { url: t.text() } }, async (ctx, { url }) => {
  await fetch(url);
  await ctx.mutation(add, {});
});
export const later = mutation({ args: { url: t.text() } }, (tx, args) => void notify.schedule(tx, args));
export const hook = endpoint(async (ctx) => Response.json(await ctx.mutation(add, {})));
`;
const PARENT = "00f067aa0ba902b7";

const nodeOf = (span) => span.resource["service.instance.id"];

/** The spans below `parent` as indented lines. Each node that passes a call on repeats its name. */
function outline(spans, parent = PARENT, indent = "") {
  const children = spans.filter((span) => span.parent === parent).sort((a, b) => a.name.localeCompare(b.name));
  return children.flatMap(({ id, name }) => [indent + name, ...outline(spans, id, `${indent}  `)]);
}

test("spans reach an OTLP receiver", async (t) => {
  const program = project(t, {}, { packages: false }).path("../receiver");
  execFileSync("go", ["build", "-buildvcs=false", "-o", program], { cwd: fileURLToPath(new URL("traces", import.meta.url)) });
  const address = `127.0.0.1:${await reservePorts()}`;
  async function startReceiver() {
    const started = launch(t, program, [address]);
    await eventually(() => assert.match(started.errors.join("\n"), /listening/));
    return started;
  }
  let receiver = await startReceiver();
  const spans = () => receiver.lines.map((line) => JSON.parse(line));

  const fetched = [];
  const service = createServer((request, response) => {
    fetched.push(request.headers.traceparent);
    response.end();
  });
  await once(service.listen(0, "127.0.0.1"), "listening");
  t.after(() => service.close());
  const url = `http://127.0.0.1:${service.address().port}/private-path?key=private-key`;

  const env = { FLOWER_OTLP_ENDPOINT: `http://${address}`, FLOWER_TRACE_PERCENT: "0", FLOWER_LOG: "warn,openraft=off" };
  const dev = await startDev(t, APP, { replicas: 3, groups: 2, env });
  await dev.flower("partition create acme --group 1");
  for (let n = 0; n < 3; n++) await dev.client.partition("acme").mutate("add");

  /** Calls a node with a new trace id, and returns that id. */
  async function call(node, path, { args = {}, status = 200, header = (trace) => `00-${trace}-${PARENT}-01` } = {}) {
    const trace = randomBytes(16).toString("hex");
    const headers = { traceparent: header(trace), "flower-read": "fresh" };
    const response = await fetch(`${node.url}/v1/p/acme/${path}`, { method: "POST", body: JSON.stringify(args), headers });
    assert.equal(response.status, status, await response.text());
    return trace;
  }
  /**
   * Waits until the trace is one tree that matches `expected`, and returns its spans. Any call may
   * take more hops than the fewest possible.
   */
  const traced = (trace, expected) =>
    eventually(() => {
      const found = spans().filter((span) => span.trace === trace);
      const hops = found.filter((span) => found.some((parent) => parent.id === span.parent && parent.name === span.name));
      const parentOf = (id) => (hops.some((hop) => hop.id === id) ? parentOf(hops.find((hop) => hop.id === id).parent) : id);
      const calls = found.filter((span) => !hops.includes(span)).map((span) => ({ ...span, parent: parentOf(span.parent) }));
      assert.deepEqual(outline(calls), expected);
      assert.equal(calls.length, expected.length);
      return found;
    });
  const MUTATION = ["mutation add", "  commit", "  evaluate"];
  const nested = (lines) => lines.map((line) => `  ${line}`);
  const [outsider] = dev.nodes();

  await t.test("a mutation is followed from a follower to its commit", async () => {
    const leader = await dev.leader(1);
    const follower = dev.nodes().find((node) => node.group === 1 && node.name !== leader.name);
    const found = await traced(await call(follower, "m/add"), MUTATION);
    const [first, commit] = [found.find((span) => span.parent === PARENT), found.find((span) => span.name === "commit")];
    assert.deepEqual([nodeOf(first), first.kind, first.attributes["flower.partition"]], [follower.name, "Server", "acme"]);
    assert.match(nodeOf(commit), /^g1-/);
    assert.ok(found.every((span) => span.ordered && span.status === "Unset" && span.resource["service.name"] === "flower"));
  });

  await t.test("calls are followed into another group", async () => {
    await traced(await call(outsider, "m/add"), MUTATION);
    const found = await traced(await call(outsider, "q/count", { args: { n: 3 } }), ["query count", "  evaluate"]);
    const evaluation = found.find((span) => span.name === "evaluate");
    assert.equal(nodeOf(found.find((span) => span.parent === PARENT)), outsider.name);
    assert.match(nodeOf(evaluation), /^g1-/);
    assert.equal(evaluation.attributes["flower.rows_read"], 3);
  });

  await t.test("an action passes the trace to its fetch and its mutations", async () => {
    const trace = await call(outsider, "a/notify", { args: { url } });
    const found = await traced(trace, ["action notify", "  fetch 127.0.0.1", ...nested(MUTATION)]);
    const request = found.find((span) => span.kind === "Client");
    assert.deepEqual(fetched, [`00-${trace}-${request.id}-01`]);
    assert.doesNotMatch(JSON.stringify(found), /private/);
    await traced(await call(outsider, "http/hook"), ["endpoint hook", ...nested(MUTATION)]);
  });

  await t.test("a fault is no error of the server, and the log names the trace", async () => {
    const trace = await call(outsider, "m/refuse", { status: 409 });
    await eventually(() => assert.ok(spans().some((span) => span.trace === trace && span.status === "Unset" && span.attributes["http.response.status_code"] === 409)));
    assert.equal((await dev.json("logs --no-follow --function refuse")).traceId, trace);
  });

  await t.test("calls without a valid, sampled header are not traced", async () => {
    const before = new Set(spans().map((span) => span.trace));
    for (const header of [(trace) => `00-${trace}-${PARENT}-00`, (trace) => `00-${trace}`, () => ""]) await call(outsider, "m/add", { header });
    // Each node exports in order, so these spans arrive after any of the calls above.
    for (const node of dev.nodes()) {
      const trace = await call(node, "m/add");
      await traced(trace, MUTATION);
      before.add(trace);
    }
    assert.deepEqual(spans().filter((span) => !before.has(span.trace)), []);
  });

  await t.test("calls succeed while the receiver is down, and tracing resumes", async () => {
    await receiver.stop();
    await call(outsider, "m/add");
    await eventually(() => assert.match(dev.log(), /cannot export traces/));
    receiver = await startReceiver();
    await traced(await call(outsider, "m/add"), MUTATION);
  });

  await t.test("sampling starts traces for calls and scheduled actions", async (t) => {
    const sampling = await startDev(t, APP, { env: { ...env, FLOWER_TRACE_PERCENT: "100" } });
    await sampling.client.mutate("later", { url });
    const tree = (name) => {
      const root = spans().find((span) => span.name === name && span.parent === "");
      return outline(spans().filter((span) => span.trace === root.trace), "");
    };
    await eventually(() => assert.deepEqual(tree("mutation later"), ["mutation later", "  commit", "  evaluate"]));
    await eventually(() => assert.deepEqual(tree("action notify").slice(0, 2), ["action notify", "  fetch 127.0.0.1"]));
  });
});
