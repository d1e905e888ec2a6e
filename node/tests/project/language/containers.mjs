// Generates changes to objects, arrays, maps and sets, also while something iterates over them.
import { between, many, oneOf, pick, word } from "./random.mjs";
import { primitive } from "./values.mjs";

export const declarations = `const parent = { a: 0, inherited: 1 };
let object = Object.create(parent), list = [0, 1, 2], map = new Map([[0, 0]]), set = new Set([0, 1]), fuel;`;

const key = () => word('0 1 2 3 7 -1 1.5 -0 "1" "01" "a" "b" "c" 2147483648 4294967295');
const index = () => word("0 1 2 3 7 30 -1 list.length list.length-1");

function change() {
  return pick([
    `object[${key()}] = ${primitive()}`,
    `delete object[${key()}]`,
    `for (let n = 0; n < ${between(1, 40)}; n++) ${word("object['k'+n]=n object[n]=n delete(object['k'+n]) map.set(n,n) map.delete(n) set.add(n) set.delete(n) list.push(n) list.pop()")}`,
    `Object.defineProperty(${word("object list")}, ${word('0 1 "a"')}, { value: 5, ${word("writable enumerable")}: true, configurable: true })`,
    `list[${index()}] = ${primitive()}`,
    `delete list[${index()}]`,
    `list.length = ${between(0, 6)}`,
    `list.${word("push unshift")}(${primitive()})`,
    `list.${word("pop shift reverse")}()`,
    `list.splice(${many(1, 3, index)})`,
    `map.set(${key()}, ${primitive()})`,
    `${word("map.delete set.delete set.add")}(${key()})`,
    `${word("map set")}.clear()`,
  ]);
}

function iteration() {
  const body = `{ log(item); if (fuel-- > 0) { ${change()}; } }`;
  return `fuel = ${between(1, 4)}; ${pick([
    `for (const item of ${word("list list.entries() map map.keys() set set.entries() Object.entries(object)")}) ${body}`,
    `${word("list map set")}.forEach((item) => ${body});`,
    `log(list.${word("map filter flatMap findLast some")}((item) => ${body}));`,
    `for (const item in ${word("object list")}) { log(item); ${word("delete(object.b) delete(object[2]) list.pop()")}; }`,
  ])}`;
}

/** V8 does not freeze an empty array that is already sealed. */
const lock = (name) => `if (Object.isExtensible(${name})) Object.${word("freeze seal preventExtensions")}(${name});`;

export function statement() {
  return oneOf(
    () => `${change()};`,
    () => `${change()}; log(object, list, map, set);`,
    iteration,
    () => `log(${word("Reflect.ownKeys JSON.stringify Object.values Object.isExtensible")}(${word("object list")}), [...list], { ...object });`,
    () => pick(["list = [...list];", "object = { ...object };", "map = new Map(map);", lock(word("object list"))]),
  );
}
