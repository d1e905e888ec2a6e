// Compares a node's metrics with the kernel's figures.

import assert from "node:assert/strict";
import { MIB } from "../../memory/cgroup.mjs";
import { say } from "./lab.mjs";

/**
 * @typedef {import("./lab.mjs").Pod} Pod
 * @typedef {{ metric: string, read: (container: Pod["container"]) => number, margin: number }} Figure
 */

/** The kernel updates its memory statistics in batches, and charges the node for reads of metadata in other ways. */
const BYTES_MARGIN = 4 * MIB;
const SECONDS_MARGIN = 0.01;

/** @type {Figure[]} */
const FIGURES = [
  {
    metric: "flower_resident_own_bytes",
    read: (container) => container.field("memory.stat", "anon") + container.field("memory.stat", "shmem"),
    margin: BYTES_MARGIN,
  },
  { metric: "flower_cgroup_usage_bytes", read: (container) => container.number("memory.current"), margin: BYTES_MARGIN },
  {
    metric: "flower_cgroup_working_set_bytes",
    read: (container) => container.number("memory.current") - container.field("memory.stat", "inactive_file"),
    margin: BYTES_MARGIN,
  },
  { metric: "flower_disk_read_bytes_total", read: (container) => container.keyed("io.stat", "rbytes"), margin: BYTES_MARGIN },
  { metric: "flower_cpu_periods_total", read: (container) => container.field("cpu.stat", "nr_periods"), margin: 0 },
  { metric: "flower_cpu_throttled_periods_total", read: (container) => container.field("cpu.stat", "nr_throttled"), margin: 0 },
  { metric: "flower_cpu_throttled_seconds_total", read: (container) => container.field("cpu.stat", "throttled_usec") / 1e6, margin: SECONDS_MARGIN },
  ...["cpu", "memory", "io"].map((resource) => ({
    metric: `flower_pressure_seconds_total{resource="${resource}",scope="container"}`,
    read: (/** @type {Pod["container"]} */ container) => container.keyed(`${resource}.pressure`, "total") / 1e6,
    margin: SECONDS_MARGIN,
  })),
];

/** Each metric must lie between the kernel's figures from before and after a scrape. @param {Pod} pod */
export async function compareMetrics({ node, container }) {
  await node.cluster.scope.retry("the metrics agree with the kernel", async () => {
    const before = FIGURES.map(({ read }) => read(container));
    await node.scrape();
    FIGURES.forEach(({ metric, read, margin }, index) => {
      const [low, high] = [before[index], read(container)].sort((a, b) => a - b);
      const value = node.metric(metric);
      assert(value >= low - margin && value <= high + margin, `${metric} is ${value}, and the kernel has ${low} to ${high}`);
    });
  });
  for (const { metric } of FIGURES) say(`${metric} agrees with the kernel: ${node.metric(metric)}`);
}

/** Waits until the node has sized itself for a limit. @param {Pod} pod @param {number} limitMib @param {string} cause */
export async function expectSizedFor({ node }, limitMib, cause) {
  const budgetMib = await node.cluster.scope.retry(`sizing for ${limitMib} MiB (${cause})`, async () => {
    const { footprint } = await node.admin.json("/v1/admin/report");
    assert.equal(footprint.plan.limitBytes / MIB, limitMib);
    await node.scrape();
    assert.equal(node.metric("flower_cgroup_limit_bytes") / MIB, limitMib);
    const budgetMib = Math.round(node.metric("flower_memory_account_budget_bytes") / MIB);
    assert(budgetMib > limitMib / 3 && budgetMib < limitMib, `the budget is ${budgetMib} MiB`);
    return budgetMib;
  });
  say(`${cause}: sized for ${limitMib} MiB, with a budget of ${budgetMib}`);
}
