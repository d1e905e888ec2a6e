// Each group's recoverable window, with snapshots and restore drills on demand.
/** @import { Group } from "../cluster.js" */
/** @import { BackupJob, BackupStatus, Context } from "../types.js" */
import { ApiError, admin, pause } from "../api.js";
import { groups, isAdmin, latest, onSample } from "../cluster.js";
import { h, patch } from "../dom.js";
import { bytes, duration, number, relative, time } from "../format.js";
import { badge, card, code, empty, heading, notice, outcome, stat } from "../widgets.js";

const RETRIES = 10;

/**
 * @typedef {object} Task
 * @property {boolean} verify Whether it is a drill.
 * @property {number} at The time of the last response.
 * @property {BackupJob} [job]
 * @property {unknown} [error]
 */

/** @type {Map<number, Task>} The last task started from this tab, by group. */
const tasks = new Map();

/** @param {Context} context */
export function backups({ signal }) {
  const element = h("div", { class: "content" });
  function render() {
    const subtitle = "Each group's leader archives its log and snapshots. A restore creates a new cluster.";
    const off = empty("Backups are off", "Set ", code("FLOWER_BACKUP_URL"), " on every node, or ", code("spec.backup"), " in the FlowerCluster.");
    const enabled = latest().nodes.some((node) => node.report?.backup?.enabled);
    patch(element, heading("Backups", subtitle), enabled ? groups().map((group) => groupCard(group, render)) : off);
  }
  onSample(signal, render);
  // An outcome stays until the user has left the view that showed it.
  signal.addEventListener("abort", () => {
    for (const [group, task] of tasks) if (!isRunning(task)) tasks.delete(group);
  });
  return element;
}

/** @param {Task | undefined} task */
const isRunning = (task) => Boolean(task && !task.error && (task.job?.phase ?? "running") === "running");

/**
 * Starts a snapshot or a drill, and repeats the request until it has ended.
 * @param {number} group
 * @param {boolean} verify
 * @param {() => void} render
 */
async function start(group, verify, render) {
  const name = `console-${new Date().toISOString().replace(/\D/g, "")}`;
  /** @type {Task} */
  const task = { verify, at: Date.now() };
  tasks.set(group, task);
  render();
  let failures = 0;
  while (isRunning(task)) {
    const path = group === latest().local.identity.group ? "backup" : `groups/${group}/backup`;
    try {
      task.job = await admin(path, { name, verify });
      failures = 0;
    } catch (error) {
      // The request is idempotent, so it can wait out an election.
      if (!(error instanceof ApiError && error.problem.retryable) || ++failures > RETRIES) task.error = error;
    }
    task.at = Date.now();
    render();
    await pause(1000);
  }
}

/**
 * @param {Group} group
 * @param {() => void} render
 */
function groupCard({ id, leader }, render) {
  const title = `Group ${id}`;
  const status = leader?.backup;
  if (!status) return card(title, badge("No leader", "bad"), empty("The state of the archive is unknown", "Only the group's leader reports it."));
  const task = tasks.get(id);
  const disabled = !status.enabled || isRunning(task);
  const actions = [
    status.lastDrill?.error && badge("Drill failed", "bad"),
    status.error ? badge("Failing", "bad") : status.enabled ? badge("Archiving", "good") : badge("Off", "warn"),
    isAdmin() && h("button", { disabled, "data-group": id, onclick: () => start(id, true, render) }, "Run restore drill"),
    isAdmin() && h("button", { class: "primary", disabled, "data-group": id, onclick: () => start(id, false, render) }, "Take snapshot"),
  ];
  const errors = [
    status.error && notice("bad", `Archiving fails: ${status.error}`),
    status.lastDrill?.error && notice("bad", `The last restore drill failed, so a restore may fail too: ${status.lastDrill.error}`),
  ];
  return card(title, actions, h("div", { class: "padded stack" }, errors, task && progress(task), figures(status)));
}

/** @param {Task} task */
function progress({ verify, at, job, error }) {
  const what = verify ? "The restore drill" : "The snapshot";
  if (error) return outcome("bad", at, `The request failed: ${error instanceof Error ? error.message : error}`);
  if (job?.phase === "failed") return outcome("bad", at, `${what} failed: ${job.error}`);
  if (job?.phase === "completed") return outcome("info", at, `${what} succeeded.`);
  return notice("info", `${what} is running: ${bytes(job?.doneBytes ?? 0)} done.`);
}

/** @param {BackupStatus} status */
const figures = ({ window, lastSnapshot, lastDrill, unarchivedMs }) =>
  h(
    "div",
    { class: "stats" },
    window
      ? stat("Recoverable window", `Revisions ${number(window.earliestRevision)}–${number(window.latestRevision)}`, [time(window.earliestMs), " to", h("br"), time(window.latestMs)])
      : stat("Recoverable window", "None", "until the first snapshot"),
    unarchivedMs === 0
      ? stat("Archive lag", "None", "every write is archived")
      : stat("Archive lag", unarchivedMs ? duration(unarchivedMs) : "Unknown", "age of the oldest unarchived write"),
    lastSnapshot
      ? stat("Last snapshot", relative(lastSnapshot.atMs), [`Revision ${number(lastSnapshot.revision)}, ${bytes(lastSnapshot.bytes)}`, h("br"), lastSnapshot.name ?? "automatic"])
      : stat("Last snapshot", "None", ""),
    lastDrill
      ? stat("Last restore drill", lastDrill.error ? "Failed" : "Passed", `${relative(lastDrill.atMs)}, at revision ${number(lastDrill.revision)}`)
      : stat("Last restore drill", "None", ""),
  );
