// Generates statements that build strings in many ways, and use them as keys and operands.
// An engine represents equal strings differently: by width, as a slice, as a tree of parts, or interned.
import { between, chance, many, oneOf, pick, word } from "./random.mjs";

export const declarations = `let a = "a", b = "Zürich", c = "€", sink;
const object = {}, map = new Map(), set = new Set(), known = { a: "b" };
const limited = (text) => (text.length > 20000 ? text.slice(0, 9000) : text);`;

const ALPHABETS = ["abcXYZ /-", "0123456789", "aBéÿßµ ", "aЖж€İΣ", "a😀\ud800\n\"\\\0"].map((letters) => [...letters]);
const variable = () => word("a b c");
const short = (alphabet = pick(ALPHABETS)) => many(0, pick([3, 8, 24]), () => pick(alphabet)).join("");
const literal = () => JSON.stringify(short());
const length = () => oneOf(() => between(0, 40), () => between(0, 1200), () => pick([256, 512, 1024, 4096, 8192]) + between(-2, 2));
const position = () => (chance(0.2) ? -length() : length());

function leaf() {
  return oneOf(
    literal,
    literal,
    variable,
    variable,
    () => `${literal()}.padEnd(${length()}, ${literal()})`,
    () => `${JSON.stringify(pick(pick(ALPHABETS)))}.repeat(${length()})`,
    () => `String(${pick([between(0, 20), between(0, 2 ** 32 + 2), -1, 1.5])})`,
  );
}

/** An expression that only reads the string `s`, but may change how the engine holds it. */
const reading = () =>
  pick(chance(0.5) ? ["known[s]", "s in known", "Object.hasOwn(known, s)", "Symbol.for(s)"] : ["map.get(s)", "set.has(s)", "s[1]", "s === a", "s < b", "/b/.test(s)", "+s"]);

/** An equal string that is made in another way. */
function rebuilt(text) {
  const at = position();
  const way = pick([
    "s",
    `s.slice(0, ${at}) + s.slice(${at})`,
    `\`\${s.slice(0, ${at})}\${s.slice(${at})}\``,
    "s.slice(0, 1) + s.slice(1)",
    `s.slice(0, ${at}).concat(s.slice(${at}))`,
    `[s.slice(0, ${at}), s.slice(${at})].join("")`,
    "JSON.parse(JSON.stringify(s))",
    '("€" + s).slice(1)',
    '(s + "x").substring(0, s.length)',
    "Object.keys({ [s]: 1 })[0]",
    "new String(s).valueOf()",
    "/^[^]*/.exec(s)[0]",
    `{ let made = ""; for (let at = 0; at < s.length; at += ${Math.abs(at) + 7}) made += s.substr(at, ${Math.abs(at) + 7}); return made; }`,
    `{ let made = ""; for (let at = 0; at < s.length; at += 100) made = s.slice(-at - 100, s.length - at) + made; return made; }`,
  ]);
  return `((s) => ${way})(${text})`;
}

function text(depth = between(0, 3)) {
  return chance(0.3) ? `((s) => (sink = ${reading()}, s))(${built(depth)})` : built(depth);
}

function built(depth) {
  if (depth === 0) return leaf();
  const inner = () => text(between(0, depth - 1));
  const sum = () => `(${text(depth - 1)} + ${inner()})`;
  return oneOf(
    sum,
    sum,
    sum,
    sum,
    () => rebuilt(inner()),
    () => `\`${word("x é € -")}\${${inner()}}\${${chance(0.8) ? inner() : between(0, 3000)}}\``,
    () => `[${many(1, 3, inner)}].join(${literal()})`,
    () => `${inner()}.${word("slice substring substr")}(${many(1, 2, position)})`,
    () => `${inner()}.${word("toLowerCase toUpperCase trim trimStart trimEnd toWellFormed")}()`,
    () => `${inner()}.${word("padStart padEnd")}(${length()}, ${inner()})`,
    () => `${inner()}.repeat(${between(0, 2)})`,
    () => `${inner()}.concat(${inner()})`,
    () => `${inner()}.slice(0, 4000).normalize("${word("NFC NFD NFKC")}")`,
    () => `${inner()}.replace(${chance(0.5) ? literal() : word("/a/ /[b-z]+/g /\\d/g /./u")}, ${pick(['""', '"$&$&"', '"é"', "(found) => found + 1"])})`,
    () => `JSON.stringify(${inner()})`,
    () => `encodeURIComponent(${inner()}.slice(0, 600).toWellFormed())`,
  );
}

/** Two expressions, whose strings are often equal or nearly so. */
function pair() {
  const first = text();
  const second = oneOf(text, () => first, () => rebuilt(first), () => rebuilt(first), () => `(${rebuilt(first)} + ${literal()})`);
  return chance(0.5) ? [first, second] : [second, rebuilt(first)];
}

const key = () => (chance(0.5) ? text(2) : [text(1), ...many(1, 2, leaf)].join(" + "));
/** Counts keys that are made twice. */
const tally = () => `const counts = {};
  for (let n = 0; n < 2; n++) for (const key of [${many(1, 12, key)}]) counts[key] = (counts[key] ?? 0) + 1;
  log(Object.values(counts));`;

function use() {
  const [x, y] = pair();
  const target = variable();
  return pick([
    `${target} = limited(${x});`,
    `${target} += ${x}; ${target} = limited(${target});`,
    `for (let n = 0; n < ${between(1, 60)}; n++) ${target} = limited(${pick([`${target} + ${leaf()}`, `${leaf()} + ${target}`])});`,
    `log(${x});`,
    `log(${x} ${word("== < >= + -")} ${pick(["1", "0n", "10n ** 600n", "true", "null", `[${y}]`, `new String(${y})`])});`,
    `log(Object.is(${x}, ${y}), typeof ${x}, !${x});`,
    `switch (${x}) { case ${y}: log("same"); break; default: log("other"); }`,
    `log([${x}].${word("includes indexOf lastIndexOf")}(${y}));`,
    `log(${x}.${word("includes indexOf lastIndexOf startsWith endsWith")}(${y}));`,
    `log(${x}.length, ${x}[${length()}], ${x}.${word("at charAt charCodeAt codePointAt")}(${position()}));`,
    `log([${x}, ${y}, a, b].sort());`,
    `object[${x}] = ${between(1, 9)}; log(object[${y}], ${y} in object);`,
    `log(delete object[${x}], Object.keys(object).length);`,
    `log({ [${x}]: 1, [${y}]: 2 }, JSON.stringify({ [${x}]: ${y} }));`,
    `log(${word("Object Map")}.groupBy([${x}, ${y}], (key) => key));`,
    `map.set(${x}, ${between(1, 9)}); log(map.get(${y}), map.size);`,
    `set.add(${x}); log(set.${word("has delete")}(${y}), set.size);`,
    `log(new Set([${x}]).${word("union intersection difference isSubsetOf")}(new Set([${y}])));`,
  ]);
}

function comparison() {
  const [x, y] = pair();
  return `const x = ${x}, y = ${y}; log(x == y, y != x, x === y, x < y, x >= y);`;
}

export const statement = () => oneOf(tally, comparison, comparison, use, use, use, use);
