// Runs programs on a node and in Node.js, and reduces one whose results differ.
import { readFileSync } from "node:fs";
import { runInThisContext } from "node:vm";
import { project, start } from "../project.mjs";
import { OPTIONAL, observe } from "./observe.mjs";
import { source } from "./programs.mjs";

/** The text of a neighbouring module, for an application without imports, which no bundler rewrites. */
export const inline = (file) => readFileSync(new URL(file, import.meta.url), "utf8").replaceAll(/^export /gm, "");

const application = (sources) => `import { action } from "@flower/sdk";
${inline("observe.mjs")}
const programs = [${sources.join(",\n")}];
export const run = action(async () => {
  const results = [];
  for (const program of programs) results.push(await observe(program));
  return results;
});`;

function firstDifference(flower, node) {
  for (let at = 0; at < Math.max(flower.length, node.length); at++) {
    const isInvalidDate = flower[at] === `${OPTIONAL}NaN` && node[at]?.startsWith(OPTIONAL);
    if (flower[at] !== node[at] && !isInvalidDate) return `logged line ${at + 1}\n  Flower:  ${flower[at]}\n  Node.js: ${node[at]}`;
  }
  return undefined;
}

/** Starts a node. Returns a function that gives, for each program, its first difference or undefined. */
export async function comparer(t) {
  const { path, write } = project(t, { "app.js": application([]) }, { packages: false });
  const app = await start(path("app.js"));
  t.after(app.stop);
  return async (programs) => {
    const sources = programs.map(source);
    write("app.js", application(sources));
    await app.deploy(path("app.js"));
    const results = await app.client.action("run");
    const differences = [];
    for (const [at, code] of sources.entries()) {
      differences.push(firstDifference(results[at], await observe(runInThisContext(`"use strict"; ${code}`))));
    }
    return differences;
  };
}

/** Removes statements as long as a difference remains, and describes the rest. */
export async function reduce(compare, program, difference) {
  const { statements } = program;
  const alone = statements.length > 1 ? statements.map((statement) => [statement]) : [];
  const candidates = [...alone, ...statements.map((_, at) => statements.toSpliced(at, 1))].map((fewer) => ({ ...program, statements: fewer }));
  const differences = await compare(candidates);
  const found = differences.findIndex(Boolean);
  if (found >= 0) return reduce(compare, candidates[found], differences[found]);
  return `seed ${program.seed} differs in ${difference}\n${source(program)}`;
}
