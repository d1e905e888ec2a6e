// Generates calls of built-in methods, many of which the node wraps to charge for them.
import { between, chance, many, maybe, oneOf, pick, word } from "./random.mjs";
import { array, number, primitive, record, string, value } from "./values.mjs";

export const declarations = `let list = [3, 1, 2];
const lastMatch = () => ["$1", "$2", "$9", "lastMatch", "lastParen", "leftContext", "rightContext", "input"].map((name) => RegExp[name]);
/^/.test("");`;

const argument = () => oneOf(primitive, primitive, primitive, () => value(1), () => "Symbol.iterator");
const callback = () => pick(["(item) => item", "(item, at) => at % 2", "(item, at) => [at, [item]]", "(item) => typeof item", "(...given) => log(given.length)", "undefined"]);
const position = () => (chance(0.8) ? number() : argument());
/** Most of these never return 0, so the standard leaves the order of ties open. */
const comparison = () => pick(["x.key - y.key", `x.key ${word("< <= > >=")} y.key ? ${pick(["-1 : 1", "1 : -1"])}`, "-1"]);
const set = () => `new Set([${many(0, 5, () => word("1 2 3 4 -0 NaN"))}])`;

function regularSource(depth) {
  const atom = () =>
    depth > 0 && chance(0.35)
      ? `(${pick(["", "", "", "?:"])}${regularSource(depth - 1)})`
      : word("a a b b A . \\d \\w \\W \\s [ab] [^a] é É 😀 (a)\\1");
  const term = () => (chance(0.85) ? atom() + maybe(word("* + ? *? +? {2} {0,2}"), 0.4) : word("^ $ \\b (?=a) (?!b) (?<=a) (?<!b)"));
  return many(1, 2, () => many(1, 3, term).join("")).join("|");
}

function regular() {
  const source = regularSource(1) + maybe("(?<name>b)?", 0.15);
  // With the flag u, V8 tests some assertions between the halves of a surrogate pair.
  const flags = [...(/\(\?<?!|\\b/.test(source) ? "dgimsy" : "dgimsuy")].filter((flag) => chance(flag === "g" ? 0.5 : 0.15)).join("");
  return chance(0.5) ? `/${source}/${flags}` : `new RegExp(${JSON.stringify(source)}, "${flags}")`;
}

const subject = () => JSON.stringify(many(0, 9, () => pick([..."aaabbA1 \né😀"])).join(""));
const replacement = () => oneOf(() => JSON.stringify(word("- $1 [$&] $`$' $$ $2$01 $<name> $9 $")), () => '""', () => "(...given) => given.length + given[0]", argument);

function withStrings() {
  const text = oneOf(string, subject);
  return oneOf(
    () => `${text}.${word("indexOf lastIndexOf includes startsWith endsWith split")}(${[argument(), ...many(0, 1, position)]})`,
    () => `${text}.${word("slice substring substr at charAt codePointAt")}(${many(0, 2, position)})`,
    () => `${text}.${word("padStart padEnd repeat")}(${[word("0 2 7 -1 2.5 NaN null"), ...many(0, 1, argument)]})`,
    () => `${text}.${word("replace replaceAll")}(${argument()}, ${replacement()})`,
    () => `String.prototype.${word("trim toUpperCase indexOf split concat")}.call(${many(1, 2, argument)})`,
    () => `String.raw({ raw: ${oneOf(array, string)} }, ${many(0, 2, argument)})`,
  );
}

function withPatterns() {
  return `${oneOf(
    () => `${subject()}.${word("match search split")}(${regular()})`,
    () => `[...${subject()}.matchAll(${regular()})]`,
    () => `${subject()}.${word("replace replaceAll")}(${regular()}, ${replacement()})`,
    () => `((pattern) => [pattern.exec(${subject()}), pattern.test(${subject()}), pattern])(${regular()})`,
    () => `${maybe("new ")}RegExp(${oneOf(regular, string)}, ${word('undefined "g" "x"')})`,
  )}, Date.parse("9 Jan 2027"), lastMatch()`;
}

function withArrays() {
  return `${oneOf(
    () => `list = ${array(2)}`,
    () => `list.${word("slice splice toSpliced copyWithin fill with at indexOf lastIndexOf includes flat")}(${many(0, 3, position)})`,
    () => `list.${word("push unshift concat join pop shift reverse toReversed")}(${many(0, 2, argument)})`.replaceAll("Symbol.iterator", "0"),
    () => `list.${word("map flatMap filter find findIndex findLast findLastIndex some every reduce reduceRight")}(${callback()})`,
    () => `list.${word("sort toSorted")}(${maybe("(x, y) => String(x).length - String(y).length")})`,
    () => `[${many(0, 90, () => between(0, 4))}].map((key, at) => ({ key, at })).sort((x, y) => ${comparison()}).map(({ at }) => at).join()`,
    () => `Array.${word("from of")}(${oneOf(array, string, set, () => "{ length: 2, 0: 1 }")}, ${callback()})`,
    () => `${maybe("new ")}Array(${many(0, 2, () => word('0 3 -1 1.5 "3" null'))})`,
    () => `list.values().${word("drop take")}(${word("0 1 2.5 -1 NaN Infinity")}).${word("map filter flatMap")}(${callback()}).toArray()`,
  )}, list`;
}

function withCollections() {
  const like = () => `{ size: ${word("0 2 Infinity NaN")}, has: (item) => log(item) > 2, keys: () => [4, 1, 4].values() }`;
  return oneOf(
    () => `${set()}.${word("union intersection difference symmetricDifference isSubsetOf isSupersetOf isDisjointFrom")}(${oneOf(set, set, like, array)})`,
    () => `${word("Object Map")}.groupBy(list, ${callback()})`,
    () => `Object.${word("keys values entries fromEntries")}(${value()})`,
    () => `Object.assign({}, ${many(1, 3, value)})`,
    () => `JSON.stringify(${value()}, ${pick(["null", '["b", 0, "a"]', "(key, item) => item ?? key"])}, ${pick([between(0, 12), string(), "null"])})`,
    () => `JSON.parse(JSON.stringify(${record(2)}), (key, item) => (key === "a" ? undefined : item))`,
    () => `structuredClone(${oneOf(value, set, regular)})`,
  );
}

export const statement = () => `log(${oneOf(withStrings, withPatterns, withArrays, withCollections)});`;
