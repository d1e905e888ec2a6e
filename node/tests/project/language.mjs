// Compares the JavaScript of a node with that of Node.js, in fixed cases and in generated programs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { AMBIGUOUS_DATES, CASES } from "./language/cases.mjs";
import { comparer, inline, reduce } from "./language/compare.mjs";
import { generate } from "./language/programs.mjs";
import { project, start } from "./project.mjs";

process.env.TZ = "UTC";
const FIRST_SEED = Number(process.env.LANGUAGE_FIRST_SEED ?? 0);
const SECONDS = Number(process.env.LANGUAGE_SECONDS ?? 0);
/** The least number of programs, and how many share a deployment. */
const PROGRAMS = 330;
const BATCH = 110;

const APP = `import { action } from "@flower/sdk";
${inline("cases.mjs")}
export const run = action((_, { name }) => CASES[name][0]());
export const isValid = action((_, { text }) => !Number.isNaN(Date.parse(text)));`;

test("fixed cases", async (t) => {
  const app = await start(project(t, { "app.js": APP }, { packages: false }).path("app.js"));
  t.after(app.stop);
  for (const [name, [run, expected]] of Object.entries(CASES)) {
    await t.test(name, async () => {
      assert.deepEqual(await run(), expected, "in Node.js");
      assert.deepEqual(await app.client.action("run", { name }), expected);
    });
  }
  await t.test("ambiguous date text is invalid", async () => {
    for (const text of AMBIGUOUS_DATES) assert.equal(await app.client.action("isValid", { text }), false, text);
  });
});

test("generated programs", async (t) => {
  const compare = await comparer(t);
  const end = performance.now() + SECONDS * 1000;
  let count = 0;
  for (; count < PROGRAMS || performance.now() < end; count += BATCH) {
    const programs = Array.from({ length: BATCH }, (_, at) => generate(FIRST_SEED + count + at));
    const differences = await compare(programs).catch((cause) => {
      throw new Error(`the ${BATCH} programs from seed ${programs[0].seed} did not run`, { cause });
    });
    const failed = differences.findIndex(Boolean);
    if (failed >= 0) assert.fail(await reduce(compare, programs[failed], differences[failed]));
  }
  t.diagnostic(`${count} programs from seed ${FIRST_SEED} agree`);
});
