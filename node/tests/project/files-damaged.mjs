// No node completes the download of a file whose hash was found to be wrong.
import assert from "node:assert/strict";
import { utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { bytesOf, fileStore, refusal, sample } from "./files-support.mjs";
import { startShop } from "./serve-node.mjs";

const APP = 'import { files } from "@flower/sdk"; files("papers", { maxBytes: 1000000 });';
const SOUND = sample(300_000);
const DAMAGED = Buffer.from(SOUND).fill(0, 9, 20);

test("a damaged object is refused until it is repaired", async (t) => {
  const store = await fileStore(t);
  const shop = await startShop(t, APP, store.env);
  const id = await shop.client.upload("papers", SOUND);
  const get = (range) => fetch(`${shop.url}/v1/p/_/files/papers/${id}`, { headers: range && { range } });
  function replace(bytes, seconds) {
    const path = join(store.root, store.objects()[0]);
    writeFileSync(path, bytes);
    utimesSync(path, seconds, seconds);
  }
  async function assertRefused() {
    for (const range of ["bytes=1000-", "bytes=0-", undefined]) assert.equal(await refusal(get(range)), "500 file-missing");
  }
  async function assertServed() {
    assert.deepEqual(await bytesOf(get("bytes=0-99")), SOUND.subarray(0, 100));
    assert.deepEqual(await bytesOf(get()), SOUND);
  }

  replace(DAMAGED, 1_000);
  await assert.rejects(bytesOf(get()));
  await assertRefused();
  // Like any other node, a new process knows only what the store says.
  await shop.kill();
  shop.start();
  await shop.ready();
  await assertRefused();
  assert.equal((await shop.json("files check", 3)).missing, 1);
  replace(SOUND, 2_000);
  await assertServed();
  await shop.flower("files check");

  replace(DAMAGED, 3_000);
  await shop.flower("files check --contents", 3);
  await assertRefused();
  // A repair that keeps the object's time takes a check.
  replace(SOUND, 3_000);
  await shop.flower("files check");
  await assertServed();
});
