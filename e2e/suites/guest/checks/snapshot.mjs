// A snapshot of several times the limit kills neither its sender nor its receiver, whose dirty pages cgroup v2 charges to it.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { MIB } from "../../memory/cgroup.mjs";
import { randomText } from "../../memory/loads.mjs";
import { LARGE, readFolder } from "./documents.mjs";
import { reportPeak, say, startPod } from "./lab.mjs";

/** @typedef {import("./lab.mjs").Pod} Pod */

const LIMIT_MIB = 256;
const IMPORTED = { folders: 20, documents: 100, length: 8000 };

/** @param {Pod} pod */
async function receiveSnapshot({ node, container }) {
  const { scope } = node.cluster;
  const learner = { member: await node.member(), address: node.address };
  await scope.retry("adding the learner", () => node.cluster.sendFenced("add-learner", learner));
  let transferred = 0;
  await scope.retry("the snapshot", async (onProgress) => {
    const bytes = container.keyed("io.stat", "wbytes") + container.keyed("io.stat", "rbytes");
    if (bytes > transferred + MIB) {
      transferred = bytes;
      onProgress();
    }
    await scope.sleep(1000);
    assert((await node.admin.json("/v1/admin/report")).imagesReceived > 0, `${node.name} has not installed it`);
  });
  assert(container.hasReachedLimit(), "the snapshot did not fill the cgroup");
  say(`${node.name} has installed the snapshot, and written ${Math.round(container.keyed("io.stat", "wbytes") / MIB)} MiB`);
}

/** Imports further folders, as large writes for both full cgroups. @param {Pod} leader */
async function importFolders({ node }) {
  const { binary, data, scope } = node.cluster;
  const { folders, documents, length } = IMPORTED;
  const rows = Array.from({ length: folders * documents }, (_, row) => `${LARGE.folders + (row % folders)},x${randomText(length - 1)}\n`);
  writeFileSync(join(data, "documents.csv"), `folder,body\n${rows.join("")}`);
  const env = { FLOWER_URL: node.client.url, FLOWER_ADMIN_URL: node.admin.url };
  await scope.retry("the import", () => promisify(execFile)(binary, ["import", "--table", "documents", "documents.csv"], { cwd: data, env }));
  say(`imported ${rows.length} documents`);
}

/** @param {import("../../memory/cluster.mjs").Cluster} cluster */
export async function checkSnapshot(cluster) {
  const leader = await startPod(cluster, LIMIT_MIB);
  const learner = await startPod(cluster, LIMIT_MIB);
  await receiveSnapshot(learner);
  await importFolders(leader);
  for (const pod of [leader, learner]) {
    await readFolder(pod.node, LARGE, LARGE.folders - 1);
    await readFolder(pod.node, IMPORTED, LARGE.folders);
    reportPeak(pod);
  }
}
