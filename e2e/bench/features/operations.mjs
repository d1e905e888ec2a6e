// Changes of the schema, bulk data, tenants and groups.
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ONCE, PER_RUN, times } from "./bench.mjs";

/** @import { Bench, Client, Job, Json } from "./bench.mjs" */

const TWO_GROUPS = { args: ["--groups", "2"] };

/** The source of an application with one table. */
const application = ({ fields = "fields", indexes = "", more = "" } = {}) => `
  import { action, cron, derived, migration, t, table } from "@flower/sdk";
  import { fields } from "./rows.js";
  export { fill } from "./rows.js";
  const items = table("items", ${fields}, { indexes: { ${indexes} } });
  export const each = action({ managesPartitions: true, timeoutMs: 600000 }, async (ctx, { method, from, n }) => {
    for (let i = from; i < from + n; i++) await ctx[method]("t" + i);
  });
  ${more}`;

/** @param {Bench} bench */
export async function routing(bench) {
  bench.use("background.js", TWO_GROUPS);
  for (const [group, where] of ["in the node's own group", "through another group's node"].entries()) {
    for (const [kind, name] of /** @type {const} */ ([["query", "one"], ["mutate", "put"]])) {
      const calls = async (/** @type {number} */ clients) => {
        const db = await bench.tenant("", 0, group);
        return () => Promise.all(Array.from({ length: clients }, () => db[kind](name, { i: bench.unique() })));
      };
      await bench.time(`${kind} ${where}`, "call", 16, calls, { single: true });
    }
  }
}

/** @param {Bench} bench */
export async function schema(bench) {
  /** @type {(next: Parameters<typeof application>[0], ...commands: string[][]) => (n: number) => Promise<Job>} */
  const change = (next, ...commands) => async (n) => {
    await bench.fill(await bench.start(bench.write("first.js", application())), "items", n);
    bench.write("next.js", application(next));
    return async () => {
      for (const command of commands) await bench.cli(...command);
    };
  };
  const [deploy, wait] = [["deploy", "next.js"], ["migrations", "--wait"]];
  const migration = { more: 'migration("raise", items, ({ cents }) => ({ cents: cents + 1 }));' };
  const value = { more: 'derived("gross", { id: t.id(items) }, t.int(), (db, { id }) => db.items.get(id).cents * 2, { materialize: { each: items } });' };
  const renamed = { fields: '{ sku: t.text(), title: t.text().renamedFrom("name"), group: t.int(), cents: t.int() }' };

  await bench.time("changed code, by rows", "deployment", 5_000, change({ more: "// changed" }, deploy), { ...ONCE, ...PER_RUN });
  await bench.time("a stricter type", "row", 5_000, change({ fields: "{ ...fields, cents: t.int(0) }" }, deploy), ONCE);
  await bench.time("an index", "row", 5_000, change({ indexes: 'bySku: ["sku"]' }, deploy), ONCE);
  await bench.time("a unique index", "row", 5_000, change({ indexes: 'bySku: { on: ["sku"], unique: true }' }, deploy), ONCE);
  await bench.time("a maintained sum", "row", 5_000, change({ indexes: 'byGroup: { on: ["group"], sum: ["cents"] }' }, deploy), ONCE);
  await bench.time("a text index", "row", 5_000, change({ indexes: 'byText: { search: ["name", "sku"] }' }, deploy), ONCE);
  await bench.time("a derived value", "row", 5_000, change(value, deploy), ONCE);
  await bench.time("a migration", "row", 5_000, change(migration, deploy, wait), ONCE);
  await bench.time("a migration's dry run", "row", 5_000, change(migration, ["migrations", "--dry-run", "next.js"]), ONCE);
  await bench.time("a renamed field", "row", 5_000, change(renamed, deploy, wait), ONCE);
}

/** @param {Bench} bench */
export async function data(bench) {
  const entry = bench.write("first.js", application({ indexes: 'bySku: ["sku"]' }));
  bench.use(entry, TWO_GROUPS);
  /** @type {(prepare: (name: string) => Job | Promise<Job>) => (n: number) => Promise<Job>} */
  const filled = (prepare) => async (n) => prepare((await bench.tenant("items", n, 0)).name);
  const exportAll = (/** @type {string} */ name) => () => bench.cli("export", `${name}.ndjson`, "--partition", name);
  const exportTable = (/** @type {string} */ name) => () => bench.cli("export", "--table", "items", `${name}.csv`, "--partition", name);
  async function importAll(/** @type {string} */ name) {
    await exportAll(name)();
    await bench.cli("partition", "create", `${name}-copy`, "--for-import");
    return () => bench.cli("import", `${name}.ndjson`, "--partition", `${name}-copy`);
  }
  async function importTable(/** @type {string} */ name) {
    await exportTable(name)();
    const copy = await bench.tenant();
    return () => bench.cli("import", "--table", "items", `${name}.csv`, "--partition", copy.name);
  }
  // Its rows are removed in the background.
  const remove = (/** @type {string} */ name) => () => bench.cli("partition", "delete", name, "--confirm", name).then(() => sleep(2_000));
  async function restore(/** @type {number} */ n) {
    await bench.start(entry, { env: { FLOWER_BACKUP_URL: `file://${join(bench.directory, `backups-${n}`)}` } });
    const db = await bench.tenant("items", 1_000);
    await bench.tenant("items", n);
    const time = new Date().toISOString();
    await bench.fill(db, "items", 1);
    await bench.cli("backup");
    return () => bench.cli("partition", "restore", db.name, "--time", time, "--confirm", db.name);
  }

  await bench.time("an export", "row", 5_000, filled(exportAll), ONCE);
  await bench.time("an import", "row", 5_000, filled(importAll), ONCE);
  await bench.time("a table's export", "row", 5_000, filled(exportTable), ONCE);
  await bench.time("a table's import", "row", 5_000, filled(importTable), ONCE);
  await bench.time("a move", "row", 5_000, filled((name) => () => bench.cli("partition", "move", name, "--group", 1)), ONCE);
  await bench.time("a deletion", "row", 5_000, filled(remove), ONCE);
  await bench.time("a restore of 1,000 rows, by its neighbour's rows", "restore", 20_000, restore, { ...ONCE, ...PER_RUN });
}

/** @param {Bench} bench */
export async function tenants(bench) {
  const start = () => bench.start(bench.write("first.js", application()));
  /** @type {(db: Client, method: string, n: number) => Promise<unknown>} */
  const forEach = (db, method, n) => times(n / 50, (round) => Promise.all([0, 10, 20, 30, 40].map((at) => db.action("each", { method, n: 10, from: 50 * round + at }))));
  /** @type {(prepare: (db: Client, n: number) => Job | Promise<Job>) => (n: number) => Promise<Job>} */
  const among = (prepare) => async (n) => {
    const db = await start();
    await forEach(db, "createPartition", n);
    return prepare(db, n);
  };
  const deploy = (/** @type {Json} */ next) => () => bench.cli("deploy", bench.write("next.js", application(next)));
  async function cronRun() {
    await deploy({ more: 'cron("nothing", { schedule: "*/2 * * * * *" }, () => {});' })();
    await sleep(2_000);
    return () => sleep(2_000);
  }

  await bench.time("creation", "partition", 50, (n) => start().then((db) => () => forEach(db, "createPartition", n)), ONCE);
  await bench.time("deletion", "partition", 50, among((db, n) => () => forEach(db, "deletePartition", n)), ONCE);
  await bench.time("changed code", "partition", 50, among(() => deploy({ more: "// changed" })), ONCE);
  await bench.time("a new index", "partition", 50, among(() => deploy({ indexes: 'bySku: ["sku"]' })), ONCE);
  await bench.time("a cron job that does nothing", "run", 50, among(cronRun), ONCE);
  await bench.time("the list", "partition", 50, among(() => () => bench.cli("partition", "list")));
  await bench.time("the console's reports, by partitions", "call", 50, among(() => () => bench.admin("reports")), PER_RUN);
}
