// A node serves data of several times its limit, while the kernel's file cache fills its cgroup.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { MIB } from "../../memory/cgroup.mjs";
import { LARGE, readUntil } from "./documents.mjs";
import { reportPeak, say, startPod } from "./lab.mjs";
import { compareMetrics, expectSizedFor } from "./metrics.mjs";

/** @typedef {import("./lab.mjs").Pod} Pod */

const LIMIT_MIB = 256;
const READS = 200;

/** @param {Pod} pod */
const stateFile = ({ node }) => join(node.cluster.data, node.name, "state.redb");

/** Reads the state file's start within the container, as hours of calls would. @param {Pod} pod @param {number} mib @param {number} passes */
async function fillFileCache(pod, mib, passes) {
  const [shell, ...command] = pod.container.command(["dd", `if=${stateFile(pod)}`, "of=/dev/null", "bs=1M", `count=${mib}`]);
  for (let pass = 0; pass < passes; pass++) await promisify(execFile)(shell, command);
}

/** @param {Pod} pod @param {string} situation */
async function serveReads({ node, container }, situation) {
  await readUntil(node, LARGE, (reads) => reads >= READS);
  say(`${situation}: served ${READS} reads, and memory.current is ${Math.round(container.number("memory.current") / MIB)} MiB`);
}

/** The node's own reads fill the cgroup, so that the kernel must reclaim. @param {Pod} pod */
async function reachLimit(pod) {
  const reads = await readUntil(pod.node, LARGE, () => pod.container.hasReachedLimit());
  await serveReads(pod, `at the limit after ${reads} reads`);
  await compareMetrics(pod);
}

/** A cache that is used again and again is the hardest to reclaim. The node must drop it before its limit falls. @param {Pod} pod */
async function shrinkBelowFileCache(pod) {
  const { node, container } = pod;
  await container.setLimit(2 * LIMIT_MIB);
  await expectSizedFor(pod, 2 * LIMIT_MIB, "memory.max rises");
  for (const enabled of ["y", "n"]) {
    writeFileSync("/sys/kernel/mm/lru_gen/enabled", enabled);
    await fillFileCache(pod, 400, 3);
    await serveReads(pod, `with a hot file cache, and lru_gen set to ${enabled}`);
  }
  assert(container.number("memory.current") > LIMIT_MIB * MIB, "the file cache is too small for this check");
  const notice = { member: await node.member(), limitBytes: LIMIT_MIB * MIB };
  await node.cluster.scope.retry("announcing the lower limit", () => node.admin.json("/v1/admin/lower-memory", notice));
  const usedMib = container.number("memory.current") / MIB;
  assert(usedMib < LIMIT_MIB, `after notice of ${LIMIT_MIB} MiB, memory.current is ${usedMib} MiB`);
  await container.setLimit(LIMIT_MIB);
  await expectSizedFor(pod, LIMIT_MIB, `memory.max falls, with ${Math.round(usedMib)} MiB in use`);
}

/** As with Kubernetes' Memory QoS. @param {Pod} pod */
async function serveAtMemoryHigh(pod) {
  pod.container.write("memory.high", Math.round(LIMIT_MIB * 0.95) * MIB);
  await fillFileCache(pod, 300, 1);
  await serveReads(pod, "at memory.high");
  assert(pod.container.field("memory.events", "high") > 0, "memory.high was not reached");
  pod.container.write("memory.high", "max");
}

/** @param {Pod} pod */
async function serveWithSwap(pod) {
  pod.container.write("memory.swap.max", LIMIT_MIB * MIB);
  await fillFileCache(pod, 260, 3);
  await serveReads(pod, `with swap, of which it uses ${Math.round(pod.container.number("memory.swap.current") / MIB)} MiB`);
}

/** @param {import("../../memory/cluster.mjs").Cluster} cluster */
export async function checkBeyond(cluster) {
  const pod = await startPod(cluster, LIMIT_MIB);
  const stateMib = Math.round(statSync(stateFile(pod)).size / MIB);
  assert(stateMib > 2 * LIMIT_MIB, `the state file has only ${stateMib} MiB`);
  say(`the state file has ${stateMib} MiB`);
  await reachLimit(pod);
  await shrinkBelowFileCache(pod);
  await serveAtMemoryHigh(pod);
  await serveWithSwap(pod);
  reportPeak(pod);
}
