// Generates hierarchies of classes, some of them below a built-in class, and uses their members.
import { chance, many, maybe, oneOf, pick, word } from "./random.mjs";
import { primitive } from "./values.mjs";

export const declarations = "";

/** Each base, with the arguments of its constructor and an expression that uses an instance. */
const BASES = [
  ["Object", "", "Object.keys(made)"],
  ["(function (n) { this.n = n; })", "1", "made.n"],
  ["Array", "3, [1], 2", `[made.map((n) => n), made.flat(), made.flatMap((n) => n), made.slice(1), made.concat(1), made.toSorted()].map((list) => [list.length, list instanceof C0])`],
  ["Error", '"text", { cause: 1 }', "[made.message, made.cause, String(made)]"],
  ["Map", "[[1, 2]]", "made.set(3, 4).size"],
  ["Set", "[1, 1, 2]", "made.union(new Set([3]))"],
  ["Date", '"2027-01-09"', "[made.getDay(), new Date(made)]"],
  ["RegExp", '"b+", "g"', '["abba".replace(made, "-"), "abba".split(made), RegExp(made) === made]'],
];

const key = () => word("a b c");

function expression({ hasPrivate }) {
  return oneOf(
    primitive,
    () => `log(${primitive()}, "evaluated")`,
    () => `this.${hasPrivate && chance(0.3) ? "#own" : key()}`,
    () => `super.${key()}`,
    () => `typeof super.${key()}`,
    () => `(() => this.${key()})()`,
    () => (hasPrivate ? pick(["#own in this", "this.#own++", "this.#method()", "(this.#own ??= 1)"]) : "new.target?.name"),
  );
}

function member(owner) {
  const head = (name, kind = "") => `${maybe("static ", 0.25)}${kind}${chance(0.2) ? `[log("${name}", "key")]` : name}`;
  // V8 keeps an old setter if a class has a method and accessors of one name.
  const [accessor, ...methods] = owner.keys;
  return oneOf(
    () => `${head(key())} = ${expression(owner)};`,
    () => `${head(key())};`,
    () => `${head(pick(methods))}() { return [${expression(owner)}, super.${key()}?.()]; }`,
    () => `${head(accessor, "get ")}() { return [${primitive()}, super.${key()}]; }`,
    () => `${head(accessor, "set ")}(given) { log(given, "set"); ${maybe(`super.${key()} = given;`)} }`,
    () => `static { log(this.name, attempt(() => ${expression(owner)})); }`,
  );
}

function definition(at, base) {
  const owner = { hasPrivate: chance(0.5), keys: word("abc bca cab") };
  const members = many(0, 4, () => member(owner));
  if (owner.hasPrivate) members.splice(pick([0, members.length]), 0, `#own = ${primitive()}; #method() { return this.#own; }`);
  const body = `${maybe("log(attempt(() => this));", 0.2)} ${pick(["super(...given);", "(() => super(...given))();"])} log(new.target.name, ${expression(owner)}); ${maybe(`this.${key()} = 1;`, 0.3)}`;
  if (chance(0.5)) members.push(`constructor(...given) { ${body} }`);
  return `class C${at} extends ${at === 0 ? base : `C${at - 1}`} { ${members.join(" ")} }`;
}

export function statement() {
  const [base, given, use] = chance(0.5) ? BASES[0] : pick(BASES);
  const definitions = many(1, 3, (at) => definition(at, base));
  const last = `C${definitions.length - 1}`;
  const uses = many(1, 5, () => {
    const property = `${pick(["made", "made", last])}.${key()}`;
    return pick([property, `${property}()`, `${property} = 7`, `${property}.call({})`, `delete ${property}`]);
  });
  const attempts = [use, ...uses, "Object.entries(made)", "made instanceof C0"].map((code) => `log(attempt(() => ${code}));`);
  return `${definitions.join(" ")} const made = new ${last}(${given}); ${attempts.join(" ")}`;
}
