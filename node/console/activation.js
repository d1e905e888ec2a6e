// Deploys a stored bundle, in the steps of `flower deploy --activate`, `--abort` and `--rollback`.
/** @import { Task } from "./dialog.js" */
/** @import { Deployed, ExpiredRows } from "./types.js" */
import { ApiError, admin, randomId } from "./api.js";
import { dialog } from "./dialog.js";
import { h, show } from "./dom.js";
import { count } from "./format.js";
import { notice } from "./widgets.js";

/**
 * Repeats a request while the node reads the partitions. The node holds each one for some seconds.
 * @template T
 * @param {string} path
 * @param {unknown} body
 * @param {Task} task
 * @returns {Promise<T>}
 */
async function complete(path, body, { signal, progress }) {
  while (true) {
    signal.throwIfAborted();
    try {
      return await admin(path, body);
    } catch (error) {
      if (!(error instanceof ApiError) || error.problem.code !== "building" || error.problem.data !== undefined) throw error;
      // The rest of the text asks for the repetition.
      progress(error.problem.detail.split(";")[0]);
    }
  }
}

/** @param {ExpiredRows} expired */
function expiryWarnings({ tables, uncounted }) {
  const counts = Object.entries(tables).map(([table, rows]) => `${count(rows, "row")} of ${table}`);
  const counted = counts.length > 0 ? [`Expiry deletes ${counts.join(", ")} as soon as the bundle is active, and applies the onDelete rules.`] : [];
  return [...counted, ...uncounted.map((why) => `The rows that expire cannot be counted: ${why}`)];
}

/**
 * Opens the confirmation.
 * @param {object} activation
 * @param {string} activation.label
 * @param {string} activation.hash
 * @param {number | null} activation.revision The node refuses if there has been a deployment since.
 * @param {boolean} activation.isActive Whether the bundle runs already, and so lets no further rows expire.
 * @param {string[]} activation.consequences
 * @param {(deployed: Deployed) => void} onStart
 */
export function confirmActivation({ label, hash, revision, isActive, consequences }, onStart) {
  const expiry = h("div", { class: "stack" });
  const accept = h("input", { type: "checkbox", required: true });

  /** @param {Task} task */
  async function countExpired(task) {
    task.progress("Counting the rows that expire…");
    const warnings = expiryWarnings(await complete("deployments/expiry", { id: randomId(), bundle: { hash } }, task));
    if (warnings.length === 0) show(expiry, h("p", {}, "No rows expire at once."));
    else show(expiry, warnings.map((text) => notice("bad", text)), h("label", {}, accept, " Accept that these rows are deleted"));
  }

  /** @param {Task} task */
  async function submit(task) {
    onStart(await complete(`deployments/activate${accept.checked ? "?acceptExpiry=true" : ""}`, { hash, revision }, task));
  }

  dialog({ title: `${label}?`, action: label, prepare: isActive ? undefined : countExpired, submit }, consequences.map((text) => h("p", {}, text)), expiry);
}
