// Generates destructuring in declarations, assignments, parameters, loops and catch clauses.
import { between, chance, many, maybe, oneOf, pick, word } from "./random.mjs";
import { primitive, string, value } from "./values.mjs";

export const declarations = `function* watched(items) {
  try { for (const item of items) yield log(item, "next"); } finally { log("closed"); }
}`;

/** A pattern that adds its variables to `names`, and a value that usually fits it. */
function pattern(names, depth) {
  const name = () => names[names.push(`v${names.length}`) - 1];
  const element = () => {
    const fallback = maybe(` = ${oneOf(() => `log(${primitive()}, "default")`, () => pick(names) ?? "0", () => "[]")}`, 0.4);
    const [target, source] = depth > 0 && chance(0.35) ? pattern(names, depth - 1) : [name(), chance(0.3) ? "undefined" : value(1)];
    return { target: target + fallback, source };
  };
  const elements = many(0, 3, element);
  const rest = chance(0.35) ? [`...${name()}`] : [];
  const misfit = chance(0.15) && oneOf(value, string);
  if (chance(0.5)) {
    const items = `[${[...elements.map(({ source }) => source), ...many(0, 2, primitive)]}]`;
    const targets = elements.map(({ target }) => maybe(", ", 0.1) + target);
    return [`[${[...targets, ...rest].join(", ")}]`, misfit || pick([items, `watched(${items})`, `new Set(${items})`])];
  }
  const keys = elements.map(() => word("a b c 0 1 length"));
  const targets = elements.map(({ target }, at) => `${chance(0.3) ? `[log("${keys[at]}", "key")]` : keys[at]}: ${target}`);
  const fields = elements.map(({ source }, at) => (chance(0.3) ? `get ${keys[at]}() { log("get"); return ${source}; }` : `${keys[at]}: ${source}`));
  return [`{ ${[...targets, ...rest].join(", ")} }`, misfit || `({ ${[...fields, `other: ${primitive()}`, `...${value(1)}`].join(", ")} })`];
}

export function statement() {
  const names = [];
  const [target, source] = pattern(names, between(0, 2));
  const report = `log(${names});`;
  return pick([
    `${word("let const")} ${target} = ${source}; ${report}`,
    `let ${[...names, "whole"]}; whole = (${target} = ${source}); ${report}`,
    `((${target}) => { ${report} })(${source});`,
    `(function (${target} = ${source}, read = () => [${names}]) { ${names.map((name) => `var ${name} = 0;`).join(" ")} log(read(), arguments.length); })();`,
    `for (const ${target} of [${source}, ${source}]) { ${report} }`,
    `try { throw ${source}; } catch (${target}) { ${report} }`,
  ]);
}
