// The nodes of one check: their start, their supervision and their removal.

import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { Cluster } from "../../memory/cluster.mjs";
import { Scope } from "../../memory/scope.mjs";
import { Container } from "./container.mjs";

/** @typedef {import("../../memory/cluster.mjs").Node} Node */

const SAMPLE_MS = 250;
const LOG_LINES = 30;
/** Emulation is too slow for the default time limits of calls. */
const ENVIRONMENT = { PATH: process.env.PATH ?? "", FLOWER_LIMIT_WALL_MS: "60000" };

/** @param {string} text */
export function say(text) {
  console.log(`${process.uptime().toFixed(1).padStart(6)} s  ${text}`);
}

/** @param {Node} node */
function printLog({ cluster, name }) {
  const file = join(cluster.logs, `${name}.log`);
  if (existsSync(file)) console.error(`The log of ${name} ends:\n${readFileSync(file, "utf8").split("\n").slice(-LOG_LINES).join("\n")}`);
}

/**
 * Runs `work`, and removes the nodes that it has added. Throws if a node exits or is killed, or a wait stalls.
 * @param {string} binary @param {string} folder Keeps the nodes' data. @param {(cluster: Cluster) => Promise<void>} work
 */
export async function withCluster(binary, folder, work) {
  /** @type {(error?: Error) => void} */
  let finish = () => {};
  /** @type {Promise<Error | undefined>} */
  const outcome = new Promise((resolve) => {
    finish = resolve;
  });
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) process.once(name, () => finish(new Error(`interrupted by ${name}`)));
  const cluster = new Cluster(new Scope(finish), binary, folder);
  mkdirSync(cluster.data, { recursive: true });
  work(cluster).then(() => finish(), finish);
  const error = await outcome;
  cluster.scope.close();
  await Promise.all(cluster.nodes.map((node) => node.remove()));
  if (!error) return;
  cluster.nodes.forEach(printLog);
  throw error;
}

/**
 * Starts a node in a container, on the data that its folder has.
 * @param {Cluster} cluster @param {number} limitMib @param {Record<string, string>} files Further settings of the cgroup.
 */
export async function startPod(cluster, limitMib, files = {}) {
  const { scope, nodes } = cluster;
  const container = new Container(`pod-${nodes.length}`);
  const node = cluster.add(container);
  await container.configure(limitMib);
  for (const [file, value] of Object.entries(files)) container.write(file, value);
  node.start(ENVIRONMENT);
  scope.spawn(async () => {
    for (; ; await scope.sleep(SAMPLE_MS)) container.sample();
  });
  await scope.retry(`starting ${node.name}`, () => node.member());
  return { node, container };
}

/** @typedef {Awaited<ReturnType<typeof startPod>>} Pod */

/** Reports the most that the kernel could not reclaim. A kill has failed the check by now. @param {Pod} pod */
export function reportPeak({ node, container }) {
  const { totalMib, socketMib, limitMib } = container.peak;
  say(`${node.name} was not killed, and peaked at ${totalMib} of ${limitMib} MiB, with ${socketMib} MiB of socket buffers`);
}
