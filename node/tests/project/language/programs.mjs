// Turns a seed into a program. Any subset of its statements is a program too.
import * as classes from "./classes.mjs";
import * as containers from "./containers.mjs";
import * as dates from "./dates.mjs";
import * as jumps from "./jumps.mjs";
import * as methods from "./methods.mjs";
import * as numbers from "./numbers.mjs";
import * as operators from "./operators.mjs";
import * as patterns from "./patterns.mjs";
import * as promises from "./promises.mjs";
import { many, reseed } from "./random.mjs";
import * as strings from "./strings.mjs";

const TOPICS = [strings, jumps, operators, patterns, classes, strings, numbers, dates, methods, containers, promises];

export function generate(seed) {
  reseed(seed);
  const { declarations, statement } = TOPICS[seed % TOPICS.length];
  return { seed, declarations, statements: many(5, 25, statement) };
}

/** The function that `observe` runs. */
export function source({ declarations, statements }) {
  const guarded = statements.map((statement) => `try { ${statement} } catch (thrown) { log({ thrown }); }`);
  return ["async ({ log, logOptional, attempt }) => {", declarations, ...guarded, "}"].join("\n");
}
