// Compiles and runs the application of the guide's page on time zones.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { project, start, TSC } from "./project.mjs";

const [, source] = /```ts\n(.*?)```/s.exec(readFileSync(new URL("../../../docs/guide/time-zones.md", import.meta.url), "utf8"));

test("bookings", async (t) => {
  const { path, run } = project(t, { "app.ts": source });
  run(`${TSC} app.ts`);
  assert.deepEqual(JSON.parse(run("flower check app.ts --output json")).advice, []);
  const { client, stop } = await start(path("app.ts"));
  t.after(stop);
  await assert.rejects(client.mutate("addRoom", { zone: "Mars/Base", cents: 1 }), { code: "fault:zone" });
  const room = await client.mutate("addRoom", { zone: "Pacific/Auckland", cents: 50 });
  const book = (at) => client.mutate("book", { room, at: new Date(at), guest: "Ada", note: "late" });
  // The clocks go back on 7 April.
  const first = await book("2024-04-05T19:00Z");
  await assert.rejects(book("2024-04-06T19:00Z"), { code: "fault:closed" });
  const second = await book("2024-04-06T20:00Z");
  await book("2024-04-07T05:00Z");
  await assert.rejects(book("2024-04-07T05:00Z"), { code: "unique-violation" });
  const days = [{ day: "2024-04-06", bookings: 1, cents: 50 }, { day: "2024-04-07", bookings: 2, cents: 100 }];
  assert.deepEqual(await client.query("revenue", { room }), days);
  assert.deepEqual(await client.query("revenue", { room, from: null, to: "2024-04-06" }), days.slice(0, 1));
  await client.mutate("edit", { id: first, paid: true });
  await client.mutate("edit", { id: first, guest: "Bob" });
  await client.mutate("edit", { id: second, note: null, guest: null });
  const { rows } = await client.query("unpaid", { room });
  assert.deepEqual(rows.map(({ guest, note }) => [guest, note]), [["Ada", undefined], ["Ada", "late"]]);
});
