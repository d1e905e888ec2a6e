// Draws the chart's dashboards, and saves their pictures in SCREENSHOTS. The cluster test `dashboard-pictures` runs this with:
//   PROMETHEUS, NAMESPACE   where to find the cluster `db` and its standby `west`
//   FROM, TO                the time range, in seconds since 1970
//   STATUS                  the cluster's status at its end, as JSON
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { FOLDER, numbersOf, startDrawing } from "./draw.mjs";

const { STATUS } = process.env;
const STANDBY_PANEL = "Standby lag";
/** Not every kernel reports these. */
const BY_KERNEL = ["CPU throttling", "Pressure"];
/** `db` has no TLS. The cluster test `metrics` checks these panels. */
const EMPTY = [STANDBY_PANEL, "Certificate lifetime", "TLS failures", ...BY_KERNEL];

test("dashboards", async (t) => {
  const draw = await startDrawing(t);
  const all = [];
  for (const file of readdirSync(FOLDER)) {
    await t.test(`every panel of ${file} has data, under distinct names`, async () => {
      const panels = (await draw(file, "db")).filter(({ title }) => !EMPTY.includes(title));
      all.push(...panels);
      const titlesOf = (isWrong) => panels.filter(isWrong).map(({ title }) => title);
      assert.deepEqual(titlesOf((panel) => numbersOf(panel).length === 0), []);
      assert.deepEqual(titlesOf(({ series }) => new Set(series.map(({ name }) => name)).size < series.length), []);
    });
  }
  const panelCalled = (wanted, panels = all) => panels.find(({ title }) => title === wanted);

  await t.test("the tiles agree with the status", () => {
    const { groups } = JSON.parse(STATUS);
    for (const [title, field] of [["Voters", "voters"], ["Term", "term"]]) {
      assert.equal(panelCalled(title).text, [title, ...groups.map((group) => `g${group.group} ${group[field]}`)].join(" "));
    }
    assert.equal(panelCalled("Leaders").text, "Leaders In all groups");
  });

  await t.test("the leader kill, the snapshot and the uploads show", () => {
    for (const title of ["Leader changes", "Snapshot transfers", "Snapshot progress", "File transfers"]) assert.ok(Math.max(...numbersOf(panelCalled(title))) > 0, title);
  });

  await t.test("a standby shows its lag, and no missing leader", async () => {
    const panels = await draw("cluster.json", "west");
    assert.equal(panelCalled(STANDBY_PANEL, panels).series.length, 2);
    assert.equal(panelCalled("Leaders", panels).text, "Leaders Standby");
  });
});
