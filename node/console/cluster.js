// Polls the reports of all nodes, and keeps the recent ones for the charts.
/** @import { Member, Report, Sample } from "./types.js" */
import { admin, pause } from "./api.js";

const POLL_MS = 2000;
/** The node waits two seconds for the others' reports, so a response that takes this long is overdue. */
const OVERDUE_MS = 4000;
const HISTORY_MS = 5 * 60_000;

const updates = new EventTarget();

/** @type {Sample[]} Oldest first. */
export const samples = [];

export const latest = () => samples[samples.length - 1];

/** @type {unknown} Why the last poll failed or is overdue, or else `null`. */
let pollFailure = null;

/** Why the latest sample may be out of date, if it may. */
export const whyStale = () => pollFailure;

/** @type {Map<string, string>} By address. A node that is unreachable keeps the name that it last reported. */
const names = new Map();

/** @param {Member} member */
export const nameOf = ({ address }) => names.get(address) ?? address;

/** Whether to offer changes. The node enforces the role regardless. */
export const isAdmin = () => latest().token?.role !== "reader";

/** Takes a sample now. */
export async function poll() {
  /** @type {Omit<Sample, "at">} */
  const { local, nodes, token } = await admin("reports");
  const at = Date.now();
  // A node that has not joined a group knows no members, not even itself.
  if (!nodes.some((node) => node.report?.identity.member === local.identity.member)) {
    nodes.push({ group: local.identity.group, address: location.host, report: local });
  }
  nodes.sort((a, b) => a.address.localeCompare(b.address, "en", { numeric: true }));
  for (const { address, report } of nodes) if (report) names.set(address, report.identity.name);
  pollFailure = null;
  samples.push({ at, local, nodes, token });
  while (samples[0].at < at - HISTORY_MS) samples.shift();
  updates.dispatchEvent(new Event("sample"));
}

/**
 * Polls until `signal` aborts.
 * @param {AbortSignal} signal
 */
export async function keepPolling(signal) {
  /** @param {unknown} error */
  function fail(error) {
    if (signal.aborted) return;
    pollFailure = error;
    updates.dispatchEvent(new Event("sample"));
  }
  while (true) {
    await pause(POLL_MS);
    if (signal.aborted) return;
    const overdue = setTimeout(fail, OVERDUE_MS, new Error("The node does not respond. Open the console on another node if this lasts."));
    await poll().catch(fail);
    clearTimeout(overdue);
  }
}

/**
 * Calls `listener` now, after every sample, and when one fails or is overdue.
 * @param {AbortSignal} signal
 * @param {() => void} listener
 */
export function onSample(signal, listener) {
  updates.addEventListener("sample", listener, { signal });
  listener();
}

/**
 * Runs `load` now, and again after a sample if `version` has changed or `load` failed. Runs never
 * overlap. Returns a function that forces a run.
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} load
 * @param {(error: unknown) => void} onError
 * @param {() => string} version By default, it changes with every write to the cluster.
 */
export function follow(signal, load, onError, version = revisions) {
  /** @type {string | null} */
  let loaded = null;
  let running = false;
  async function check() {
    if (running || signal.aborted || loaded === version()) return;
    running = true;
    loaded = version();
    try {
      await load();
      running = false;
      if (loaded === null) check();
    } catch (error) {
      running = false;
      loaded = null;
      if (!signal.aborted) onError(error);
    }
  }
  onSample(signal, check);
  return () => {
    loaded = null;
    check();
  };
}

const revisions = () => latest().nodes.map((node) => node.report?.positions.revision).join();

/**
 * @typedef {object} Group
 * @property {number} id
 * @property {Member[]} members
 * @property {Report | undefined} leader Set if the leader is in contact with a quorum.
 * @property {Report | undefined} report The leader's report, or else that of any member.
 */

/** @returns {Group[]} */
export function groups(sample = latest()) {
  const ids = [...new Set(sample.nodes.map((node) => node.group))].sort((a, b) => a - b);
  return ids.map((id) => {
    const members = sample.nodes.filter((node) => node.group === id);
    const reports = members.flatMap((member) => member.report ?? []).sort((a, b) => b.term - a.term);
    const leader = reports.find((report) => report.role === "leader" && report.quorumLease);
    return { id, members, leader, report: leader ?? reports[0] };
  });
}
