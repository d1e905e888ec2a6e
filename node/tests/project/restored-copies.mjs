// A restore gives the data that was asked for, and repeats no work of a source that still runs.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { mockService } from "./actions-support.mjs";
import { eventually } from "./dev-cluster.mjs";
import { moment, newArchive, newNode, startShop } from "./serve-node.mjs";

const EGRESS = { FLOWER_EGRESS_ALLOW: "127.0.0.1" };
const app = (bank, more = "") => `
import { action, migration, mutation, query, t, table, timer } from "@flower/sdk";
table("notes", { text: t.text().optional() });
table("sessions", { until: t.time() }, { expires: "until" });
export const charge = action({ args: {}, internal: true }, async () => { await fetch("${bank.url}/charge", { method: "POST" }); });
const note = timer("note", { args: {} }, (tx) => { tx.notes.insert({}); });
export const plan = mutation({ args: {} }, (tx) => {
  charge.schedule(tx, {});
  note.set(tx, {}, { afterMs: 0 });
  tx.sessions.insert({ until: 1 });
});
export const put = mutation({ args: {} }, (tx) => tx.notes.insert({}));
export const texts = query({ args: {} }, (db) => db.notes.all().map((row) => row.text ?? null));
export const counts = query({ args: {} }, (db) => [db.notes.count(), db.sessions.count()]);
${more}
`;
const objects = (archive, pattern) => globSync(`${fileURLToPath(archive.FLOWER_BACKUP_URL)}/${pattern}`).sort();

/** A source with an action, a timer and a row that are all due, but have not run. */
async function startSource(t, env = {}) {
  const bank = await mockService(t);
  bank.route("/charge", (response) => response.end());
  const archive = newArchive();
  const shop = await startShop(t, app(bank), { ...archive, ...EGRESS, ...env, FLOWER_HOLD_JOBS: "true" });
  await shop.client.mutate("plan");
  await shop.archived();
  return { shop, bank, archive, charges: () => bank.received("/charge").length };
}

const held = (node, reason) => node.report(({ backup }) => backup.jobsHeld?.reason === reason);
const hasRun = (node, charges, notes) =>
  eventually(async () => assert.deepEqual([charges(), await node.client.query("counts")], [1, [notes, 0]]));

await test("a restored cluster", { concurrency: true }, async (t) => {
  const rehearsal = t.test("holds its jobs beside its source, even after that stops, but migrates", async (t) => {
    const { shop, bank, archive, charges } = await startSource(t);
    const copy = await newNode(t, EGRESS);
    assert.match(await copy.restore(archive, ""), /expiry are held/);
    await held(copy, "source-runs");
    await shop.kill();
    await copy.kill();
    copy.start();
    await copy.ready();
    await copy.client.mutate("put");
    await copy.deploy(app(bank, 'migration("fill", "notes", () => ({ text: "filled" }));'));
    await eventually(async () => assert.deepEqual(await copy.client.query("texts"), ["filled"]));
    assert.deepEqual([charges(), await copy.client.query("counts")], [0, [1, 1]]);
    assert.match(await copy.flower("status"), /its source kept running.*flower jobs release/);
    await copy.flower("jobs release");
    await hasRun(copy, charges, 2);
    assert.deepEqual(await copy.json("jobs"), { jobsHeld: null });
  });

  const loss = t.test("starts its jobs by itself after a loss, and no empty cluster takes its source's id", async (t) => {
    const { shop, archive, charges } = await startSource(t);
    await shop.kill();
    const next = await newNode(t, EGRESS);
    await next.restore(archive, "");
    const empty = await newNode(t, archive);
    empty.start();
    const body = JSON.stringify(await empty.bootstrap("shop"));
    const refused = await fetch(`${empty.adminUrl}/v1/admin/bootstrap`, { method: "POST", body });
    assert.match((await refused.json()).detail, /holds an archive of cluster shop.*flower restore/);
    await held(next, undefined);
    await hasRun(next, charges, 1);
  });

  const moved = t.test("does not pass an archive that was left for the latest state", async (t) => {
    const { shop, archive } = await startSource(t);
    await shop.flower("backup mark-moved --to s3://next/shop");
    await shop.kill();
    const copy = await newNode(t);
    const from = `restore --from ${archive.FLOWER_BACKUP_URL}`;
    assert.match(await copy.flower(`${from} --export rows.ndjson`, 1), /lacks the latest state/);
    const refusal = await copy.flower(`${from} --data data`, 1);
    assert.match(refusal, /has moved its backups to s3:\/\/next\/shop/);
    await copy.restore(archive, refusal.match(/--time \S+/)[0]);
    assert.deepEqual(await copy.client.query("counts"), [0, 1]);
  });

  const encrypted = t.test("uploads nothing without keys if its source had some", async (t) => {
    const keys = `${fileURLToPath(newArchive().FLOWER_BACKUP_URL)}/keys`;
    writeFileSync(keys, randomBytes(32).toString("hex"));
    const { archive } = await startSource(t, { FLOWER_BACKUP_KEYS_FILE: keys });
    const own = newArchive();
    const copy = await newNode(t, own);
    await copy.restore(archive, `--keys-file ${keys}`);
    const corrected = newArchive();
    for (const next of [own, corrected, own]) {
      await copy.report(({ backup }) => /restored from is encrypted/.test(backup.error));
      assert.deepEqual([own, corrected].flatMap((archive) => objects(archive, "**/*.zst")), []);
      await copy.kill();
      copy.start(next);
    }
    await copy.ready();
    await copy.kill();
    copy.start({ FLOWER_BACKUP_KEYS_FILE: keys });
    await copy.report(({ backup }) => backup.window && !backup.error);
  });

  const drilled = t.test("is drilled by default, and its windows leave out a corrupt segment", async (t) => {
    const { shop, archive } = await startSource(t);
    await shop.report(({ backup }) => backup.lastDrill && !backup.lastDrill.error);
    await shop.client.mutate("put");
    const time = await moment();
    await shop.archived();
    const segment = objects(archive, "*/g0/r0/log/*.zst").at(-1);
    await shop.client.mutate("put");
    await shop.flower("backup --name later");
    const sound = readFileSync(segment);
    writeFileSync(segment, sound.map((byte, at) => (at === sound.length >> 1 ? byte ^ 1 : byte)));
    assert.match(await shop.flower("backup verify", 3), /the log segment with entries \d+ to \d+ is corrupt/);
    const covers = (windows) => windows.some((one) => one.earliestMs <= Date.parse(time) && Date.parse(time) <= one.latestMs);
    const listed = async () => (await shop.json(`backup list --from ${archive.FLOWER_BACKUP_URL}`))[0].windows;
    await eventually(async () => assert.equal(covers(await listed()), false));
    assert.equal(covers((await shop.json("backup status")).windows), false);
    writeFileSync(segment, sound);
    await shop.flower("backup verify");
    await eventually(async () => assert.equal(covers(await listed()), true));
  });

  await Promise.all([rehearsal, loss, moved, encrypted, drilled]);
});
