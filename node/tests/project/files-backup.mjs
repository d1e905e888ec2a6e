// Backups hold the bytes of files, under their encryption and retention.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { globSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { eventually } from "./dev-cluster.mjs";
import { bytesOf, fileStore, refusal, sample, sha256 } from "./files-support.mjs";
import { newArchive, newNode, startShop } from "./serve-node.mjs";

const APP = `
import { files, mutation, t } from "@flower/sdk";
files("papers", { maxBytes: 20_000_000 });
export const drop = mutation({ args: { id: t.text() } }, (tx, { id }) => tx.papers.delete(id));
`;
const LEASE = Buffer.from("the signed lease");
const folder = (archive) => fileURLToPath(archive.FLOWER_BACKUP_URL);
const parts = (archive) => globSync(`${folder(archive)}/*/files/*/*/*.[0-9]`).sort();
const path = (node, id, partition = "_") => `${node.url}/v1/p/${partition}/files/papers${id ? `/${id}` : "?name=a"}`;
const upload = async (node, body, partition) => (await (await fetch(path(node, "", partition), { method: "POST", body })).json()).id;
async function hasFile(node, id, bytes, partition) {
  const response = await fetch(path(node, id, partition));
  if (!response.ok) assert.fail(await response.text());
  assert.equal(sha256(await bytesOf(response)), sha256(bytes));
}
const lose = (store) => store.objects().map((key) => rmSync(join(store.root, key)));

await test("backups of files", { concurrency: true }, async (t) => {
  const restored = t.test("bring them back from either store when the file store is lost", async (t) => {
    const [archive, second, store] = [newArchive(), newArchive(), await fileStore(t)];
    const keys = join(folder(newArchive()), "keys");
    const [oldKey, newKey] = [0, 1].map(() => randomBytes(32).toString("hex"));
    writeFileSync(keys, oldKey);
    const shop = await startShop(t, APP, { ...archive, ...store.env, FLOWER_BACKUP_COPY_URL: second.FLOWER_BACKUP_URL, FLOWER_BACKUP_KEYS_FILE: keys });
    await shop.flower("partition create acme");
    const files = [[LEASE, "_"], [sample(6 << 20), "acme"], [Buffer.alloc(0), "acme"]];
    for (const file of files) file.unshift(await upload(shop, ...file));
    await eventually(() => assert.deepEqual([parts(archive).length, parts(second).length], [4, 4]));
    assert.ok(parts(archive).every((part) => !readFileSync(part).includes(LEASE)));

    const before = parts(archive);
    writeFileSync(keys, `${newKey}\n${oldKey}`);
    await eventually(() => assert.ok(parts(archive).length === 4 && !parts(archive).some((part) => before.includes(part))));
    await eventually(() => assert.equal(parts(second).length, 8));
    await shop.flower("backup --name last");
    await shop.report(({ backup }) => backup.copy.lagMs === 0 && backup.copy.pendingSnapshots === 0);
    await shop.kill();
    writeFileSync(keys, newKey);
    for (const from of [archive, second]) {
      const own = await fileStore(t);
      const copy = await newNode(t, own.env);
      await copy.restore(from, `--keys-file ${keys}`);
      for (const file of files) await hasFile(copy, ...file);
      await copy.report(({ backup }) => !backup.restoringFiles);
      assert.equal(own.objects().length, 3);
      await copy.kill();
    }
  });

  const repaired = t.test("repair the file store, and a drill finds what neither has", async (t) => {
    const [archive, store] = [newArchive(), await fileStore(t)];
    const shop = await startShop(t, APP, { ...archive, ...store.env });
    const id = await upload(shop, LEASE);
    await shop.flower("backup --name first");
    const [part] = parts(archive);
    lose(store);
    await hasFile(shop, id, LEASE);
    lose(store);
    assert.equal((await shop.json("files check")).recovered, 1);
    await shop.flower("backup verify");

    writeFileSync(part, "other bytes");
    assert.match(await shop.flower("backup verify", 3), /had lost a file, which was copied again.*corrupt/);
    await shop.flower("backup verify");
    writeFileSync(part, "other bytes");
    lose(store);
    assert.equal(await refusal(fetch(path(shop, id))), "500 file-missing");
    assert.match(await shop.flower("backup verify", 3), /neither the file store nor a backup has the file _\/papers/);
  });

  const later = t.test("start with the earlier files, unless the store opts out", async (t) => {
    const [archive, store] = [newArchive(), await fileStore(t)];
    const shop = await startShop(t, APP, { ...archive, ...store.env, FLOWER_FILES_BACKUP: "false" });
    await upload(shop, LEASE);
    await shop.flower("backup --name without");
    await shop.flower("backup verify");
    assert.deepEqual(parts(archive), []);
    await shop.kill();
    shop.start({ FLOWER_FILES_BACKUP: "true" });
    await eventually(() => assert.equal(parts(archive).length, 1));
  });

  const expired = t.test("lose a deleted file once no restore can need it", async (t) => {
    const [archive, second, store] = [newArchive(), newArchive(), await fileStore(t)];
    const short = { FLOWER_BACKUP_RETENTION_MS: "1000", FLOWER_FILES_GRACE_MS: "1000", FLOWER_BACKUP_SCHEDULE: "* * * * * *" };
    const shop = await startShop(t, APP, { ...archive, ...store.env, ...short, FLOWER_BACKUP_COPY_URL: second.FLOWER_BACKUP_URL });
    const [pinned, _live] = [await upload(shop, LEASE), await upload(shop, LEASE)];
    await shop.flower("backup pin audit --for 1d");
    const gone = await upload(shop, LEASE);
    await eventually(() => assert.equal(parts(second).length, 3));
    for (const id of [pinned, gone]) await shop.client.mutate("drop", { id });
    await eventually(() => assert.deepEqual([store.objects().length, parts(archive).length], [2, 2]));
    assert.equal(parts(second).length, 3, "no node deletes in a second store");
    await eventually(async () => {
      await shop.flower(`backup prune --from ${second.FLOWER_BACKUP_URL} --retention 1s`);
      assert.equal(parts(second).length, 2);
    });
  });

  await Promise.all([restored, repaired, later, expired]);
});
