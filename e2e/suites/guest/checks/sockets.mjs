// cgroup v2 charges socket buffers to the container. Slow clients must not get the node killed by them.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { HOST } from "../../memory/client.mjs";
import { createDatabase, readFolder } from "./documents.mjs";
import { reportPeak, say, startPod } from "./lab.mjs";

/**
 * @typedef {import("./lab.mjs").Pod} Pod
 * @typedef {object} Crowd
 * @property {string} description
 * @property {number} size
 * @property {(index: number) => (string | Buffer)[]} request The parts that a client sends.
 * @property {string} admitted The outcome that some clients must have, or the node was not tested.
 */

const SHAPE = { folders: 4, documents: 60, length: 8000 };
const ARRIVALS = 50;
const PARTIAL_BODY = Buffer.alloc(800_000, " ");

/** @param {string} route @param {number} length */
const head = (route, length) => `POST /v1/p/_/${route} HTTP/1.1\r\nhost: ${HOST}\r\ncontent-type: application/json\r\ncontent-length: ${length}\r\n\r\n`;

/** @param {string} route @param {object} value */
function post(route, value) {
  const body = JSON.stringify(value);
  return [head(route, body.length) + body];
}

/** @type {Crowd[]} */
const CROWDS = [
  {
    description: "leave 480 KB unread",
    size: 900,
    request: (index) => post("q/list", { folder: index % SHAPE.folders, reader: 0 }),
    admitted: "200",
  },
  {
    description: "pause after 800 of 900 KB",
    size: 900,
    request: () => [head("m/fill", 900_000), PARTIAL_BODY],
    admitted: "sent",
  },
  {
    description: "watch a query",
    size: 1700,
    request: () => post("watch", { queries: [{ name: "measure", args: { folder: 0, reader: 0 } }] }),
    admitted: "200",
  },
];

/**
 * Connects a client that reads no more than its buffer takes. Resolves to the response's status, to "closed", or to
 * "sent" once the kernel has taken a partial body.
 * @param {import("../../memory/client.mjs").Client} client @param {(string | Buffer)[]} parts @returns {Promise<string>}
 */
function connectSlowly(client, parts) {
  return new Promise((resolve) => {
    const socket = client.connect();
    socket.on("close", () => resolve("closed"));
    socket.once("readable", () => resolve(socket.read("HTTP/1.1 200".length)?.toString().slice(-3) ?? "closed"));
    for (const part of parts) socket.write(part, (error) => !error && part === PARTIAL_BODY && resolve("sent"));
  });
}

/** Holds a crowd's connections until each has an outcome, and the node has served an ordinary client. @param {Pod} pod @param {Crowd} crowd */
async function withstand({ node }, { description, size, request, admitted }) {
  const scope = node.cluster.scope.child();
  const client = node.client.fork(scope);
  /** @type {Record<string, number>} */
  const outcomes = {};
  await scope.retry(`clients that ${description}`, async (onProgress) => {
    const clients = [];
    for (let index = 0; index < size; index++) {
      // The pause keeps the listener's backlog short.
      if (index % ARRIVALS === 0) await scope.sleep(300);
      clients.push(
        connectSlowly(client, request(index)).then((outcome) => {
          outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
          onProgress();
        }),
      );
    }
    await Promise.all(clients);
  });
  await readFolder(node, SHAPE, 0);
  say(`${size} clients that ${description}: ${JSON.stringify(outcomes)}`);
  assert(outcomes[admitted], `no client had the outcome ${admitted}`);
  scope.close();
}

/** @param {import("../../memory/cluster.mjs").Cluster} cluster */
export async function checkSockets(cluster) {
  // The clients share the guest's kernel, whose overall limit on buffers would otherwise protect the node.
  writeFileSync("/proc/sys/net/ipv4/tcp_mem", "524288 524288 524288");
  const pod = await startPod(cluster, 256);
  await createDatabase(pod.node, SHAPE);
  for (const crowd of CROWDS) await withstand(pod, crowd);
  await readFolder(pod.node, SHAPE, 0);
  reportPeak(pod);
}
