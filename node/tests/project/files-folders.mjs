// Clusters that share a file store: who owns a folder, and what still needs that of a source.
import assert from "node:assert/strict";
import { mkdirSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { eventually } from "./dev-cluster.mjs";
import { APP, app, fileStore, refusal } from "./files-support.mjs";
import { moment, newArchive, newNode, startShop } from "./serve-node.mjs";

const read = async (db, id) => (await db.download("blobs", id)).text();
const post = (node) => fetch(`${node.url}/v1/p/_/files/blobs?name=a`, { method: "POST", body: "text" });

test("a second cluster with the same id stores nothing", async (t) => {
  const store = await fileStore(t);
  const first = await startShop(t, APP, store.env);
  await first.client.upload("blobs", "first");
  const second = await startShop(t, APP, store.env);
  assert.equal(await refusal(post(second)), "409 file-folder-taken");
  assert.equal(store.objects().length, 1);
  assert.equal((await second.report()).files.folderTaken, true);
  assert.match(await second.metrics(), /^flower_file_folder_taken 1$/m);
  for (const task of ["check", "sweep"]) assert.match(await second.flower(`files ${task}`, 3), /delete shop\/sweep\/owner/);

  // The folder is given up, but a third cluster is about to take it.
  await first.kill();
  const claim = join(store.root, "shop/sweep/claims/rival");
  mkdirSync(join(claim, ".."), { recursive: true });
  writeFileSync(claim, "rival");
  rmSync(join(store.root, "shop/sweep/owner"));
  assert.equal(await refusal(post(second)), "503 file-store-unavailable");
  utimesSync(claim, 1, 1);
  assert.equal(await read(second.client, await second.client.upload("blobs", "second")), "second");
  assert.deepEqual((await second.report()).files, { folderTaken: false });
  assert.match(await second.flower("files sweep"), /0 kept for now.*\n.*delete shop\/sweep\/inherited/);
  rmSync(join(store.root, "shop/sweep/inherited"));
  assert.equal((await second.json("files sweep")).unused, 1);
});

test("the check covers pins and undos, which then outlive the source's folder", async (t) => {
  const store = await fileStore(t);
  // A backup would supply the files that are removed below.
  const archive = { ...newArchive(), FLOWER_FILES_BACKUP: "false" };
  const shop = await startShop(t, APP, { ...store.env, ...archive });
  await shop.flower("partition create acme");
  await shop.archived();
  const pinned = await shop.client.upload("blobs", "pinned");
  const live = await shop.client.partition("acme").upload("blobs", "live");
  const before = await moment();
  const undone = await shop.client.partition("acme").upload("blobs", "undone");
  await app(shop.client.partition("acme")).insert("notes", { readers: [] });
  await shop.archived();
  await shop.flower(`partition restore acme --confirm acme --time ${before}`);
  await shop.archived();
  await shop.kill();

  const west = await newNode(t, { ...store.env, ...archive, FLOWER_BACKUP_RETENTION_MS: "1000" });
  await west.restore(archive, "--cluster west");
  await west.archived();
  await west.flower("backup pin cutover --for 7y");
  await app(west.client).remove("blobs", pinned);
  const { files, restorable, neededFolders, warnings } = await west.json("files check");
  assert.deepEqual({ files, restorable, neededFolders }, { files: 1, restorable: 2, neededFolders: ["shop"] });
  assert.match(warnings.join(), /keep the folder shop: this cluster's backups from before/);
  rmSync(join(store.root, "shop"), { recursive: true });
  assert.equal((await west.json("files check --contents")).verifiedBytes, "live".length + "undone".length);

  const [ofPin, ofLive, ofUndo] = store.objects().map((key) => join(store.root, key));
  rmSync(ofPin);
  rmSync(ofUndo);
  writeFileSync(ofLive, "LIVE");
  assert.match(await west.flower("files check", 3), /2 of 3 files.*or its undo.*kept snapshot 'cutover'/);
  assert.equal((await west.json("files check --contents", 3)).missingFiles[0], `acme/blobs/${live}`);
  assert.match(await west.metrics(), /^flower_files_missing_total [1-9]/m);
  writeFileSync(ofPin, "pinned");
  writeFileSync(ofLive, "live");
  writeFileSync(ofUndo, "undone");

  await west.flower("partition restore acme --confirm acme --undo");
  assert.equal(await read(west.client.partition("acme"), undone), "undone");

  // The pin's rows name the folder that is gone.
  const north = await newNode(t, { ...store.env, ...archive, FLOWER_BACKUP_RETENTION_MS: "1000" });
  await north.restore(archive, "--source west --kept cutover --cluster north");
  assert.equal(await read(north.client, pinned), "pinned");
  await north.archived();
  assert.deepEqual((await north.json("files check")).neededFolders, ["west"]);
  await eventually(async () => {
    await north.client.upload("blobs", "later");
    await north.flower("backup");
    assert.match(await north.flower("files check"), /no longer needs the folder west, but the backups and pins/);
  });

  assert.match(await west.flower("files check --contents"), /1 of the files are only in kept snapshots/);
  rmSync(ofPin);
  await west.flower("backup release cutover");
  assert.equal((await west.json("files check")).missing, 0);
});
