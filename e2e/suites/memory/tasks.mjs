// The work that must finish while the heavy loads run.

import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { createBundle } from "./bundle.mjs";
import { MIB } from "./cgroup.mjs";
import { expectSuccess } from "./client.mjs";
import { FRESH } from "./ledger.mjs";

/**
 * @typedef {import("./scenario.mjs").Context} Context
 * @typedef {import("./cluster.mjs").Node} Node
 */

export const QUIET_TENANT = "quiet";
const IMPORTED_ROWS = 5000;
const LIMIT_STEP_MIB = 8;
const CATCH_UP_ROUNDS = 20;

/** @param {Context} context @param {Node} node */
async function writeMark({ scope, ledger }, node, client = node.client) {
  const name = crypto.randomUUID();
  const id = await scope.retry(`a small write on ${node.name}`, () => client.json(`/v1/p/${QUIET_TENANT}/m/mark`, { name }));
  ledger.record(QUIET_TENANT, "marks", name);
  return id;
}

/** Sends the probes, and the quiet tenant's calls on an old and a new connection. @param {Context} context @param {Node} node */
export async function checkProgress(context, node) {
  const scope = context.scope.child();
  const admin = node.admin.fork(scope);
  for (const path of ["/livez", "/readyz"]) await scope.retry(`${path} on ${node.name}`, async () => expectSuccess(await admin.send(path)));
  await Promise.all(
    [node.client, node.client.fork(scope)].map(async (client) => {
      const id = await writeMark(context, node, client);
      const row = await scope.retry(`a small read on ${node.name}`, () => client.json(`/v1/p/${QUIET_TENANT}/q/getMark`, { id }, FRESH));
      if (!row) throw new Error(`${node.name} lost the acknowledged row ${id}`, { cause: node });
    }),
  );
  scope.close();
}

/** @param {Context} context @param {number} version */
export async function deploy({ scope, plan, target }, version) {
  const source = createBundle(version, plan.small);
  await scope.retry(`deployment ${version}`, () => target.admin.json("/v1/admin/deploy", { fence: {}, source }));
}

/** @param {Context} context */
async function deployTwice(context) {
  await deploy(context, context.plan.earlierDeployments + 1);
  await context.scope.sleep(1000);
  await deploy(context, context.plan.earlierDeployments + 2);
}

/** Repeats a command until it succeeds. @param {Context} context @param {string[]} args */
function runCommand({ scope, cluster, plan, target }, ...args) {
  const env = { FLOWER_URL: target.client.url, FLOWER_ADMIN_URL: target.admin.url, ...(plan.tls && { FLOWER_CA_FILE: "ca.crt" }) };
  return scope.retry(`flower ${args[0]}`, () => {
    const command = promisify(execFile)(cluster.binary, args, { cwd: cluster.data, env });
    return command.finally(scope.onClose(() => command.child.kill("SIGKILL")));
  });
}

/** @param {Context} context */
async function importTable(context) {
  const tenant = context.plan.tenants[1];
  const names = Array.from({ length: IMPORTED_ROWS }, (_, row) => `imported-${row}`);
  writeFileSync(join(context.cluster.data, "marks.csv"), `name,note\n${names.map((name) => `${name},${name.repeat(15)}\n`).join("")}`);
  await runCommand(context, "import", "--partition", tenant, "--table", "marks", "--append", "marks.csv");
  for (const name of names) context.ledger.record(tenant, "marks", name);
}

/** @param {Context} context */
function takeBackup({ scope, target }) {
  return scope.retry("the backup", async () => {
    const progress = await target.admin.json("/v1/admin/backup", { name: "under-load", verify: false });
    if (progress.phase !== "completed") throw new Error(JSON.stringify(progress));
  });
}

/**
 * Pauses a follower until the leader has purged the entries that it lacks. Returns whether it then received a snapshot.
 * Each step has a deadline of its own.
 * @param {Context} context
 */
async function leaveFollowerBehind(context) {
  const { scope, cluster } = context;
  const { node: leader } = await scope.retry("finding the leader", () => cluster.findLeader());
  const follower = cluster.nodes[leader === cluster.nodes[2] ? 1 : 2];
  const readReport = () => scope.retry(`the report of ${follower.name}`, () => follower.admin.json("/v1/admin/report"));
  const { identity, imagesReceived } = await readReport();
  follower.process?.kill("SIGSTOP");
  // The follower will still find the first entries in its socket, so the purge must go beyond those.
  await scope.sleep(1500);
  const id = await writeMark(context, leader);
  const writtenMs = performance.now();
  await scope.retry("purging the log", async () => {
    const elapsedMs = performance.now() - writtenMs;
    const { report } = await cluster.findLeader();
    if (report.backup.unarchivedMs > elapsedMs) throw new Error("the log is not archived yet");
    await cluster.sendFenced("catch-up", { member: identity.member });
  });
  follower.process?.kill("SIGCONT");
  await scope.retry(`a read on ${follower.name} after its pause`, () => follower.client.json(`/v1/p/${QUIET_TENANT}/q/getMark`, { id }, FRESH));
  return (await readReport()).imagesReceived > imagesReceived;
}

/** An election can interrupt the snapshot, and the new leader may still have the log. @param {Context} context */
async function catchUp(context) {
  for (let round = 0; round < CATCH_UP_ROUNDS; round++) if (await leaveFollowerBehind(context)) return;
  throw new Error(`no follower needed a snapshot in ${CATCH_UP_ROUNDS} rounds`);
}

/**
 * Announces the lower limit and then applies it, as the operator does. A node that would need a restart for it gets the lowest that it accepts.
 * @param {Context} context @param {Node} node
 */
async function lowerLimit({ scope, plan }, node) {
  for (let limitMib = plan.limitMib; limitMib < plan.startLimitMib; limitMib += LIMIT_STEP_MIB) {
    const isApplied = await scope.retry(`lowering the limit of ${node.name}`, async () => {
      const reply = await node.admin.send("/v1/admin/lower-memory", { member: await node.member(), limitBytes: limitMib * MIB });
      if (reply.status === 409) return false;
      expectSuccess(reply);
      await node.cgroup.setLimit(limitMib);
      return true;
    });
    if (isApplied) return;
  }
  throw new Error(`${node.name} refused every lower limit`, { cause: node });
}

/** @param {Context} context */
async function lowerLimits(context) {
  await Promise.all(context.cluster.nodes.map((node) => lowerLimit(context, node)));
  // Keeps the loads running under the new limit, however late it came.
  await context.scope.sleep(2000);
}

/** @type {Record<string, (context: Context) => Promise<unknown>>} */
export const TASKS = {
  deployments: deployTwice,
  import: importTable,
  export: (context) => runCommand(context, "export", "--partition", "_", "export.ndjson"),
  backup: takeBackup,
  "catch-up": catchUp,
  "lower-limit": lowerLimits,
};
