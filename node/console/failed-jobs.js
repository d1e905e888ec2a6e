// Finds the timers and queues that have failed jobs, in all partitions.
/** @import { Task } from "./dialog.js" */
/** @import { JobSummary, Partitions } from "./types.js" */
import { linker } from "./address.js";
import { ApiError, admin, scoped } from "./api.js";
import { dialog } from "./dialog.js";
import { h, show } from "./dom.js";
import { count, number } from "./format.js";
import { badge, notice, table } from "./widgets.js";

/** A browser opens six connections to a host, and the polls need some. */
const CONCURRENCY = 3;
const LISTED = 200;

/** @param {Task} task */
async function search({ signal, progress }) {
  /** @type {Partitions} */
  const { partitions, unavailable } = await admin("partitions");
  const names = [...new Set(partitions.map(({ name }) => name))];
  /** @type {(JobSummary & { partition: string })[]} */
  const found = [];
  const gaps = unavailable.map((group) => `The partitions of group ${group} are left out, because it does not respond.`);
  let searched = 0;
  const remaining = names.values();
  async function work() {
    for (const partition of remaining) {
      signal.throwIfAborted();
      try {
        /** @type {JobSummary[]} */
        const all = await admin(scoped(partition, "jobs"));
        found.push(...all.filter(({ failed }) => failed > 0).map((summary) => ({ ...summary, partition })));
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        if (error.problem.code !== "unknown-partition") gaps.push(`Partition ${partition} is left out: ${error.message}`);
      }
      progress(`Searching: ${number(++searched)} of ${count(names.length, "partition")}`);
    }
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
  return { found: found.sort((a, b) => b.failed - a.failed || a.partition.localeCompare(b.partition)), gaps };
}

export function findFailedJobs() {
  const body = h("div", { class: "details" });
  /** @param {Task} task */
  async function prepare(task) {
    const { found, gaps } = await search(task);
    const rows = found.slice(0, LISTED).map(({ partition, name, failed }) => [
      partition,
      h("a", { href: linker(partition)("jobs", name, { filter: "failed" }) }, name),
      badge(number(failed), "bad"),
    ]);
    show(
      body,
      gaps.length > 0 && notice("bad", gaps.slice(0, LISTED).join("\n")),
      rows.length > 0 ? table(["Partition", "Name", "Failed"], rows) : h("p", {}, "No failed jobs were found."),
      found.length > LISTED && h("p", {}, `${number(found.length - LISTED)} more are not listed.`),
    );
  }
  dialog({ title: "Failed jobs in all partitions", action: "Close", prepare }, body);
}
