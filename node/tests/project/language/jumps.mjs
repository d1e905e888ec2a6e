// Generates statements with nested loops, jumps and coroutines, whose closures capture the variables on the way.
import { between, chance, many, maybe, oneOf, pick, word } from "./random.mjs";

export const declarations = `let fuel, kept;
const keep = (closure) => kept.push(closure);
const counter = (name) => ({
  at: 0,
  [Symbol.iterator]() { return this; },
  next() { return { done: this.at === 3, value: this.at++ }; },
  return() { log("closed", name); return {}; },
});
const promises = (name) => ({ ...counter(name), next() { return { value: Promise[this.at === 2 ? "reject" : "resolve"](this.at++) }; } });
const slowly = (name) => ({
  at: 0,
  [Symbol.asyncIterator]() { return this; },
  async next() { if (this.at === 2) throw name; return { value: this.at++ }; },
  async return() { await 0; await 0; log("closed", name); throw "closing"; },
});`;

let names = 0;
const fresh = (prefix) => `${prefix}${names++}`;
/** A scope lists the variables that code may read, those that it may assign, and its possible jumps. */
const declare = (scope, name, keyword = "let") => ({
  ...scope,
  readable: [...scope.readable, name, name],
  writable: keyword === "const" ? scope.writable : [...scope.writable, name],
});
const withJumps = (scope, ...jumps) => ({ ...scope, jumps: [...scope.jumps, ...jumps] });
const read = (scope) => pick(scope.readable.slice(-6));
const value = (scope) => oneOf(() => read(scope), () => `${read(scope)} + ${read(scope)}`, () => between(0, 3));
const condition = (scope) => oneOf(() => `${read(scope)} ${word("=== !== < >")} ${between(0, 2)}`, () => `fuel % ${between(2, 3)}`);

function capture(scope) {
  return `keep(${oneOf(
    () => `() => ${read(scope)}`,
    () => `() => [${read(scope)}, ${read(scope)}]`,
    () => `() => ${pick(scope.writable)}++`,
    () => `function (given = ${read(scope)}) { return () => given + ${read(scope)}; }()`,
    () => `() => new (class { field = ${read(scope)}; })()`,
  )})`;
}

function loop(outer, depth) {
  const name = fresh("v");
  const label = fresh("loop");
  const keyword = word("let let let const var");
  const counting = declare(outer, name);
  const beside = () => maybe(`, ${capture(counting)}`, 0.2);
  const body = (scope) => block(withJumps(scope, "break", "continue", "continue", `break ${label}`, `continue ${label}`), depth);
  const items = () => oneOf(() => "[0, 1, 2]", () => `counter("${name}")`, () => "new Set([2, 1, 0])", () => `(${coroutine(outer, depth - 1, "function*")})()`);
  const asyncItems = () =>
    oneOf(items, () => `promises("${name}")`, () => `slowly("${name}")`, () => `(${coroutine(outer, depth - 1, "async function*")})()`);
  const each = declare(outer, name, keyword);
  const counted = () => {
    const first = `${keyword === "var" ? "var" : "let"} ${name} = 0${maybe(`, ${fresh("v")} = ${capture(counting)}`, 0.2)}`;
    if (chance(0.2)) return `for (${first}; fuel-- > 0 && ${name}++ < 3; ) ${body(counting)}`;
    return `for (${first}; fuel-- > 0 && (0${beside()}, ${name} < 3); ${name}++${beside()}) ${body(counting)}`;
  };
  return `${label}: ${oneOf(
    counted,
    counted,
    counted,
    () => `for (${keyword} ${name} of ${items()}) ${body(each)}`,
    () => (outer.awaits ? `for await (${keyword} ${name} of ${asyncItems()}) ${body(each)}` : counted()),
    () => `for (${keyword} ${name} in { 0: 0, 1: 0, x: 0 }) ${body(each)}`,
    () => `for (${keyword} [${name} = 5] of [[0], [], [2]]) ${body(each)}`,
    () => `while (fuel-- > 0 && fuel % 4) ${body(outer)}`,
    () => `do ${body(outer)} while (fuel-- > 0 && fuel % 4);`,
  )}`;
}

function coroutine(outer, depth, kind) {
  const name = fresh("v");
  const scope = { ...declare(outer, name), jumps: [], yields: kind.endsWith("*"), awaits: kind.startsWith("async") };
  return `${kind} (${name} = 1) ${block(scope, depth)}`;
}

function call(scope, depth) {
  const steps = many(1, 4, () => `log(${scope.awaits ? "await " : ""}running.${word("next next next return throw")}(${between(0, 2)}));`);
  const kind = scope.awaits && chance(0.6) ? "async function" : "function";
  return oneOf(
    () => `log(${scope.awaits ? "await " : ""}(${coroutine(scope, depth, kind)})(${value(scope)}));`,
    () => `{ const running = (${coroutine(scope, depth, `${kind}*`)})(); ${steps.join(" ")} }`,
  );
}

function simple(scope) {
  const jump = () => (scope.jumps.length > 0 && chance(0.85) ? pick(scope.jumps) : `${word("return throw")} ${value(scope)}`);
  return oneOf(
    () => `${capture(scope)};`,
    () => `${capture(scope)};`,
    () => `log(${value(scope)});`,
    () => `${pick(scope.writable)}${pick(["++", " += 1", " ||= 2"])};`,
    () => `if (${condition(scope)}) ${jump()};`,
    () => `if (${condition(scope)}) { ${capture(scope)}; ${jump()}; }`,
    () => (scope.yields ? `log(yield${pick([` ${value(scope)}`, "* [0, 1]"])});` : `${capture(scope)};`),
    () => (scope.awaits ? `log(await ${read(scope)});` : `${capture(scope)};`),
  );
}

function nested(scope, depth) {
  const name = fresh("v");
  const inSwitch = withJumps(scope, "break");
  return oneOf(
    () => loop(scope, depth),
    () => loop(scope, depth),
    () => loop(scope, depth),
    () => call(scope, depth),
    () => `if (${condition(scope)}) ${block(scope, depth)} else ${block(scope, depth)}`,
    () => `${name}: ${block(withJumps(scope, `break ${name}`), depth)}`,
    () => `try ${block(scope, depth)} catch (${name}) { log(${name}); keep(() => ${name}); ${simple(scope)} }`,
    () => `try { ${block(scope, depth).slice(1, -1)} throw 0; } ${pick(["catch {}", `finally { ${simple(scope)} }`])}`,
    () => `{ keep(${name}); function ${name}() { return [${name}kept, ${read(scope)}]; } ${simple(scope)} const ${name}kept = ${value(scope)}; ${simple(scope)} }`,
    () => `try ${block(scope, depth)} finally ${block(scope, depth)}`,
    () => `{ using ${name} = { [Symbol.dispose]: () => log("disposed", ${read(scope)}) }; ${block(scope, depth)} }`,
    () => `switch (${value(scope)}) { case 0: let ${name} = ${value(scope)}; case 1: keep(() => ${name}); ${simple(inSwitch)} default: ${block(inSwitch, depth)} case 2: ${simple(inSwitch)} }`,
  );
}

function block(outer, depth) {
  let scope = outer;
  const statements = many(1, 4, () => {
    if (chance(0.8)) return depth > 0 && chance(0.4) ? nested(scope, depth - 1) : simple(scope);
    const name = fresh("v");
    const keyword = word("let const");
    const declaration = `${maybe(`keep(() => ${name}); ${simple(scope)} `, 0.2)}${keyword} ${name} = ${value(scope)};`;
    scope = declare(scope, name, keyword);
    return declaration;
  });
  return `{ ${statements.join(" ")} }`;
}

export function statement() {
  names = 0;
  const awaits = chance(0.4);
  const scope = { readable: ["first"], writable: ["first"], jumps: [], awaits };
  const run = `(${awaits ? "async " : ""}(first) => { ${nested(scope, between(0, 2))} })(0)`;
  return `fuel = 60; kept = []; try { log(${awaits ? "await " : ""}${run}); } finally { log(...kept.map(attempt)); }`;
}
