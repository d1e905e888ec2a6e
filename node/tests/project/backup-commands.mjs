// Reused names and misread periods of backups, and bulk writes that wait for the archiver.
import assert from "node:assert/strict";
import { test } from "node:test";
import { newArchive, startShop } from "./serve-node.mjs";

const app = (indexes = {}) => `
import { query, t, table } from "@flower/sdk";
table("notes", { text: t.text() }, ${JSON.stringify({ indexes })});
export const count = query((db) => db.notes.count());
`;

test("a name that exists is refused", async (t) => {
  const archive = newArchive();
  const shop = await startShop(t, app(), archive);
  assert.match(await shop.flower("backup --name upgrade"), /^Backed up [^\n]*$/);
  assert.match(await shop.flower("backup --name upgrade", 3), /nothing was backed up.*use another name/);
  await shop.kill();
  shop.start();
  await shop.ready();
  assert.match(await shop.flower("backup --name upgrade", 3), /nothing was backed up/);

  assert.doesNotMatch(await shop.flower("backup pin audit --for 30d"), /warning/);
  const refusal = await shop.flower("backup pin audit --for 6m", 3);
  assert.match(refusal, /6m means minutes.*186d.*nothing was pinned/s);
  assert.match(await shop.flower(`backup pin audit --for 1y ${refusal.match(/--time \S+/)[0]}`), /^Pinned/);
  assert.match(await shop.flower(`backup prune --from ${archive.FLOWER_BACKUP_URL} --retention 6m --dry-run`, 1), /6m means minutes/);
});

// Each writes more than the half of the log that may stay unarchived, but too little for a purge,
// which would also wake the archiver.
for (const [name, rows, indexes] of [
  ["a table import", 6000, {}],
  ["a backfill", 1500, { a: ["text"], b: ["text"], c: ["text"] }],
]) {
  test(`${name} does not outrun the archiver`, async (t) => {
    const env = { ...newArchive(), FLOWER_BACKUP_INTERVAL_MS: "600000", FLOWER_SNAPSHOT_AFTER_LOG_BYTES: "4Mi" };
    const shop = await startShop(t, app(), env);
    await shop.flower("backup");
    const { positions } = await shop.report();
    shop.write("rows.csv", `text\n${`${"x".repeat(400)}\n`.repeat(rows)}`);
    await shop.flower("import rows.csv --table notes");
    await shop.deploy(app(indexes));
    await shop.report(({ backup }) => backup.window.latestRevision > positions.revision);
  });
}
