// The loads that hold thousands of connections or streams open. They parse only the status, to save CPU time.

import http2 from "node:http2";
import { HOST } from "./client.mjs";

/**
 * @typedef {import("./client.mjs").Client} Client
 * @typedef {import("./loads.mjs").Count} Count
 * @typedef {import("node:stream").Duplex} Duplex
 * @typedef {(context: import("./scenario.mjs").Context) => Promise<import("./loads.mjs").Load>} Prepare
 */

const TICK_MS = 100;
const MAX_OPENING = 256;
const TURN_MS = 3;
/** More than the watch limit at 512 MiB. */
const MAX_WATCHES = 12_000;
/** Further watches use HTTP/2, because their TLS handshakes would take most of the test's CPU time. */
const TLS_WATCH_CONNECTIONS = 300;
const STREAMS_PER_SESSION = 100;
const ITEMS_PER_CALL = 500;
const EDIT_MS = 1000;

/**
 * Opens streams at a steady rate until there are enough, and replaces those that close.
 * @param {Client} client @param {Count} count
 * @param {{ wanted: () => number, rampMs: number, open: (onStatus: Count) => Duplex }} streams
 */
function keepOpen({ scope }, count, { wanted, rampMs, open }) {
  const opening = new Set();
  let total = 0;
  let turnEndMs = 0;
  function add() {
    const stream = open((status) => {
      opening.delete(stream);
      count(status);
      if (status !== 200) stream.destroy();
    });
    total++;
    opening.add(stream);
    stream.on("close", () => {
      total--;
      if (opening.delete(stream)) count(0);
    });
  }
  scope.spawn(async () => {
    for (;;) {
      const tick = scope.sleep(TICK_MS);
      const goal = wanted();
      const batch = Math.min(goal - total, (goal * TICK_MS) / rampMs, MAX_OPENING - opening.size);
      for (let index = 0; index < batch; index++) {
        if (performance.now() > turnEndMs) {
          await scope.takeTurn();
          turnEndMs = performance.now() + TURN_MS;
        }
        add();
      }
      await tick;
    }
  });
}

/** @param {Client} client @param {string} methodAndPath @param {string} body @param {Count} onStatus */
function openConnection(client, methodAndPath, body, onStatus) {
  const socket = client.connect();
  socket.write(`${methodAndPath} HTTP/1.1\r\nhost: ${HOST}\r\ncontent-length: ${body.length}\r\n\r\n${body}`);
  return socket.once("data", (head) => onStatus(Number(head.toString().split(" ", 2)[1]))).resume();
}

/** @type {Prepare} */
export async function holdIdleConnections({ plan }) {
  return {
    start: (client, intensity, count) =>
      keepOpen(client, count, {
        wanted: () => (plan.small || plan.tls ? 1200 : 2400) * intensity,
        rampMs: 6000,
        open: (onStatus) => openConnection(client, "GET /readyz", "", onStatus),
      }),
  };
}

/** @type {Prepare} */
export async function holdWatches(context) {
  return keepWatching(context, (reader) => ({ name: "list", args: { folder: -reader, reader } }));
}

/** Watches of 50 rows each, some of which keep changing. @type {Prepare} */
export async function holdListWatches(context) {
  const { scope, plan, target } = context;
  const places = Math.ceil(Math.min(target.metric("flower_watch_limit"), MAX_WATCHES) / plan.tenants.length);
  for (const tenant of plan.tenants) {
    for (let from = 0; from < places + ITEMS_PER_CALL; from += ITEMS_PER_CALL) {
      const options = { headers: { "idempotency-key": `items-${from}` } };
      await scope.retry("adding items", () => target.client.json(`/v1/p/${tenant}/m/addItems`, { from, count: ITEMS_PER_CALL }, options));
    }
  }
  const watches = keepWatching(context, (reader) => ({ name: "items", args: { from: Math.floor(reader / plan.tenants.length) % places } }));
  return {
    start(client, intensity, count) {
      watches.start(client, intensity, count);
      client.scope.spawn(async () => {
        for (let serial = 0; ; serial++) {
          const tenant = plan.tenants[serial % plan.tenants.length];
          count((await client.send(`/v1/p/${tenant}/m/editItem`, { place: (serial * 97) % places, text: `edit ${serial}` })).status);
          await client.scope.sleep(EDIT_MS);
        }
      });
    },
  };
}

/**
 * Keeps as many watches open as the node allows.
 * @param {import("./scenario.mjs").Context} context @param {(reader: number) => object} createQuery @returns {import("./loads.mjs").Load}
 */
function keepWatching({ plan, target }, createQuery) {
  let reader = 0;
  /** @type {http2.ClientHttp2Session | undefined} */
  let session;

  /** @param {Client} client @param {Count} onStatus */
  function openWatch(client, onStatus) {
    reader++;
    const path = `/v1/p/${plan.tenants[reader % plan.tenants.length]}/watch`;
    const body = JSON.stringify({ queries: [createQuery(reader)] });
    if (!plan.tls || reader < TLS_WATCH_CONNECTIONS) return openConnection(client, `POST ${path}`, body, onStatus);
    if (!session || session.closed || session.destroyed || reader % STREAMS_PER_SESSION === 0) {
      // The streams of a failed session close, and are counted then.
      session = http2.connect(client.url, { createConnection: () => client.connect("h2") }).on("error", () => {});
    }
    const stream = session.request({ ":method": "POST", ":path": path });
    stream.on("response", (headers) => onStatus(Number(headers[":status"]))).on("error", () => stream.destroy());
    return stream.end(body).resume();
  }

  return {
    start: (client, _intensity, count) =>
      keepOpen(client, count, {
        wanted: () => Math.min(target.metric("flower_watch_limit"), MAX_WATCHES),
        rampMs: 8000,
        open: (onStatus) => openWatch(client, onStatus),
      }),
  };
}
