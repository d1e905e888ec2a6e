// Runs the commands of docs/guide/analytics.md with DuckDB and PostgreSQL, while the cluster is disturbed.

import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, existsSync, readFileSync, readdirSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { EXPORTED_TEXTS, TEXTS, original, renamed, workspace } from "./analytics-support.mjs";
import { eventually, startDev } from "./dev-cluster.mjs";

const TENANTS = ["a", "b", "c", "d"];
const ACCOUNTS = 3_000;
const NOBODY = 65_534;

const repository = (path) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const guide = readFileSync(repository("docs/guide/analytics.md"), "utf8");
const [EXPORT, DUCKDB, PSQL] = Array.from(guide.matchAll(/```sh\n(.*?)```/gs), ([, block]) => block);

/** Starts a server that listens only on a socket of its own, and returns the variables for `psql`. */
async function startPostgres(t) {
  const debian = "/usr/lib/postgresql";
  const folders = [...(existsSync(debian) ? readdirSync(debian).map((version) => `${debian}/${version}/bin`) : []), ...process.env.PATH.split(":")];
  const programs = folders.find((folder) => existsSync(`${folder}/initdb`)) ?? assert.fail("PostgreSQL was not found; install it");
  // Registered first, so that it runs before the directory is removed.
  let stop;
  t.after(() => stop?.());
  const { root } = workspace(t);
  const options = { cwd: root, ...(process.getuid() === 0 && { uid: NOBODY, gid: NOBODY }) };
  if (options.uid) chownSync(root, NOBODY, NOBODY);
  const env = { PGHOST: root, PGPORT: "5432", PGUSER: "test", PGDATABASE: "postgres", PGCLIENTENCODING: "UTF8" };
  execFileSync(`${programs}/initdb`, ["--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=test", "data"], options);
  const server = spawn(`${programs}/postgres`, ["-D", "data", "-F", "-h", "", "-k", root], { ...options, env, stdio: "ignore" });
  const closed = once(server, "close");
  stop = () => server.kill("SIGINT") && closed;
  await eventually(() => execFileSync(`${programs}/pg_isready`, { env }));
  return env;
}

test("DuckDB and PostgreSQL find each tenant once, with its constant total", async (t) => {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("PG"));
  const env = { ...Object.fromEntries(inherited), ...(await startPostgres(t)), WITH_TOOL: repository("e2e/harness/with-tool") };
  const prelude = 'duckdb() { PACKAGE=duckdb-cli "$WITH_TOOL" duckdb "$@"; }';
  const shell = async (out, script) => (await promisify(execFile)("bash", ["-ec", `${prelude}\n${script}`], { cwd: out.root, env })).stdout;
  let dev;
  t.after(() => dev?.stop());
  const backup = { FLOWER_BACKUP_URL: `file://${workspace(t).root}`, FLOWER_BACKUP_INTERVAL_MS: "100" };
  dev = await startDev(t, original(), { groups: 2, replicas: 3, env: backup });
  env.FLOWER_ADMIN_URL = dev.adminUrl;
  for (const name of TENANTS) {
    await dev.flower(`partition create ${name}`);
    await dev.client.partition(name).mutate("open", { count: ACCOUNTS, texts: TEXTS });
  }
  await dev.deploy(renamed());

  let isDisturbed = true;
  const calm = () => {
    isDisturbed = false;
  };
  const exports = [];
  async function transfer(name) {
    while (isDisturbed) await Promise.allSettled([dev.client.partition(name).mutate("transfer"), sleep(20)]);
  }
  async function exportRepeatedly() {
    while (isDisturbed) {
      const out = workspace(t);
      try {
        await shell(out, EXPORT);
        exports.push(out);
      } catch (error) {
        // Only the first request gives up early, so that a wrong address is reported soon.
        assert.doesNotMatch(error.stderr, /nothing was exported/);
        assert.deepEqual(out.entries(), []);
      }
    }
  }
  async function disturb() {
    const move = (name, group) => eventually(() => dev.flower(`partition move ${name} --group ${group}`));
    for (const group of [1, 0]) {
      await Promise.all(["a", "b"].map((name) => move(name, group)));
      const time = new Date().toISOString();
      await eventually(() => dev.flower(`partition restore c --confirm c --time ${time} --id r${group}`));
      process.kill((await dev.leader(group)).pid, "SIGKILL");
      const before = exports.length;
      await eventually(() => assert.ok(exports.length > before + 1));
    }
  }
  await Promise.all([...TENANTS.map(transfer), exportRepeatedly(), disturb().finally(calm)]);
  t.diagnostic(`${exports.length} exports`);

  const expected = TENANTS.map((name) => `${name},${ACCOUNTS},${ACCOUNTS},${ACCOUNTS * 100}\n`).join("");
  const totals = (balance, from) => `SELECT partition, count(*), count(DISTINCT id), sum(${balance}) FROM ${from} GROUP BY 1 ORDER BY 1`;
  for (const out of exports) {
    for (const script of [DUCKDB, PSQL]) assert.match(await shell(out, script), / d\W+300000\b/);
    assert.equal(await shell(out, `duckdb -csv -noheader -c "${totals("balance", "'accounts.parquet'")}"`), expected);
    const query = totals("(fields->'balance')::bigint", "accounts WHERE NOT fields ? 'cents'");
    assert.equal(await shell(out, `psql --csv -qt -c "${query}" -c "DROP TABLE accounts"`), expected);
  }
  const last = exports.at(-1);
  assert.ok(last.lines("tables/accounts.jsonl").some(({ row }) => row.balance !== 100), "no transfer has run");

  await t.test("text arrives unchanged", async () => {
    await shell(last, PSQL.replaceAll("accounts", "notes"));
    const inPostgres = await shell(last, `psql -At -c "SELECT json_agg(fields->>'text' ORDER BY id) FROM notes WHERE partition = 'a'"`);
    assert.deepEqual(JSON.parse(inPostgres), EXPORTED_TEXTS);
    const inDuckDb = await shell(last, `duckdb -json -c "SELECT row.text FROM 'tables/notes.jsonl' WHERE partition = 'a'"`);
    assert.deepEqual(JSON.parse(inDuckDb).map(({ text }) => text), EXPORTED_TEXTS);
  });

  await t.test("an empty table loads", async (t) => {
    const out = workspace(t);
    assert.match(await shell(out, EXPORT.replace("--all-partitions", "--partition _") + DUCKDB + PSQL), /\(0 rows\)/);
  });

  await t.test("a group that is down fails the export", async (t) => {
    const out = workspace(t);
    await eventually(() => Promise.all(dev.nodes().map(({ adminUrl }) => fetch(`${adminUrl}/readyz`))));
    const stopped = dev.nodes().filter(({ group }) => group === 1);
    for (const { pid } of stopped) process.kill(pid, "SIGSTOP");
    try {
      await assert.rejects(shell(out, `${EXPORT.trim()} --timeout 1`), { code: 3, stderr: /group 1 does not respond/ });
    } finally {
      for (const { pid } of stopped) process.kill(pid, "SIGCONT");
    }
    assert.deepEqual(out.entries(), []);
  });
});
