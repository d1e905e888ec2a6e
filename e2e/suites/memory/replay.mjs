// A member returns after a bulk load that is larger than its memory, and is killed once while it replays that.

import { statSync } from "node:fs";
import { join } from "node:path";
import { MIB } from "./cgroup.mjs";
import { randomText } from "./loads.mjs";
import { QUIET_TENANT } from "./tasks.mjs";

/**
 * @typedef {import("./scenario.mjs").Context} Context
 * @typedef {import("./cluster.mjs").Node} Node
 */

/** Small rows with scattered index entries arrive faster than they are applied. */
const ROWS = 1500;
const ROW_BYTES = 500;
/** The size of the bulk load, in memory limits. */
const BACKLOG = 1.25;
const WRITERS = 2;

/** @param {Node} node */
async function appliedIndex(node) {
  return Number((await node.admin.json("/v1/admin/report")).positions.applied);
}

/** Waits for as long as the state file changes. A node that replays at its start reports nothing. @param {Context} context @param {Node} node @param {number} index */
function waitForIndex({ scope, cluster }, node, index) {
  let lastChangeMs = 0;
  return scope.retry(`the replay of ${node.name}`, async (onProgress) => {
    const { mtimeMs } = statSync(join(cluster.data, node.name, "state.redb"));
    if (mtimeMs !== lastChangeMs) onProgress();
    lastChangeMs = mtimeMs;
    const applied = await appliedIndex(node);
    if (applied < index) throw new Error(`it has applied ${applied} of ${index} entries`);
  });
}

/** @param {Context} context @param {Node} leader */
async function loadInBulk({ scope, plan, ledger }, leader) {
  let calls = Math.ceil((BACKLOG * plan.seedLimitMib * MIB) / (ROWS * ROW_BYTES));
  const write = async () => {
    while (calls-- > 0) {
      const args = { rows: ROWS, body: randomText(ROW_BYTES) };
      const id = await scope.retry("the bulk load", () => leader.client.json(`/v1/p/${QUIET_TENANT}/m/load`, args));
      ledger.record(QUIET_TENANT, "marks", id);
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, write));
}

/** @param {Context} context */
export async function replayBacklog(context) {
  const { scope, cluster } = context;
  const { node: leader } = await scope.retry("finding the leader", () => cluster.findLeader());
  const away = cluster.nodes[leader === cluster.nodes[2] ? 1 : 2];
  const readIndex = () => scope.retry("the leader's position", () => appliedIndex(leader));
  const first = await readIndex();
  away.isAway = true;
  await away.kill();
  await loadInBulk(context, leader);
  const last = await readIndex();
  away.start();
  await waitForIndex(context, away, (2 * first + last) / 3);
  // Its log is now far ahead of its state.
  await away.kill();
  away.start();
  await waitForIndex(context, away, last);
  away.isAway = false;
}
