// `flower export --tables`. analytics-sql.mjs loads the result into DuckDB and PostgreSQL.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { EXPORTED_TEXTS, TEXTS, original, renamed, workspace } from "./analytics-support.mjs";
import { eventually, startDev } from "./dev-cluster.mjs";

const ACCOUNTS = 2_000;
/** It keeps the later rename from rewriting any row. */
const STUCK = 'migration("stuck", accounts, () => { throw new Error("on purpose"); });';

/** The flag for a proxy to the node that passes each response through `alter`. */
async function via(t, dev, alter) {
  const server = createServer(async (request, response) => {
    const upstream = await fetch(dev.adminUrl + request.url);
    const body = await upstream.text();
    response.writeHead(upstream.status).end(upstream.ok ? await alter(request.url, body) : body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `--admin-url http://127.0.0.1:${server.address().port}`;
}

const withoutLastLine = (body) => body.replace(/\n[^\n]*\n$/, "\n");

test("tables of two groups", async (t) => {
  const dev = await startDev(t, original(), { groups: 2 });
  const command = (out, flags = "--all-partitions") => `export --tables accounts,notes ${out.root}/tables ${flags}`.trim();
  assert.match(await dev.flower(command(workspace(t), "")), /^exported 0 rows of 1 partition/);
  for (const [group, name] of ["a", "b"].entries()) {
    await dev.flower(`partition create ${name} --group ${group}`);
    await dev.client.partition(name).mutate("open", { count: ACCOUNTS, texts: TEXTS });
  }

  await t.test("each partition appears once, despite a cut, a move, a deletion and a list that misses one", async (t) => {
    await dev.flower("partition create c --group 1");
    let lists = 0;
    let attempts = 0;
    const flag = await via(t, dev, async (url, body) => {
      if (url.endsWith("/partitions") && lists++ === 0) {
        const list = JSON.parse(body);
        return JSON.stringify({ ...list, partitions: list.partitions.filter(({ name }) => name !== "a") });
      }
      if (!url.includes("/p/b/export") || attempts++ > 0) return body;
      await dev.flower("partition move b --group 0");
      await dev.flower("partition delete c --confirm c");
      return withoutLastLine(body);
    });
    const out = workspace(t);
    const manifest = await dev.json(`${command(out)} ${flag}`);
    assert.deepEqual(out.entries("tables"), ["accounts.jsonl", "manifest.json", "notes.jsonl"]);
    assert.deepEqual(out.manifest("tables"), manifest);
    assert.deepEqual(Object.keys(manifest.partitions), ["_", "a", "b"]);
    assert.deepEqual(manifest.deleted, ["c"]);
    assert.deepEqual(manifest.rows, { accounts: 2 * ACCOUNTS, notes: 2 * TEXTS.length });
    assert.deepEqual([manifest.partitions.b.group, manifest.partitions.b.rowsWithNul], [0, 2]);
    assert.match(manifest.warnings[0], /^2 partitions \(a, b\): U\+0000/);
    const keys = out.lines("tables/accounts.jsonl").map(({ partition, id }) => partition + id);
    assert.deepEqual([keys.length, new Set(keys).size], [2 * ACCOUNTS, 2 * ACCOUNTS]);
    assert.deepEqual(out.lines("tables/notes.jsonl").map(({ row }) => row.text), [...EXPORTED_TEXTS, ...EXPORTED_TEXTS]);
    assert.match(await dev.flower(command(out), 1), /does not exist yet/);
  });

  await t.test("a failure leaves nothing behind", async (t) => {
    const out = workspace(t);
    let cuts = 0;
    const cutting = await via(t, dev, (url, body) => (url.includes("/p/b/export") && ++cuts ? withoutLastLine(body) : body));
    const running = dev.start(`${command(out)} ${cutting}`);
    await eventually(() => assert.ok(cuts > 0));
    await running.stop();
    assert.match(running.errors.join(), /nothing was exported: interrupted/);
    assert.match(await dev.flower(`${command(out, "--partition b")} ${cutting} --timeout 0`, 1), /partition b: .* truncated/);
    assert.match(await dev.flower(command(out, ""), 1), /pass --all-partitions/);
    assert.match(await dev.flower(command(out, "--partition nobody"), 3), /does not exist/);
    assert.match(await dev.flower(`${command(out)} --partition a`, 1), /contradicts/);
    assert.match(await dev.flower(`${command(out)} --tables ../notes`, 3), /unknown table '..\/notes'; use one of accounts/);
    for (const flags of ["", " --table notes"]) await dev.flower(`export --all-partitions ${out.root}/tables${flags}`, 2);
    assert.deepEqual(out.entries(), []);
    for (const list of ["", "notes,", "__jobs", "notes&cells=true", "notes&salvage=true", "notes&tables=accounts"]) {
      assert.equal((await fetch(`${dev.adminUrl}/v1/admin/p/a/export?tables=${list}`)).status, 400, list);
    }
  });

  await t.test("rows have their new fields, and partitions that may differ get warnings", async (t) => {
    const post = async (route, body) => {
      const response = await fetch(`${dev.adminUrl}/v1/admin/${route}`, { method: "POST", body });
      assert.equal(response.status, 200, await response.text());
    };
    await dev.deploy(original(STUCK));
    await dev.deploy(renamed(STUCK));
    const stored = await dev.flower("export - --partition a");
    assert.match(stored, /"value":\{"cents":100\}/);
    await post("canaries/start", JSON.stringify({ fence: {}, partitions: ["b"], source: renamed(`${STUCK} // A canary.`) }));
    for (const name of ["bare", "copy"]) await dev.flower(`partition create ${name} --for-import`);
    const [header, bundle] = stored.split("\n");
    await post("p/copy/import", `${JSON.stringify({ fence: {}, import: "0".repeat(64), step: { begin: JSON.parse(header).header } })}\n${bundle}\n`);

    const out = workspace(t);
    assert.match(await dev.flower(command(out), 3), /nothing was exported.*--accept-incomplete/);
    const printed = await dev.flower(`${command(out)} --accept-incomplete`);
    for (const warning of [/\(a, b.*migration stuck has not/, /\(b\): another bundle/, /\(bare\): table notes is not/, /\(copy\): an import/]) {
      assert.match(printed, warning);
    }
    assert.deepEqual(out.lines("tables/accounts.jsonl").map(({ row }) => row), Array(2 * ACCOUNTS).fill({ balance: 100, openedAt: 0 }));
  });
});
