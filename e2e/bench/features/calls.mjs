// Queries, mutations and watches.
import { watchPages } from "../../../node/sdk/client/pages.js";
import { ONCE, PER_RUN } from "./bench.mjs";

/** @import { Bench, Client, Job, Json } from "./bench.mjs" */

/** @param {Bench} bench */
export async function reads(bench) {
  bench.use("reads.js");
  /** @type {Map<number, ReturnType<Bench["tenant"]>>} */
  const tenants = new Map();
  const filled = (/** @type {number} */ rows) => tenants.getOrInsertComputed(rows, () => bench.tenant("items", rows));
  /** @type {(job: string, rows?: number, more?: (n: number, db: Client) => object) => (n: number) => Promise<Job>} */
  const read = (job, rows, more) => async (n) => {
    const db = await filled(rows ?? n);
    const args = { job, n, ...(await more?.(n, db)) };
    return () => db.query("read", { ...args, unique: bench.unique() });
  };
  /** @type {(n: number, db: Client) => Promise<object>} */
  const ids = async (_, db) => ({ ids: /** @type {Json[]} */ (await db.query("read", { job: "index" })).map(({ id }) => id) });
  const search = (/** @type {string} */ text, job = "search") => read(job, undefined, () => ({ text }));

  await bench.time("nothing, by table size", "call", 1_000, read("nothing"), PER_RUN);
  await bench.time("a table, returned", "row", 1_000, read("table"));
  await bench.time("an index, returned", "row", 1_000, read("index"));
  await bench.time("a filter that matches nothing", "row", 1_000, read("filter"));
  await bench.time("get by id in a loop", "row", 1_000, read("get", undefined, ids));
  await bench.time("index lookup in a loop", "lookup", 400, read("first", 10_000));
  await bench.time("a page of 50, by table size", "call", 1_000, read("page"), PER_RUN);
  await bench.time("skip to the last page", "row", 1_000, read("skip"));
  await bench.time("merge", "range", 50, read("merge", 10_000));
  await bench.time("count, not maintained", "row", 1_000, read("count"));
  await bench.time("sum of an index, not maintained", "row", 1_000, read("sum"));
  await bench.time("sum of a table", "row", 1_000, read("tableSum"));
  await bench.time("maintained sum, by table size", "call", 1_000, read("keptSum"), PER_RUN);
  await bench.time("totals", "group", 1_000, read("totals"));
  await bench.time("search for a rare word, by table size", "call", 1_000, search("w77 "), PER_RUN);
  await bench.time("search for a word of every row", "call", 1_000, search("pack "), PER_RUN);
  await bench.time("search for one letter", "call", 1_000, search("w"), PER_RUN);
  await bench.time("searchAny of three common words", "row", 1_000, search("tea salt pack ", "searchAny"));
  await bench.time("sort with localeCompare", "element", 1_000, read("sort", 1_000));
  await bench.time("formatToParts", "date", 1_000, read("dayParts", 1_000));
  await bench.time("toLocaleDateString", "date", 1_000, read("dayText", 1_000));
  await bench.time("a large text result", "kB", 500, read("text", 1_000));
  await bench.time("a large text argument", "kB", 100, read("echo", 1_000, (n) => ({ text: "x".repeat(n * 1_000) })));
  await bench.time("a large typed argument", "record", 1_000, async (n) => {
    const [db, rows] = [await filled(1_000), Array.from({ length: n }, (_, i) => ({ sku: `S${i}`, name: `tea pack w${i}`, group: i, cents: i }))];
    return () => db.query("typed", { rows, unique: bench.unique() });
  });
  /** @type {(condition: () => object) => (n: number) => Promise<Job>} */
  const inConsole = (condition) => async (n) => {
    const { name } = await filled(n);
    return () => bench.admin(`call/v1/p/${name}/q/__tables.page`, { table: "items", size: 50, where: [condition()] });
  };
  await bench.time("the console's page", "call", 1_000, inConsole(() => ({ field: "cents", op: "ne", value: -1 - bench.unique() })), PER_RUN);
  await bench.time("the console's filter", "call", 2_000, inConsole(() => ({ field: "name", op: "contains", value: `z${bench.unique()}` })), PER_RUN);
}

/** @param {Bench} bench */
export async function writes(bench) {
  bench.use("writes.js");
  /** @type {(job: string, table?: string) => (n: number) => Promise<Job>} */
  const write = (job, table) => async (n) => {
    const db = await bench.tenant(table, table ? n : 0);
    return () => db.mutate("write", { job, n, table });
  };
  /** @type {(setup: object, job: string) => (n: number) => Promise<Job>} */
  const after = (setup, job) => async (n) => {
    const db = await bench.tenant();
    const id = await db.mutate("write", { ...setup, n });
    return () => db.mutate("write", { job, id });
  };

  await bench.time("one row, by table size", "call", 1_000, write("one", "plain"), PER_RUN);
  const tables = { plain: "no index", indexed: "three indexes", summed: "a maintained sum", texts: "a text index" };
  for (const [table, words] of Object.entries(tables)) {
    const insert = async (/** @type {number} */ n) => {
      const db = await bench.tenant();
      return () => db.mutate("fill", { table, n, from: 0 });
    };
    await bench.time(`insert with ${words}`, "row", 1_000, insert, ONCE);
  }
  await bench.time("upsert", "row", 400, write("upsert"), ONCE);
  await bench.time("read the last number and insert", "row", 400, write("number"), ONCE);
  await bench.time("insert and read a maintained sum", "row", 400, write("running"), ONCE);
  await bench.time("insert and read a derived value", "row", 400, write("level"), ONCE);
  await bench.time("take the first row and delete it", "row", 400, write("pop", "indexed"), ONCE);
  await bench.time("patch beside three indexes", "row", 1_000, write("patch", "indexed"), ONCE);
  await bench.time("patch beside a text index", "row", 1_000, write("patch", "texts"), ONCE);
  await bench.time("delete with three indexes", "row", 1_000, write("remove", "indexed"), ONCE);
  await bench.time("a cascading delete", "row", 1_000, after({ job: "family", table: "children" }, "drop"), ONCE);
  await bench.time("a delete that clears lists", "row", 1_000, after({ job: "family", table: "tagged" }, "drop"), ONCE);
  await bench.time("insert with a derived value", "row", 400, write("prices"), ONCE);
  await bench.time("a row that many values depend on", "value", 400, after({ job: "prices" }, "rate"), ONCE);
  await bench.time("a value that depends on many rows", "row", 1_000, write("part", "parts"));
}

/** @typedef {(db: Client, n: number, seen: (first: Json) => void) => Promise<() => void> | (() => void)} Open */

/** @type {Open} */
const watchEach = (db, n, seen) =>
  new Promise((resolve) => {
    let left = n;
    const stops = Array.from({ length: n }, (_, cents) =>
      db.watch("item", { cents }, (item) => {
        if (cents === 0) seen(item);
        if (--left === 0) resolve(() => void stops.map((stop) => stop()));
      }),
    );
  });

/** @type {Open} */
const loadPages = (db, n, seen) =>
  new Promise((resolve) => {
    const stop = watchPages(db, "feed", {}, ({ rows, hasMore, loadMore }) => {
      seen(rows[0]);
      if (hasMore) loadMore();
      else if (rows.length >= n) resolve(stop);
    });
  });

/** @param {Bench} bench */
export async function watches(bench) {
  bench.use("reads.js");
  /** @type {(open: Open) => (n: number) => Promise<Job>} */
  const change = (open) => async (n) => {
    const db = await bench.tenant("items", n);
    let [name, arrival] = ["", Promise.withResolvers()];
    const after = await open(db, n, (first) => first?.name === name && arrival.resolve(null));
    const job = () => {
      [name, arrival] = [`n${bench.unique()}`, Promise.withResolvers()];
      return Promise.all([arrival.promise, db.mutate("touch", { name })]);
    };
    return Object.assign(job, { after });
  };
  /** @type {(open: Open) => (n: number) => Promise<Job>} */
  const opening = (open) => async (n) => {
    const db = await bench.tenant("items", n);
    return async () => (await open(db, n, () => {}))();
  };

  await bench.time("a change in a list", "row", 1_000, change((db, _, seen) => db.watch("list", {}, (/** @type {Json} */ rows) => seen(rows[0]))));
  await bench.time("a change among pages, by rows", "change", 1_000, change(loadPages), PER_RUN);
  await bench.time("a change among watches, by watches", "change", 100, change(watchEach), PER_RUN);
  await bench.time("opening on one client", "watch", 100, opening(watchEach), ONCE);
  await bench.time("loading pages", "row", 1_000, opening(loadPages), ONCE);
}
