// Importing tables that refer to each other.

import assert from "node:assert/strict";
import { test } from "node:test";
import { startDev } from "./dev-cluster.mjs";

const APP = `
import { query, t, table } from "@flower/sdk";
table("issues", { title: t.text() });
table("comments", { issue: t.id("issues"), related: t.list(t.id("issues")).default([]) });
export const links = query((db) => db.comments.all().map(({ issue, related }) => [issue, ...related].map((id) => db.issues.get(id).title)));
`;

test("references follow their rows to the new ids", async (t) => {
  const dev = await startDev(t, APP);
  dev.write("issues.csv", `id,title\n${Array.from({ length: 1500 }, (_, n) => `${n + 1},issue ${n + 1}\n`).join("")}`);
  dev.write("comments.json", '[{ "issue": 1500, "related": [2.0, "1"] }, { "issue": "3" }]');
  await dev.flower("import --table issues issues.csv");
  // The rows are skipped, but their ids are saved.
  assert.match(await dev.flower("import --table issues issues.csv --save-ids ids"), /skipped 1500/);
  assert.doesNotMatch(await dev.flower("import --table comments comments.json --map-ids issues=ids"), /warning/);
  assert.deepEqual(await dev.client.query("links"), [["issue 1500", "issue 2", "issue 1"], ["issue 3"]]);

  await dev.flower("export --table comments comments.csv");
  const warned = await dev.flower("import --table comments comments.csv --dry-run", 1);
  assert.match(warned, /'issue' refers to rows of issues .* --save-ids FILE, and pass --map-ids issues=FILE/);

  dev.write("orphan.csv", "issue\n1501\n");
  dev.write("twice.csv", "id,title\n1,a\n1,b\n,c\n");
  await dev.flower("partition create other");
  for (const [command, error] of [
    ["comments comments.json --map-ids issues=ids --partition other", /ids of table issues in partition '_', not of issues in 'other'/],
    ["issues issues.csv --save-ids ids --partition other", /ids of table issues in partition '_'/],
    ["comments orphan.csv --map-ids issues=ids", /line 2.*'1501' is not among the ids/],
    ["comments orphan.csv --map-ids issues=issues.csv", /not a file that --save-ids wrote/],
    ["comments orphan.csv --map-ids comments=ids", /needs a field with t.id\("comments"\)/],
    ["issues twice.csv --save-ids ids", /line 3: has the same id as line 2.*line 4: --save-ids needs a value/s],
    ["issues issues.csv --save-ids issues.csv", /not a file that --save-ids wrote/],
  ]) {
    assert.match(await dev.flower(`import --table ${command}`, 1), error);
  }
});
