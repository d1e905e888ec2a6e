// A node finds the limits of its container, follows their changes, and reports what the kernel counts.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { MIB } from "../../memory/cgroup.mjs";
import { createDatabase, readUntil } from "./documents.mjs";
import { say, startPod } from "./lab.mjs";
import { compareMetrics, expectSizedFor } from "./metrics.mjs";

/** @typedef {import("./lab.mjs").Pod} Pod */

const SHAPE = { folders: 20, documents: 20, length: 500 };
const NEIGHBOUR_MIB = 128;

/** @param {Pod} pod @param {"workers" | "targetWorkers"} field @param {number} count @param {string} cause */
async function expectWorkers({ node }, field, count, cause) {
  await node.cluster.scope.retry(`${field} (${cause})`, async () => assert.equal((await node.admin.json("/v1/admin/report")).capacity[field], count));
  say(`${cause}: ${field} is ${count}`);
}

/** @param {Pod} pod */
async function followMemoryLimits(pod) {
  const { container } = pod;
  await container.setLimit(2048);
  await expectSizedFor(pod, 2048, "memory.max rises");
  await container.setLimit(768);
  await expectSizedFor(pod, 768, "memory.max falls");
  container.write("memory.high", 512 * MIB);
  await expectSizedFor(pod, 512, "memory.high is set");
  container.write("memory.high", "max");
  await expectSizedFor(pod, 768, "memory.high is removed");
}

/** @param {Pod} pod */
async function followCpuLimit(pod) {
  const { node, container } = pod;
  const throttledPeriods = () => container.field("cpu.stat", "nr_throttled");
  // A short period throttles even a node that a busy host leaves little time.
  container.write("cpu.max", "3000 10000");
  await expectWorkers(pod, "targetWorkers", 3, "cpu.max falls to 0.3 CPUs");
  await readUntil(node, SHAPE, () => throttledPeriods() > 0);
  container.write("cpu.max", "max");
}

/** The memory of another process in the container counts in the node's account. @param {Pod} pod */
async function countNeighbour({ node, container }) {
  // It holds its block while nobody reads the pipe.
  const [shell, ...command] = container.command(["dd", "if=/dev/zero", `bs=${NEIGHBOUR_MIB}M`, "count=1"]);
  const neighbour = spawn(shell, command, { stdio: ["ignore", "pipe", "inherit"] });
  const exit = once(neighbour, "exit");
  const stop = () => neighbour.kill("SIGKILL");
  node.cluster.scope.onClose(stop);
  const usedMib = async () => {
    await node.scrape();
    return Math.round(node.metric("flower_memory_account_used_bytes") / MIB);
  };
  // The node alone uses a fraction of this.
  const threshold = NEIGHBOUR_MIB * 0.75;
  await node.cluster.scope.retry("counting another process", async () => assert((await usedMib()) > threshold));
  stop();
  await exit;
  await node.cluster.scope.retry("noticing its exit", async () => assert((await usedMib()) < threshold));
  say(`the account follows another process that takes ${NEIGHBOUR_MIB} MiB`);
}

/** @param {import("../../memory/cluster.mjs").Cluster} cluster */
export async function checkLimits(cluster) {
  const pod = await startPod(cluster, 1024, { "cpu.max": "400000 100000" });
  await createDatabase(pod.node, SHAPE);
  await expectSizedFor(pod, 1024, "the start");
  await expectWorkers(pod, "workers", 5, "cpu.max allows 4 CPUs");
  await followMemoryLimits(pod);
  await followCpuLimit(pod);
  await compareMetrics(pod);
  await countNeighbour(pod);
}
