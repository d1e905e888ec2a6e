// One seed: start a cluster, fill it, overload it, and check what is left.

import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Cluster, Node } from "./cluster.mjs";
import { Ledger } from "./ledger.mjs";
import { LOADS, randomText } from "./loads.mjs";
import { replayBacklog } from "./replay.mjs";
import { Scope } from "./scope.mjs";
import { checkProgress, deploy, QUIET_TENANT, TASKS } from "./tasks.mjs";

/**
 * @typedef {import("./plan.mjs").Plan} Plan
 * @typedef {Record<string, Record<string, number>>} Counts Responses by load and status.
 * @typedef {{ plan: Plan, scope: Scope, cluster: Cluster, target: Node, ledger: Ledger, counts: Counts }} Context
 * @typedef {Awaited<ReturnType<typeof runScenario>>} Result
 */

/** /tmp is often a tmpfs, whose files would count as the nodes' memory. */
const SCRATCH = process.env.TMPDIR || "/var/tmp";
const SAMPLE_MS = 50;
const PROBE_MS = 500;

/** @param {Context} context @param {string} event */
function log({ cluster }, event) {
  appendFileSync(join(cluster.logs, "test.log"), `${new Date().toISOString()} ${event}\n`);
}

/** Keeps a node's peak and metrics current. @param {Scope} scope @param {Node} node */
function monitor(scope, node) {
  scope.spawn(async () => {
    for (; ; await scope.sleep(SAMPLE_MS)) node.cgroup.sample();
  });
  scope.spawn(async () => {
    for (; ; await scope.sleep(PROBE_MS)) await scope.retry(`/metrics on ${node.name}`, async () => node.isAway || node.scrape());
  });
}

/** Creates the tenants and their documents, and replaces the bundle a few times. @param {Context} context */
async function populate(context) {
  const { scope, plan, target } = context;
  /** @param {string} path @param {object} args @param {Record<string, string>} [headers] */
  const call = (path, args, headers) => scope.retry(path, () => target.client.json(`/v1/p/${path}`, args, { headers }));
  await deploy(context, 0);
  for (const name of [QUIET_TENANT, ...plan.tenants.slice(1)]) {
    await scope.retry(`creating ${name}`, () => target.admin.json("/v1/admin/partitions", { name }));
  }
  const documents = { folder: 0, body: randomText(60_000), copies: plan.small ? 16 : 30 };
  for (const tenant of plan.tenants) await call(`${tenant}/m/save`, documents, { "idempotency-key": "documents" });
  for (let version = 1; version <= plan.earlierDeployments; version++) {
    await deploy(context, version);
    // Concurrent calls make several threads load the bundle.
    await Promise.all(plan.tenants.flatMap((tenant) => [call(`${tenant}/q/list`, { folder: 0, reader: -version }), call(`${tenant}/a/ping`, {})]));
  }
  await scope.retry("reading the watch limit", () => target.scrape());
}

/** @param {Context} context @param {string} load @param {number} status */
function countStatus({ counts, scope }, load, status) {
  const label = status || "closed";
  counts[load] ??= {};
  counts[load][label] = (counts[load][label] ?? 0) + 1;
  if (status >= 400 && status < 500 && status !== 408 && status !== 429) scope.fail(new Error(`the load ${load} got status ${status}`));
}

/** @param {Cluster} cluster */
function checkPeaks(cluster) {
  for (const node of cluster.nodes) {
    const { totalMib, socketMib, limitMib } = node.cgroup.peak;
    if (totalMib > limitMib) throw new Error(`${node.name} used ${totalMib} of ${limitMib} MiB, with ${socketMib} MiB of socket buffers`, { cause: node });
  }
}

/** The loads last until all other work has finished. @param {Context} context */
async function overload(context) {
  const { scope, plan, cluster, target } = context;
  const loads = await Promise.all(plan.loads.map(async (load) => ({ ...load, ...(await LOADS[load.name](context)) })));
  const loadScope = scope.child();
  for (const { name, startMs, intensity, start } of loads) {
    loadScope.spawn(async () => {
      await loadScope.sleep(startMs);
      log(context, `started ${name}`);
      // In a scope of its own, a load does not wait for the turns of the others.
      start(target.client.fork(loadScope.child()), intensity, (status) => loadScope.isOpen && countStatus(context, name, status));
    });
  }
  let unfinished = plan.tasks.length;
  const tasks = plan.tasks.map(async ({ name, startMs }) => {
    await scope.sleep(startMs);
    log(context, `started ${name}`);
    await TASKS[name](context);
    log(context, `finished ${name}`);
    unfinished--;
  });
  const endMs = performance.now() + plan.seconds * 1000;
  const probes = cluster.nodes.map(async (node) => {
    while (unfinished || performance.now() < endMs) await Promise.all([checkProgress(context, node), scope.sleep(PROBE_MS)]);
  });
  await Promise.all([...tasks, ...probes]);
  loadScope.close();
  log(context, "stopped the loads");
  checkPeaks(cluster);
  await Promise.all(loads.map(({ name, check }) => check && scope.retry(`${name} after the overload`, check)));
}

/** @param {Context} context */
async function exercise(context) {
  const { scope, cluster, ledger } = context;
  for (const node of cluster.nodes) monitor(scope, node);
  await cluster.form();
  log(context, "formed the group");
  await populate(context);
  await overload(context);
  if (context.plan.replay) await replayBacklog(context);
  await Promise.all(cluster.nodes.map((node) => ledger.verify(scope, node)));
  log(context, "read back all writes");
  checkPeaks(cluster);
}

/** Saves the last metrics beside the logs, and describes the failure. @param {Context} context @param {Error} error */
function recordFailure({ cluster, target }, error) {
  for (const { name, metrics } of cluster.nodes) writeFileSync(join(cluster.logs, `${name}.metrics`), metrics);
  const node = error.cause instanceof Node ? error.cause : target;
  const lines = node.metrics.match(/^flower_memory_.*/gm) ?? [];
  return { reason: error.message, logs: cluster.logs, metrics: lines.map((line) => `${node.name}: ${line}`) };
}

/** Throws only if the test cannot run. @param {string} binary @param {Plan} plan @param {AbortSignal} interrupt */
export async function runScenario(binary, plan, interrupt) {
  const startMs = performance.now();
  /** @type {(error?: Error) => void} */
  let finish = () => {};
  /** @type {Promise<Error | undefined>} */
  const outcome = new Promise((resolve) => {
    finish = resolve;
  });
  interrupt.onabort = () => finish(interrupt.reason);
  const scope = new Scope(finish);
  const cluster = new Cluster(scope, binary, mkdtempSync(join(SCRATCH, `flower-memory-${plan.seed}-`)));
  let failure;
  try {
    await cluster.start(plan);
    /** @type {Context} */
    const context = { plan, scope, cluster, target: cluster.nodes[plan.target], ledger: new Ledger(), counts: {} };
    exercise(context).then(() => finish(), finish);
    const error = await outcome;
    failure = error && recordFailure(context, error);
    const seconds = Math.round((performance.now() - startMs) / 1000);
    return { plan, seconds, peaks: cluster.nodes.map((node) => node.cgroup.peak), counts: context.counts, failure };
  } finally {
    scope.close();
    await Promise.all(cluster.nodes.map((node) => node.remove()));
    rmSync(failure ? cluster.data : cluster.logs, { recursive: true, force: true, maxRetries: 3 });
  }
}
