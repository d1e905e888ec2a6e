// Changes to large watched results, directly and through another group.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../sdk/client/client.js";
import { until } from "./dev-cluster.mjs";
import { cluster, secret } from "./secure-cluster.mjs";

const nodes = await cluster([1, 1], {});
await nodes[0].flower(
  "deploy -",
  `import { mutation, query, t, table } from "@flower/sdk";
  table("documents", { text: t.text() });
  export const save = mutation((tx, { text }) => {
    const row = tx.documents.range().first();
    if (row) tx.documents.patch(row.id, { text });
    else tx.documents.insert({ text });
  });
  export const load = query((db) => JSON.parse(db.documents.range().first().text));`,
);
await nodes[0].flower("partition create acme --group 1");

const row = (id) => ({ id, likes: 0, text: `é😀 ${id} `.repeat(20) });
const edits = [
  (value) => value.rows.unshift(row(500)),
  (value) => value.rows[70].likes++,
  (value) => value.rows.splice(9, 3),
  (value) => value.rows.push(value.rows.shift()),
  (value) => (value["a/b~c"] = { "": null }),
  (value) => Object.defineProperty(value.rows[3], "__proto__", { value: { own: 1 }, enumerable: true }),
  (value) => delete value.rows[4].likes,
];

for (const partition of ["_", "acme"]) {
  await test(`a client of ${partition} gets each version at a fraction of its size`, async () => {
    let bytes = 0;
    const counted = async (url, request) => {
      const response = await fetch(url, request);
      if (!String(url).includes("/watch")) return response;
      const count = new TransformStream({
        transform(chunk, next) {
          bytes += chunk.length;
          next.enqueue(chunk);
        },
      });
      return new Response(response.body.pipeThrough(count), response);
    };
    const db = connect(nodes[0].url, { token: secret("client"), partition, fetch: counted });
    const value = { rows: Array.from({ length: 200 }, (_, id) => row(id)) };
    let seen;
    const saved = async () => {
      const text = JSON.stringify(value);
      await db.mutate("save", { text });
      return () => until(() => seen === text);
    };
    const first = await saved();
    const stop = db.watch("load", {}, (result) => {
      seen = JSON.stringify(result);
      // The next patch must not depend on what the application does with its copy.
      result.rows.reverse();
    });
    await first();
    const whole = bytes;
    for (const edit of edits) {
      edit(value);
      await (await saved())();
    }
    assert.ok(bytes - whole < whole / 4, `${bytes - whole} bytes after ${whole}`);
    assert.equal({}.own, undefined);
    stop();
  });
}
