// Draws the top of the footprint dashboard. The cluster test `footprint-picture` runs this.
import assert from "node:assert/strict";
import { test } from "node:test";
import { numbersOf, startDrawing } from "./draw.mjs";

/** The rows of Grafana's grid that the README shows. */
const ROWS = 25;

test("data outgrows memory", async (t) => {
  const draw = await startDrawing(t);
  const panels = await draw("footprint.json", "db", ROWS);
  for (const panel of panels) assert.ok(numbersOf(panel).length > 0, panel.title);
  /** @param {string} wanted */
  const peak = (wanted) => Math.max(...numbersOf({ series: panels[0].series.filter(({ name }) => name === wanted) }));
  assert.ok(peak("stored data") > 3 * peak("memory limit"));
  assert.ok(peak("resident memory") < peak("memory limit"));
});
