// Timers, queues, actions, endpoints and files.
import { once } from "node:events";
import { createServer } from "node:http";
import { ONCE, PER_RUN, times, until } from "./bench.mjs";

/** @import { Bench, Client, Job } from "./bench.mjs" */

/** @param {number} count */
const kilobytes = (count) => Buffer.alloc(count * 1_000, "x");

/** @param {Bench} bench */
export async function jobs(bench) {
  bench.use("background.js");
  /** @type {(kind: string, end?: (db: Client, n: number) => Promise<unknown>, afterMs?: number) => (n: number) => Promise<Job>} */
  const add = (kind, end, afterMs = 0) => async (n) => {
    const db = await bench.tenant();
    return async () => {
      await db.mutate("add", { kind, n, afterMs });
      await end?.(db, n);
    };
  };
  /** @type {(db: Client, n: number) => Promise<void>} */
  const allDone = (db, n) => until(async () => Number(await db.query("done")) >= n);
  /** @type {(db: Client, n: number) => Promise<void>} */
  async function workOff(db, n) {
    const end = new AbortController();
    let left = n;
    await db.work("work", () => void (--left === 0 && end.abort()), { concurrency: 8, signal: end.signal });
  }

  await bench.time("timers, set", "timer", 1_000, add("timer", undefined, 1e9), ONCE);
  await bench.time("timers, set and run", "timer", 500, add("timer", allDone), ONCE);
  await bench.time("messages, sent", "message", 1_000, add("message"), ONCE);
  await bench.time("messages, sent and worked off", "message", 200, add("message", workOff), ONCE);
  await bench.time("scheduled actions", "job", 200, add("job", allDone), ONCE);
  await bench.time("scheduled actions, four at once", "job", 200, add("limited", allDone), ONCE);
  await bench.time("steps of one job", "step", 40, add("steps", (db) => allDone(db, 1)), ONCE);
  await bench.time("rows that expire", "row", 1_000, add("row", (db) => until(async () => !(await db.query("left")))), ONCE);
}

/** @param {Bench} bench */
export async function actions(bench) {
  bench.use("background.js");
  const service = createServer(({ url = "" }, response) => response.end(url.includes("?") ? kilobytes(Number(url.split("?")[1])) : "{}"));
  await once(service.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (service.address()).port}/`;
  /** @type {(run: (db: Client, n: number) => Promise<unknown>, rows?: boolean) => (n: number) => Promise<Job>} */
  const inTenant = (run, rows) => async (n) => {
    const db = await bench.tenant("items", rows ? n : 0);
    return () => run(db, n);
  };
  const act = (/** @type {string} */ task, rows = false) => inTenant((db, n) => db.action("act", { task, n, url }), rows);
  /** @type {(path: string, body?: BodyInit) => Promise<unknown>} */
  const http = (path, body) => bench.fetch(`/v1/p/_/http/${path}`, { method: "POST", body });
  function form(/** @type {number} */ n) {
    const body = new FormData();
    body.set("file", new Blob([kilobytes(n)]));
    return http("form", body);
  }

  await bench.time("an action that does nothing", "call", 1, act("nothing"), { single: true });
  await bench.time("an endpoint that does nothing", "call", 1, () => () => http("hook"), { ...PER_RUN, single: true });
  await bench.time("queries in one action", "call", 50, act("query"));
  await bench.time("mutations in one action", "call", 50, act("mutation"));
  await bench.time("fetches in one action", "fetch", 50, act("fetch"));
  await bench.time("an HMAC key and signature", "signature", 40, act("hmac"));
  await bench.time("paging through a table", "row", 5_000, act("pages", true), ONCE);
  await bench.time("text() of a fetched body", "kB", 200, act("body"));
  await bench.time("text() of a request", "kB", 200, (n) => () => http("hook", kilobytes(n)));
  await bench.time("formData() with a file", "kB", 200, (n) => () => form(n));
  await bench.time("streamed lines", "line", 1_000, (n) => () => http(`stream?${n}`));
  await bench.time("ctx.writeFile", "kB", 200, act("write"));
  await bench.time("an upload", "kB", 1_000, inTenant((db, n) => db.upload("blobs", kilobytes(n), { name: "a" })));
  await bench.time("a download", "kB", 1_000, async (n) => {
    const db = await bench.tenant();
    const id = await db.upload("blobs", kilobytes(n), { name: "a" });
    return async () => (await db.download("blobs", id)).arrayBuffer();
  });
  await bench.time("small uploads", "file", 20, inTenant((db, n) => times(n, () => db.upload("blobs", "x", { name: "a" }))), ONCE);
  service.close();
}
