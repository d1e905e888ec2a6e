// The advice of a stopped import stays right, and a file that changes stops its import.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { startDev } from "./dev-cluster.mjs";
import { relay } from "./files-support.mjs";

const APP = 'import { query, t, table } from "@flower/sdk"; table("items", { n: t.int() }); export const ping = query(() => 1);';
const NUMBERS = Array.from({ length: 3_500 }, (_, n) => n);
const csv = (numbers) => `n\n${numbers.join("\n")}\n`;
const array = (numbers) => JSON.stringify(numbers.map((n) => ({ n })));

await test("an import", async (t) => {
  const dev = await startDev(t, APP);
  const wire = await relay(t, new URL(dev.adminUrl).port);
  const folder = mkdtempSync(`${tmpdir()}/flower-import-`);
  t.after(() => rmSync(folder, { recursive: true }));
  // In place, unlike `dev.write`.
  const write = (file, text) => writeFileSync(`${folder}/${file}`, text);
  const stored = async (partition) =>
    (await dev.flower(`export --table items - --partition ${partition}`)).split("\n").slice(1).map((line) => Number(line.split(",")[1]));

  /** Runs a command, and replaces a file's contents before the node sees a request with `trigger`. */
  function runAndRewrite(command, trigger, file, text) {
    wire.onData = (direction, chunk) => {
      if (direction === "request" && chunk.includes(trigger)) write(file, text);
    };
    return dev.flower(`${command} --admin-url ${wire.url}`, 1);
  }

  /** Leaves an import half done, and returns its command and the flags that it advises. */
  async function stop(partition, file, text, rewritten) {
    await dev.flower(`partition create ${partition}`);
    write(file, text);
    const command = `import --table items ${folder}/${file} --partition ${partition}`;
    const advice = await runAndRewrite(command, '"writes"', file, rewritten);
    assert.match(advice, new RegExp(`after ${(await stored(partition)).length} rows: the file changed`));
    write(file, text);
    return { command, flags: advice.match(/the same command with (.*)\.$/)[1] };
  }

  for (const [name, file, format, numbers, rewritten] of [
    ["truncated", "a.csv", csv, NUMBERS, []],
    ["same-size", "b.json", array, NUMBERS, NUMBERS.toReversed()],
    ["equal-rows", "c.csv", csv, NUMBERS.map(() => 7), NUMBERS],
  ]) {
    await t.test(`of a rewritten file fails, and resumes as advised: ${name}`, async () => {
      const { command, flags } = await stop(name, file, format(numbers), format(rewritten));
      for (const again of [`${command} ${flags}`, `${command} ${flags} ${flags}`, command]) {
        assert.doesNotMatch(await dev.flower(again), /warning/);
      }
      assert.deepEqual(await stored(name), numbers);
    });
  }

  await t.test("resumes as advised without its receipts, and any other run is refused", async () => {
    const { flags } = await stop("friday", "d.csv", csv(NUMBERS), "");
    await dev.flower("partition create monday");
    const command = `import --table items ${folder}/d.csv --partition monday`;
    assert.match(await dev.flower(`${command} ${flags}`, 3), /the table is empty/);
    // The same rows without receipts, as after a day.
    const writes = (await stored("friday")).map((n) => ({ op: "insert", row: { n } }));
    await fetch(`${dev.adminUrl}/v1/admin/call/v1/p/monday/m/__tables.write`, { method: "POST", body: JSON.stringify({ table: "items", writes }) });
    assert.match(await dev.flower(`${command} ${flags}`, 3), /the receipts of the stopped import have expired.*--append/);
    await dev.flower(`${command} ${flags} --append`);
    assert.deepEqual(await stored("monday"), NUMBERS);
    assert.match(await dev.flower(command, 3), /items already has rows/);
    assert.match(await dev.flower(`${command} --from-item 2`, 1), /needs a JSON array/);
    assert.match(await dev.flower(`${command} --from-line 2 --after-batch 1-2-3`, 2), /the stopped import has printed/);
  });

  await t.test("of a whole export that is rewritten with as many rows fails too", async () => {
    const text = `${await dev.flower("export - --partition truncated")}\n`;
    write("all.ndjson", text);
    await dev.flower("partition create copy");
    const command = `import ${folder}/all.ndjson --partition copy`;
    const advice = await runAndRewrite(command, '"begin"', "all.ndjson", text.replace('"n":3499', '"n":9999'));
    assert.match(advice, /the file changed after it was validated; 0 of its original lines were written/);
    write("all.ndjson", text);
    await dev.flower(command);
    assert.deepEqual(await stored("copy"), NUMBERS);
  });
});
