// The heavy loads. A node may refuse any of their requests while it is busy, but must serve them afterwards.

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { MIB } from "./cgroup.mjs";
import { expectSuccess, HOST } from "./client.mjs";
import { holdIdleConnections, holdListWatches, holdWatches } from "./connections.mjs";

/**
 * @typedef {import("./scenario.mjs").Context} Context
 * @typedef {import("./client.mjs").Client} Client
 * @typedef {(status: number) => void} Count
 * @typedef {object} Load
 * @property {(client: Client, intensity: number, count: Count) => void} start Runs until the client's scope closes.
 * @property {() => Promise<unknown>} [check] Sends one request, and throws if that fails.
 * @typedef {{ client: Client, tenant: string, serial: number, slow: boolean }} Call
 */

const MOCK_PORT = 7790;
const RAMP_MS = 3000;
const HOLD_MS = 5000;
/** A request this long suggests a lack of CPU time, so its user backs off. A prompt refusal does not ease the load. */
const SATURATED_MS = 9000;
const FILE = randomBytes(2 * MIB);

/** Text that does not compress much. @param {number} length */
export const randomText = (length) => randomBytes(length).toString("base64url").slice(0, length);

/**
 * A load of users who each repeat a request.
 * @param {Context} context @param {number} maxUsers @param {(call: Call) => Promise<import("./client.mjs").Reply>} send
 * @returns {Load}
 */
function repeatRequest({ plan, target }, maxUsers, send) {
  let serial = 0;
  return {
    start(client, intensity, count) {
      const users = Math.ceil(maxUsers * intensity);
      for (let user = 0; user < users; user++) {
        client.scope.spawn(async () => {
          await client.scope.sleep((RAMP_MS * user) / users);
          let pauseMs = RAMP_MS;
          for (;;) {
            await client.scope.takeTurn();
            const startMs = performance.now();
            count((await send({ client, tenant: plan.tenants[user % plan.tenants.length], serial: serial++, slow: true })).status);
            if (performance.now() - startMs > SATURATED_MS) pauseMs *= 4;
            await client.scope.sleep(pauseMs);
          }
        });
      }
    },
    check: async () => expectSuccess(await send({ client: target.client, tenant: plan.tenants[1], serial: serial++, slow: false })),
  };
}

/** @param {Context} context */
async function sendLargeBodies(context) {
  const body = Buffer.from(JSON.stringify({ folder: 1, body: randomText(context.plan.small ? 125_000 : 950_000), copies: 1 }));
  return repeatRequest(context, 400, async ({ client, tenant, slow }) => {
    const reply = await client.send(`/v1/p/${tenant}/m/save`, body, { holdMs: slow ? HOLD_MS : 0 });
    if (reply.status === 200) context.ledger.record(tenant, "marks", JSON.parse(reply.text));
    return reply;
  });
}

/** Two users save nearly as much as a mutation may, whatever the intensity. @param {Context} context @returns {Promise<Load>} */
async function writeNearTheLimit(context) {
  const args = { folder: 2, body: randomText(60_000), copies: context.plan.small ? 38 : 300 };
  const load = repeatRequest(context, 2, async ({ client, tenant }) => {
    const reply = await client.send(`/v1/p/${tenant}/m/save`, args);
    if (reply.status === 200) context.ledger.record(tenant, "marks", JSON.parse(reply.text));
    return reply;
  });
  return { ...load, start: (client, _intensity, count) => load.start(client, 1, count) };
}

/** @param {Context} context */
async function readSlowly(context) {
  return repeatRequest(context, 300, ({ client, tenant, serial, slow }) =>
    client.send(`/v1/p/${tenant}/q/list`, { folder: 0, reader: serial }, { bytesPerSecond: slow ? 30_000 : 0 }),
  );
}

/** @param {Context} context */
async function holdResponsesInActions(context) {
  const server = createServer((request, response) => {
    if (request.url === "/large") response.end(FILE.subarray(0, MIB));
    else context.scope.sleep(Number(request.url?.split("/")[2])).then(() => response.end());
  });
  await once(server.listen(MOCK_PORT, HOST), "listening");
  context.scope.onClose(() => server.close().closeAllConnections());
  return repeatRequest(context, 200, ({ client, tenant, slow }) =>
    client.send(`/v1/p/${tenant}/a/relay`, { url: `http://${HOST}:${MOCK_PORT}`, waitMs: slow ? HOLD_MS : 0 }),
  );
}

/** @param {Context} context */
async function uploadFiles(context) {
  return repeatRequest(context, 120, async ({ client, tenant, slow }) => {
    const reply = await client.send(`/v1/p/${tenant}/files/attachments?name=upload`, FILE.subarray(0, MIB / 2), { holdMs: slow ? HOLD_MS : 0 });
    if (reply.status === 200 || reply.status === 201) context.ledger.record(tenant, "attachments", JSON.parse(reply.text).id);
    return reply;
  });
}

/** @param {Context} context */
async function downloadFiles(context) {
  const paths = new Map();
  for (const tenant of context.plan.tenants) {
    const path = `/v1/p/${tenant}/files/attachments`;
    const { id } = await context.scope.retry("storing a file", () => context.target.client.json(`${path}?name=download`, FILE));
    paths.set(tenant, `${path}/${id}`);
  }
  return repeatRequest(context, 200, ({ client, tenant, slow }) => client.send(paths.get(tenant), undefined, { bytesPerSecond: slow ? 30_000 : 0 }));
}

/** Each function prepares its load. @type {Record<string, (context: Context) => Promise<Load>>} */
export const LOADS = {
  watches: holdWatches,
  lists: holdListWatches,
  idle: holdIdleConnections,
  bodies: sendLargeBodies,
  "large-writes": writeNearTheLimit,
  readers: readSlowly,
  actions: holdResponsesInActions,
  uploads: uploadFiles,
  downloads: downloadFiles,
  argon2: async (context) => repeatRequest(context, 24, ({ client, tenant }) => client.send(`/v1/p/${tenant}/a/argon2`, {})),
  scrypt: async (context) => repeatRequest(context, 8, ({ client, tenant }) => client.send(`/v1/p/${tenant}/a/scrypt`, {})),
};
