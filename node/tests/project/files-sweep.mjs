// The sweep of the file store, with restores, forks and imports.

import assert from "node:assert/strict";
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../sdk/client/client.js";
import { reservePorts } from "../ports.mjs";
import { startWithBackups } from "./backups.mjs";
import { eventually, launch, startDev } from "./dev-cluster.mjs";
import { APP, app, fileStore } from "./files-support.mjs";
import { project } from "./project.mjs";

const GRACE_MS = 2000;
const read = async (db, id) => (await db.download("blobs", id)).text();

async function sweptStore(t) {
  const store = await fileStore(t);
  return { ...store, env: { ...store.env, FLOWER_FILES_GRACE_MS: String(GRACE_MS) } };
}

/** Sweeps often enough to mark, confirm, expire and delete whatever may be. */
async function sweepFully(flower) {
  for (const pause of [0, GRACE_MS, GRACE_MS, GRACE_MS]) {
    await sleep(pause + 50);
    await flower("files sweep");
  }
}

await test("the sweep", { concurrency: true }, async (t) => {
  const cases = [];

  cases.push(t.test("removes deleted files and partitions on its own, and an import keeps its copies", async (t) => {
    const store = await sweptStore(t);
    const dev = await startDev(t, APP, { groups: 2, env: store.env });
    await dev.flower("partition create acme --group 1");
    const [acme, copy] = ["acme", "copy"].map((name) => dev.client.partition(name));
    const [kept, removed] = [await acme.upload("blobs", "kept"), await acme.upload("blobs", "removed")];
    const own = await dev.client.upload("blobs", "own");
    await app(acme).remove("blobs", removed);
    await eventually(() => assert.equal(store.objects().length, 2));

    const exported = project(t, { "README": "" }, { packages: false }).path("../acme.ndjson");
    await dev.flower(`export ${exported} --partition acme`);
    await dev.flower("partition create copy --for-import --group 0");
    await dev.flower(`import ${exported} --partition copy`);
    await dev.flower("partition delete acme --confirm acme");
    await eventually(() => assert.deepEqual(store.objects().map((key) => key.split("/")[2]), ["_", "copy"]));
    assert.deepEqual([await read(copy, kept), await read(dev.client, own)], ["kept", "own"]);
    assert.equal((await dev.json("partition quota copy")).usage.fileBytes, 4);
  }));

  cases.push(t.test("leaves an export's objects to be copied to another store", async (t) => {
    const [from, to] = [await fileStore(t), await fileStore(t)];
    const [source, target] = await Promise.all([from, to].map(({ env }) => startDev(t, APP, { env })));
    const id = await source.client.upload("blobs", "moved");
    const exported = project(t, { "README": "" }, { packages: false }).path("../all.ndjson");
    await source.flower(`export ${exported}`);
    await target.flower("partition create acme --for-import");
    assert.match(await target.flower(`import ${exported} --partition acme`), /lacks the bytes of 1 of 1 files/);
    await assert.rejects(read(target.client.partition("acme"), id), { code: "file-missing" });
    for (const key of from.objects()) cpSync(join(from.root, key), join(to.root, key));
    assert.equal((await target.json("files check")).copied, 1);
    assert.equal(await read(target.client.partition("acme"), id), "moved");
  }));

  cases.push(t.test("keeps what a restore or its undo can need, until the backups have expired", async (t) => {
    const store = await sweptStore(t);
    const dev = await startWithBackups(t, APP, { env: { ...store.env, FLOWER_BACKUP_RETENTION_MS: "1000" } });
    await dev.flower("partition create acme");
    const acme = dev.client.partition("acme");
    const old = await acme.upload("blobs", "old");
    const before = await dev.moment();
    await app(acme).remove("blobs", old);
    const recent = await acme.upload("blobs", "recent");
    // The retention has passed, but no snapshot has replaced the one that reaches `before`.
    await sweepFully(dev.flower);
    await dev.restore("acme", before);
    assert.equal(await read(acme, old), "old");
    await assert.rejects(read(acme, recent), { code: "unknown-file" });

    // The control is in another partition, which holds no data for an undo.
    await app(dev.client).remove("blobs", await dev.client.upload("blobs", "control"));
    const sweptTo = (count) =>
      eventually(async () => {
        await dev.flower("backup create");
        await sleep(500);
        assert.equal(store.objects().length, count);
      });
    await sweptTo(2);
    await dev.undo("acme");
    assert.equal(await read(acme, recent), "recent");
    await sweptTo(1);
    assert.equal(await read(acme, recent), "recent");
  }));

  cases.push(t.test("spares the files of a kept snapshot, and deletes none while its list is unreadable", async (t) => {
    const store = await sweptStore(t);
    const dev = await startWithBackups(t, APP, { env: { ...store.env, FLOWER_BACKUP_RETENTION_MS: "1000" } });
    await dev.flower("partition create acme");
    const acme = dev.client.partition("acme");
    const pinned = await acme.upload("blobs", "pinned");
    const { snapshot } = await dev.json("backup pin audit --for 1y");
    assert.equal((await dev.json("backup kept"))[0].files, 1);
    await app(acme).remove("blobs", pinned);

    const root = new URL(dev.archive).pathname;
    const list = join(root, readdirSync(root, { recursive: true }).find((path) => path.endsWith("files/000000.json")));
    const intact = readFileSync(list);
    writeFileSync(list, intact.subarray(1));
    await app(acme).remove("blobs", await acme.upload("blobs", "later"));
    await assert.rejects(dev.flower("files sweep"), /nothing is deleted.*kept snapshot 'audit'/s);
    writeFileSync(list, intact);

    await eventually(async () => {
      await dev.flower("backup create");
      await sleep(500);
      assert.equal(store.objects().length, 1);
    });
    await dev.restore("acme", new Date(snapshot.atMs).toISOString());
    assert.equal(await read(acme, pinned), "pinned");
  }));

  cases.push(t.test("spares the files of an archive that the cluster has left, until its note is deleted", async (t) => {
    const store = await sweptStore(t);
    const data = project(t, { "README": "" }, { packages: false }).path("data");
    const port = await reservePorts();
    const start = () => startWithBackups(t, APP, { data, port, env: { ...store.env, FLOWER_BACKUP_RETENTION_MS: "1000" } });
    const first = await start();
    const pinned = await first.client.upload("blobs", "pinned");
    const spared = store.objects();
    await first.flower("backup pin audit --for 1y");
    await first.flower("files sweep");
    await app(first.client).remove("blobs", pinned);
    await first.kill();

    const second = await start();
    const [note] = (await second.json("files sweep")).skipped;
    assert.ok(note.includes(first.archive), note);
    await sleep(GRACE_MS + 50);
    await app(second.client).remove("blobs", await second.client.upload("blobs", "later"));
    const sweptTo = (objects) =>
      eventually(async () => {
        await second.flower("backup create");
        await sleep(500);
        assert.deepEqual(store.objects(), objects);
      });
    await sweptTo(spared);
    rmSync(join(store.root, note.split(" ").at(-1)));
    await sweptTo([]);
  }));

  cases.push(t.test("of a restored cluster never deletes its source's files, and outlives them", async (t) => {
    const store = await sweptStore(t);
    const source = await startWithBackups(t, APP, { env: store.env });
    const [shared, dropped] = [await source.client.upload("blobs", "shared"), await source.client.upload("blobs", "dropped")];
    const originals = store.objects();
    await source.archived();
    const [files, port] = [project(t, { "app.js": APP }, { packages: false }), await reservePorts()];
    files.run(`flower restore --from ${source.archive} --data data`);
    launch(t, "flower", ["dev", files.path("app.js"), `--data=${files.path("data")}`, `--port=${port}`], { env: store.env });
    const fork = connect(`http://127.0.0.1:${port}`);
    await eventually(() => app(fork).list("blobs"));
    assert.equal(await read(fork, dropped), "dropped");
    await eventually(() => assert.equal(store.objects().length, 4));
    await app(fork).remove("blobs", dropped);
    await eventually(() => assert.equal(store.objects().length, 3));
    assert.deepEqual(store.objects().filter((key) => originals.includes(key)), originals);
    assert.equal(await read(source.client, dropped), "dropped");
    assert.ok(!originals.includes((await app(fork).row("blobs", shared)).__object));
    assert.equal(await read(fork, shared), "shared");
  }));

  await Promise.all(cases);
});
