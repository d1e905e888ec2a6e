// Writes and reads the documents of `app.js`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { MIB } from "../../memory/cgroup.mjs";
import { randomText } from "../../memory/loads.mjs";
import { say } from "./lab.mjs";

/**
 * @typedef {import("../../memory/cluster.mjs").Node} Node
 * @typedef {{ folders: number, documents: number, length: number }} Shape The documents of each folder, and their length.
 */

/** About 600 MiB. @type {Shape} */
export const LARGE = { folders: 8000, documents: 20, length: 3900 };
const BATCH_BYTES = 2 ** 20;
const READERS = 4;
const READS_PER_REPORT = 250;
let reader = 0;

/** Makes a node a group of one, and fills it. @param {Node} node @param {Shape} shape */
export async function createDatabase({ cluster, admin, client }, { folders, documents, length }) {
  const { scope } = cluster;
  const source = readFileSync(new URL("app.js", import.meta.url), "utf8");
  await cluster.form();
  await scope.retry("the deployment", () => admin.json("/v1/admin/deploy", { fence: {}, source }));
  const step = Math.ceil(BATCH_BYTES / (documents * length));
  for (let first = 0; first < folders; first += step) {
    const args = { first, folders: Math.min(step, folders - first), documents, body: randomText(length) };
    await scope.retry(`filling folder ${first}`, () => client.json("/v1/p/_/m/fill", args, { headers: { "idempotency-key": `fill-${first}` } }));
  }
}

/** Reads a folder, which must be complete. @param {Node} node @param {Shape} shape @param {number} folder */
export async function readFolder({ cluster, client, name }, { documents, length }, folder) {
  const total = await cluster.scope.retry(`reading folder ${folder} on ${name}`, () => client.json("/v1/p/_/q/measure", { folder, reader: reader++ }));
  assert.equal(total, documents * length, `folder ${folder} on ${name} is incomplete`);
}

/**
 * Reads folders all over the database with several clients, until the goal is reached.
 * @param {Node} node @param {Shape} shape @param {(reads: number) => boolean} isReached
 */
export async function readUntil(node, shape, isReached) {
  // A prime, so that every folder has its turn.
  const stride = 3571;
  const maxReads = 20_000;
  let reads = 0;
  async function keepReading() {
    while (!isReached(reads)) {
      assert(reads++ < maxReads, `${maxReads} reads did not lead to ${isReached}`);
      if (reads % READS_PER_REPORT === 0) say(`${reads} reads so far, and memory.current is ${Math.round(Number(node.cgroup.read("memory.current")) / MIB)} MiB`);
      await readFolder(node, shape, (reader * stride) % shape.folders);
    }
  }
  await Promise.all(Array.from({ length: READERS }, keepReading));
  return reads;
}
