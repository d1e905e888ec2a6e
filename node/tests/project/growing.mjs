// Lists, reports and watches beyond the limits of one call. Those are lowered, to keep it short.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../sdk/client/client.js";
import { watchPages } from "../../sdk/client/pages.js";
import { until } from "../launcher.mjs";
import { project, start } from "./project.mjs";

const APP = `import { fault, mutation, query, t, table } from "@flower/sdk";
table("events", { room: t.text(), day: t.int(), shown: t.bool(), body: t.text().optional() }, { indexes: { byRoom: ["room"], byDay: { on: ["room", "day"], sum: ["day"] } } });
export const add = mutation((tx, { room, count, day = 0, shown = true, body }) => Array.from({ length: count }, () => tx.events.insert({ room, day, shown, body })));
const shown = (db, room) => db.events.byRoom.range({ room }).desc().filter((event) => event.shown);
export const feed = query((db, { room, ...page }) => shown(db, room).page({ size: 20, ...page }));
export const report = query((db, where) => [db.events.byDay.range(where).count(), db.events.byDay.range(where).sum("day"), db.events.byDay.totals(where)]);
export const count = query((db, { room }) => db.events.byDay.range({ room }).count());
export const fails = query({ errors: { no: 400 } }, () => fault.throw("no"));`;

test("growing", async (t) => {
  const { path } = project(t, { "app.js": APP }, { packages: false });
  const env = { FLOWER_LIMIT_WALL_MS: "60000", FLOWER_LIMIT_ROWS_READ: "1500", FLOWER_LIMIT_WATCH_QUERIES: "40", FLOWER_LIMIT_WATCH_STEP: "2500000" };
  const { client, url, stop } = await start(path("app.js"), { env });
  t.after(stop);
  const add = async (room, count, rest) => {
    const ids = [];
    for (let left = count; left > 0; left -= 200) ids.push(...(await client.mutate("add", { room, count: Math.min(left, 200), ...rest })));
    return ids;
  };
  /** A client whose stream can be cut, and kept from opening again. */
  const cuttable = () => {
    const link = { gate: undefined, opened: 0, cut: () => {} };
    const through = async (to, request) => {
      if (request.method !== "POST" || !String(to).includes("/watch")) return fetch(to, request);
      await link.gate;
      const cut = new AbortController();
      link.cut = () => cut.abort();
      link.opened++;
      return fetch(to, { ...request, signal: AbortSignal.any([cut.signal, request.signal]) });
    };
    const db = connect(url, { fetch: through });
    t.after(() => db.close());
    return [db, link];
  };

  await t.test("a report reads one record for each day", async () => {
    for (const day of [1, 2, 3]) await add("sales", 800, { day });
    const day = (key) => ({ key, count: 800, sums: { day: 800 * key } });
    assert.deepEqual(await client.query("report", { room: "sales", day: { gt: 1 } }), [1600, 4000, [day(2), day(3)]]);
    assert.deepEqual(await client.query("report", { room: { lte: "sales" } }), [2400, 4800, [{ key: "sales", count: 2400, sums: { day: 4800 } }]]);
  });

  await t.test("a page that grows is split, also after an outage", async () => {
    const [db, link] = cuttable();
    const ids = await add("busy", 60);
    const seen = [];
    const end = watchPages(db, "feed", { room: "busy" }, (list) => seen.push(list));
    const shows = (count) => until(() => seen.at(-1)?.rows.length === count);
    await shows(20);
    seen.at(-1).loadMore();
    await shows(40);
    ids.push(...(await add("busy", 1_000)));
    await shows(1_040);
    let reopen;
    link.gate = new Promise((resolve) => (reopen = resolve));
    link.cut();
    ids.push(...(await add("busy", 1_000)));
    reopen();
    await shows(2_040);
    assert.deepEqual(seen.at(-1).rows.map(({ id }) => id), ids.slice(20).reverse());
    assert.ok(seen.slice(1).every(({ error, rows }) => !error && rows.length >= 20));
    end();
  });

  await t.test("a page of large rows is split before it fills an update", async () => {
    const room = "large";
    await add(room, 60);
    let list;
    const end = watchPages(client, "feed", { room }, (next) => (list = next));
    await until(() => list?.rows.length === 20);
    list.loadMore();
    for (let shown = 40; shown < 200; shown += 10) {
      await until(() => list.rows.length === shown || list.error);
      assert.equal(list.error, undefined);
      await add(room, 10, { body: "x".repeat(20_000) });
    }
    end();
  });

  await t.test("a sparse filter ends its pages early", async () => {
    const ids = await add("sparse", 2);
    await add("sparse", 1_000, { shown: false });
    await assert.rejects(client.query("feed", { room: "sparse" }), /pass maxScanned to page\(\)/);
    let list;
    const end = watchPages(client, "feed", { room: "sparse", maxScanned: 300 }, (next) => (list = next));
    await until(() => list?.rows.length === 2 && !list.hasMore);
    await add("sparse", 1_000, { shown: false });
    ids.push(...(await add("sparse", 1)));
    await until(() => list.rows.length === 3);
    assert.deepEqual(list.rows.map(({ id }) => id), ids.reverse());
    end();
  });

  await t.test("equal watches share a query, and one too many fails alone", async () => {
    const [db, link] = cuttable();
    const [values, errors] = [new Map(), []];
    const watch = (label, name, args) => db.watch(name, args, (value) => values.set(label, value), { onError: ({ code }) => errors.push([label, code]) });
    watch("failing", "fails", {});
    const equal = (from) => Array.from({ length: 600 }, (_, n) => watch(from + n, "count", { room: "equal" }));
    const [endFirst] = equal(0);
    await until(() => values.size === 600);
    equal(600);
    const others = Array.from({ length: 39 }, (_, n) => watch(`room ${n}`, "count", { room: `${n}` }));
    await until(() => values.size === 1_238 && errors.length === 2);
    assert.equal(link.opened, 1);
    endFirst();
    link.cut();
    await add("equal", 1);
    await until(() => values.get(1_199) === 1);
    others[0]();
    await until(() => values.has("room 38"));
    assert.deepEqual([values.get(0), values.get(1), errors], [0, 1, [["failing", "fault:no"], ["room 38", "too-large"]]]);
  });
});
