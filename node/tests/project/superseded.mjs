// A cluster whose standby was promoted calls no other service, also right after a restart.
import assert from "node:assert/strict";
import { test } from "node:test";
import { mockService } from "./actions-support.mjs";
import { eventually } from "./dev-cluster.mjs";
import { fileStore, refusal } from "./files-support.mjs";
import { newArchive, newNode, startShop } from "./serve-node.mjs";

const app = (bank, hasFiles) => `
import { action, endpoint, files, mutation, query, table } from "@flower/sdk";
table("notes", {});
${hasFiles ? 'files("papers", { maxBytes: 100 });' : ""}
const send = () => fetch("${bank.url}/charge", { method: "POST" });
export const charge = action(async () => { await send(); });
export const hook = endpoint(async () => new Response(await (await send()).text()));
export const plan = mutation((tx) => { charge.schedule(tx, {}); });
export const put = mutation((tx) => tx.notes.insert({}));
export const count = query((db) => db.notes.count());
`;
const EGRESS = { FLOWER_EGRESS_ALLOW: "127.0.0.1" };
const CALLS = ["a/charge", "http/hook", "m/put"];
const post = (node, route) => fetch(`${node.url}/v1/p/_/${route}`, { method: "POST", body: "{}" });

/** A source with a job that is due, but held. */
async function startSource(t, fileEnv) {
  const bank = await mockService(t);
  bank.route("/charge", (response) => response.end());
  const archive = newArchive();
  const shop = await startShop(t, app(bank, fileEnv), { ...archive, ...fileEnv, ...EGRESS, FLOWER_HOLD_JOBS: "true" });
  await shop.client.mutate("plan");
  await shop.archived();
  return { shop, bank, store: { url: archive.FLOWER_BACKUP_URL }, charges: () => bank.received("/charge").length };
}

async function promote(t, store, promotion, fileEnv) {
  const west = await newNode(t, { ...EGRESS, ...fileEnv });
  west.start();
  const follow = { cluster: "west", group: 0, store, followers: [new URL(west.adminUrl).host] };
  await west.admin("standby/follow", follow, (status) => status.caughtUp && !status.error && !status.waiting);
  const { source, revision } = await west.admin("standby/follow", { ...follow, promotion }, (status) => status.cut);
  const call = { bootstrap: await west.bootstrap("west"), store, source, target: { revision }, groups: 1 };
  await west.admin("standby/promote", call, ({ phase }) => phase === "completed");
  return west;
}

/** The first response of a starting node that is not about its start. */
const firstAnswer = (node, route) =>
  eventually(async () => {
    const response = await post(node, route);
    const code = response.ok ? "ok" : (await response.json()).code;
    assert.ok(!["not-ready", "no-quorum", "no-application"].includes(code), code);
    return code;
  });

await test("a source", { concurrency: true }, async (t) => {
  const planned = t.test("serves no call or watch after a planned switch, until that is cancelled", async (t) => {
    const { env } = await fileStore(t);
    const { shop, store, charges } = await startSource(t, env);
    const link = await shop.client.fileUrl("papers", await shop.client.upload("papers", "terms"));
    const watch = () => fetch(`${shop.url}/v1/p/_/watch`, { method: "POST", body: JSON.stringify({ queries: [{ name: "count" }] }) });
    const watched = (await watch()).text();
    const west = await promote(t, store, "planned", env);
    await eventually(() => assert.equal(charges(), 1));
    assert.equal(await (await fetch(link.replace(shop.url, west.url))).text(), "terms", "a file link survives the switch");
    for (const route of CALLS) assert.equal(await refusal(post(shop, route)), "503 superseded");
    assert.equal(charges(), 1);
    const read = (port, kind) => fetch(`${port}/p/_/q/count`, { headers: { "flower-read": kind } });
    for (const kind of ["local", "session; min=1", "fresh"]) {
      await eventually(async () => assert.equal(await refusal(read(`${shop.url}/v1`, kind)), "503 superseded"));
    }
    assert.match(await watched, /was promoted in place of this one/);
    assert.match(await shop.flower("status"), /was promoted in place of this one/);
    await assert.rejects(shop.flower("jobs"), /runs no jobs/);
    assert.equal(await refusal(watch()), "503 superseded");
    assert.equal(await (await read(`${shop.adminUrl}/v1/admin/call/v1`, "local")).json(), 0);
    await shop.flower("export rest.ndjson");
    await assert.rejects(shop.flower("export --tables notes stale"), /was promoted in place of this one/);
    await shop.flower("export --tables notes --read local stale");
    await shop.flower("backup cancel-promotion");
    for (const route of CALLS) assert.equal((await post(shop, route)).status, 200);
  });

  const forced = t.test("that returns after a forced promotion repeats no job and takes no write", async (t) => {
    const { shop, store, charges } = await startSource(t);
    await shop.kill();
    await promote(t, store, "forced");
    await eventually(() => assert.equal(charges(), 1));
    shop.start({ FLOWER_HOLD_JOBS: "false" });
    for (const code of await Promise.all(CALLS.map((route) => firstAnswer(shop, route)))) assert.equal(code, "superseded");
    assert.equal(charges(), 1);
    await shop.kill();
  });

  const silent = t.test("resumes after a restart although its store does not respond", async (t) => {
    const { shop, bank, charges } = await startSource(t);
    await shop.kill();
    for (const name of ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]) shop.write(name, "test");
    shop.start({ FLOWER_HOLD_JOBS: "false", FLOWER_BACKUP_URL: "s3://silent/shop", FLOWER_BACKUP_ENDPOINT: bank.url, FLOWER_BACKUP_CREDENTIALS_DIR: "." });
    assert.equal(await firstAnswer(shop, "m/put"), "ok");
    await eventually(() => assert.equal(charges(), 1));
    await shop.kill();
  });

  await Promise.all([planned, forced, silent]);
});
