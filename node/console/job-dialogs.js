// The dialogs that show, retry and delete jobs. Each reads its job anew, because the list may be seconds old.
/** @import { Job, JobPage } from "./types.js" */
import { admin, scoped } from "./api.js";
import { dialog } from "./dialog.js";
import { h, show } from "./dom.js";
import { count, time } from "./format.js";
import { code, json, notice } from "./widgets.js";

/**
 * @typedef {object} Target
 * @property {string} partition
 * @property {string} name The timer, schedule or queue.
 * @property {string} [id] Absent for the next run of a schedule.
 */

const VERBS = {
  retry: {
    done: "Rescheduled",
    consequence: "The job becomes due now, with a full set of attempts.",
    leaseWarning: "If you go ahead, it is delivered a second time, and that worker's acknowledgement fails.",
  },
  cancel: {
    done: "Deleted",
    consequence: "The job is deleted. This cannot be undone.",
    leaseWarning: "If you go ahead, that worker keeps working, and its acknowledgement fails.",
  },
};

/** @param {Job} job */
export const isLeased = ({ token, dueAt }) => token !== null && dueAt !== null && dueAt > Date.now();

/** @param {Target} target */
export const describeJob = ({ name, id }) => (id ? `${name} ${id}` : name);

/** @param {Target} target */
const filterOf = ({ id }) => (id ? { id } : "all");

/** @param {Target} target */
const gone = ({ name, id = "next run" }) => new Error(`${name} has no job '${id}'; it may have finished.`);

/** @param {string} partition */
const place = (partition) => h("p", {}, "In partition ", code(partition));

/** @param {Target} target */
async function find(target) {
  /** @type {JobPage} */
  const { jobs } = await admin(scoped(target.partition, "jobs/list"), { name: target.name, filter: filterOf(target) });
  if (jobs.length === 0) throw gone(target);
  return jobs[0];
}

/** @param {Job} job */
const details = ({ key, payload, error }) => [
  key !== null && [h("h3", {}, "Key"), code(key)],
  payload !== null && [h("h3", {}, "Payload"), json(payload)],
  error !== null && [h("h3", {}, "Last error"), h("pre", { class: "json error", tabindex: 0 }, error)],
];

/**
 * Returns the number of jobs that it changed.
 * @param {Target} target
 * @param {keyof typeof VERBS} verb
 * @param {"all" | "failed" | { id: string }} filter
 */
async function apply({ partition, name }, verb, filter) {
  let total = 0;
  /** @type {string | null} */
  let after = null;
  do {
    /** @type {{ count: number, next: string | null }} */
    const changed = await admin(scoped(partition, `jobs/${verb}`), { name, filter, after });
    total += changed.count;
    after = changed.next;
  } while (after);
  return total;
}

/** @param {Target} target */
export function viewJob(target) {
  const body = h("div", { class: "details" });
  const prepare = async () => show(body, details(await find(target)));
  dialog({ title: `Job ${describeJob(target)}`, action: "Close", prepare }, place(target.partition), body);
}

/**
 * @param {string} label
 * @param {keyof typeof VERBS} verb
 * @param {Target} target
 * @param {(outcome: string) => void} onDone
 */
export function changeJob(label, verb, target, onDone) {
  const { done, consequence, leaseWarning } = VERBS[verb];
  const body = h("div", { class: "details" });
  /** @type {number | null} */
  let shownLease = null;
  async function refresh() {
    const job = await find(target);
    shownLease = isLeased(job) ? job.token : null;
    show(body, details(job), shownLease !== null && notice("warn", `A worker holds this message until ${time(Number(job.dueAt))}. ${leaseWarning}`));
  }
  async function submit() {
    const acceptedLease = shownLease;
    await refresh();
    if (shownLease !== null && shownLease !== acceptedLease) throw new Error("Nothing was changed, because a worker has just claimed the message. Confirm again to go ahead.");
    if ((await apply(target, verb, filterOf(target))) === 0) throw gone(target);
    onDone(`${done} ${describeJob(target)}.`);
  }
  const options = { title: `${label}: ${describeJob(target)}`, action: label, danger: verb === "cancel", prepare: refresh, submit };
  dialog(options, place(target.partition), body, h("p", {}, consequence));
}

/**
 * @param {Target} target
 * @param {(outcome: string) => void} onDone
 */
export function retryFailed(target, onDone) {
  const submit = async () => onDone(`${VERBS.retry.done} ${count(await apply(target, "retry", "failed"), "job")} of ${target.name}.`);
  const consequence = h("p", {}, "Every failed job becomes due now, with a full set of attempts.");
  dialog({ title: `Retry failed: ${target.name}`, action: "Retry failed", submit }, place(target.partition), consequence);
}
