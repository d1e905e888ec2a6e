// Generates expressions whose operands have side effects, so that conversions and their order show.
import { between, many, oneOf, word } from "./random.mjs";
import { converted, primitive, value } from "./values.mjs";

export const declarations = `let x = 1, y = "2";
const box = { a: 1, get b() { return log(2, "get"); }, set b(given) { log(given, "set"); }, f(...given) { return [this === box, ...given]; } };
const list = [3, 1, 2];`;

const place = () => word("x y box.a box.b box.c list[0] list[list.length-1]");

function expression(depth) {
  if (depth === 0) return oneOf(primitive, () => value(1), converted, place, () => word("list list.reverse() list.sort()"));
  const inner = () => expression(between(0, depth - 1));
  const binary = () => `(${inner()} ${word("+ + - * / % & | ^ << >> >>> == != === < <= > >= && || ?? ,")} ${inner()})`;
  return oneOf(
    binary,
    binary,
    binary,
    () => `(${word("- + ! ~ typeof void")} ${inner()})`,
    () => `(${inner()} ? ${inner()} : ${inner()})`,
    () => `(${word("x y box.a box.b")} ${word("= += -= *= %= |= >>>= &&= ||= ??=")} ${inner()})`,
    () => oneOf(() => `(${place()}${word("++ --")})`, () => `(${word("++ --")}${place()})`),
    () => `\`\${${inner()}} and \${${inner()}}\``,
    () => `box.f\`a\${${inner()}}\\n\``,
    () => `({ [${inner()}]: ${inner()}, ...${inner()} })`,
    () => `[${inner()}, ...[${inner()}]]`,
    () => `${word("box.f box?.f box.g?. (box.f) (box?.f) (0,box.f) box.c?.d.e")}(${many(0, 2, inner)})`,
    () => `(${inner()})?.[${primitive()}]`,
    () => `${word("String Number Boolean parseFloat isNaN JSON.stringify")}(${inner()})`,
  );
}

export const statement = () => `log(${expression(between(1, 3))}, x, y);`;
