// The mark that a source leaves in an archive before it backs up elsewhere.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { newArchive, newNode, startShop } from "./serve-node.mjs";

const APP = 'import { query, table } from "@flower/sdk"; table("notes", {}); export const ping = query(() => 1);';

test("the mark reaches standbys and restores, and lasts until it is cleared", async (t) => {
  const keysFile = `${fileURLToPath(newArchive().FLOWER_BACKUP_URL)}/keys`;
  writeFileSync(keysFile, randomBytes(32).toString("base64"));
  const archive = { ...newArchive(), FLOWER_BACKUP_KEYS_FILE: keysFile };
  const store = { url: archive.FLOWER_BACKUP_URL, keysFile };
  const shop = await startShop(t, APP, archive);
  await shop.archived();
  const west = await newNode(t);
  west.start();
  let requests = 0;
  // A changed request makes the standby look at once. With one group, it calls no follower.
  const follow = (store, fits) => {
    const followers = [`${requests++ % 2 ? "localhost" : "127.0.0.1"}:${new URL(west.adminUrl).port}`];
    return west.admin("standby/follow", { cluster: "west", group: 0, store, followers }, fits);
  };
  const listed = async () => (await west.admin("archives", { store: { url: store.url } })).archives[0].moved;
  assert.deepEqual((await follow(store, (status) => status.caughtUp)).warnings, []);

  // With the store, it would refuse to form a cluster of that id.
  const namesake = await startShop(t, APP);
  await namesake.kill();
  namesake.start(archive);
  await namesake.ready();
  assert.match(await namesake.flower("backup mark-moved", 3), /holds no archive of this cluster/);
  await namesake.kill();
  assert.equal(await listed(), undefined);

  const to = newArchive().FLOWER_BACKUP_URL;
  await shop.flower(`backup mark-moved --to ${to}`);
  assert.deepEqual(await listed(), { to });
  assert.match((await follow(store, (status) => status.warnings.length)).warnings[0], /has moved its backups to/);
  await assert.rejects((await newNode(t)).restore(archive, `--keys-file ${keysFile}`), /lacks the latest state/);

  await follow({ url: to }, (status) => status.waiting || status.error);
  assert.deepEqual((await west.report()).backup.sourceMoved, { to }, "an empty store does not make its state current");

  await shop.kill();
  shop.start();
  await shop.report(({ backup }) => backup.moved && backup.unarchivedMs === 0);
  assert.deepEqual(await listed(), { to }, "a leader with the old settings leaves the mark");
  await shop.flower("backup mark-moved --clear");
  await follow(store, (status) => status.warnings.length === 0);
  assert.equal(await listed(), undefined);
});
