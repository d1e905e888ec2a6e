// Generates arithmetic, formatting and parsing of numbers and BigInts, where the standard demands an exact result.
import { between, chance, many, maybe, oneOf, pick, random, word } from "./random.mjs";
import { number } from "./values.mjs";

export const declarations = "let n = 1, big = 1n;";

const digits = (most) => many(1, most, () => between(0, 9)).join("");
const sign = () => maybe("-", 0.3);
const nearPower = () => 2n ** BigInt(pick([7, 8, 16, 30, 31, 32, 52, 53, 62, 63, 64, 128])) + BigInt(between(-2, 2));
const bits = () => new Float64Array(Uint32Array.of(between(0, 2 ** 32 - 1), between(0, 2 ** 31 - 1)).buffer)[0];

function float(depth = between(0, 2)) {
  if (depth === 0) {
    const magnitude = oneOf(bits, random, nearPower, () => between(0, 100_000) / pick([1, 8, 100, 1000]), () => `${between(1, 99)}e${between(-25, 25)}`);
    return oneOf(number, () => "n", () => `(${sign()}${magnitude})`, () => `(${sign()}${magnitude})`);
  }
  const inner = () => float(depth - 1);
  return oneOf(
    () => `(${inner()} ${word("+ - * / %")} ${inner()})`,
    () => `(${inner()} ${word("+ - * & | ^ << >> >>>")} ${inner()})`,
    () => `Math.${word("round floor ceil trunc abs sign sqrt fround f16round clz32")}(${inner()})`,
    () => `Math.${word("min max imul")}(${inner()}, ${inner()})`,
    () => `(${word("- ~")}${inner()})`,
    () => `Number(${integer(depth - 1)})`,
  );
}

function integer(depth = between(0, 2)) {
  if (depth === 0) return chance(0.15) ? "big" : `(${sign()}${oneOf(nearPower, () => between(0, 9), () => BigInt(digits(60)))}n)`;
  const inner = () => integer(depth - 1);
  return oneOf(
    () => `(${inner()} ${word("+ - * / % & | ^")} ${inner()})`,
    () => `(${inner()} ${word("+ - * / %")} ${inner()})`,
    () => `(${inner()} ${word("<< >>")} ${between(-70, 130)}n)`,
    () => `(${inner()} ** ${between(0, 5)}n)`,
    () => `(${word("- ~")}${inner()})`,
    () => `BigInt.${word("asIntN asUintN")}(${pick([0, 1, 8, 31, 32, 33, 63, 64, 65, 128])}, ${inner()})`,
    () => `BigInt(Math.trunc(${float(depth - 1)}))`,
  );
}

function numeral() {
  const decimal = () => `${word("+ - 0 00")}`.repeat(between(0, 1)) + digits(10) + maybe(`.${digits(8)}`) + maybe(`${word("e E e- e+")}${between(0, 330)}`, 0.3);
  const prefixed = () => `${sign()}${word("0x 0X 0b 0o")}${many(0, 12, () => word("0 1 1 7 f")).join("")}`;
  const text = oneOf(decimal, decimal, prefixed, () => word("Infinity -Infinity infinity . .5 5. -0 + 1e 1_000 1,5 1n"));
  return JSON.stringify(maybe(pick([" ", "\n", "\u00a0", "\ufeff"]), 0.15) + text + maybe(pick([" ", "px", ".", "\0"]), 0.15));
}

export function statement() {
  return oneOf(
    () => `log(n = ${float()});`,
    () => `log(big = BigInt.asIntN(300, ${integer()}));`,
    () => `n = ${float(0)}; big = ${integer(0)}; log(${word("n++ n-- ++n --n")}, n, ${word("big++ big-- ++big --big")}, big);`,
    () => `log(${float()} + "", JSON.stringify(${float()}));`,
    () => `log((${float()}).${word("toFixed toFixed toPrecision toExponential")}(${pick(["", 0, 1, 2, 2, 3, between(0, 101)])}));`,
    () => `log((${float()} >> 0).toString(${between(2, 36)}), (${float()}).toString(${word("2 8 16")}));`,
    () => `log(${integer()}.toString(${between(2, 36)}));`,
    () => `log(${word("Number Number parseFloat parseInt BigInt JSON.parse")}(${numeral()}));`,
    () => `log(parseInt(${numeral()}, ${word("0 2 8 10 16 37")}));`,
    () => `log(${integer()} ${word("== < <= > >= ===")} ${oneOf(float, integer, numeral)});`,
    () => `big = ${integer()}; log(big ${word("== < <= > >=")} ${pick(["Number(big)", '"0".repeat(600) + (big + 1n)', "big.toString()"])});`,
    () => `log(new Set([${many(2, 4, () => oneOf(float, integer))}, 0, -0, 1, 2 / 2, 1n, (1n << 70n) >> 70n]));`,
    () => `log(Number.${word("isInteger isSafeInteger isFinite")}(${float()}));`,
    () => `log(${word("Int8 Uint8Clamped Uint16 Int32 Uint32 Float32")}Array.of(${float()})[0], ${word("BigInt64 BigUint64")}Array.of(${integer()})[0]);`,
  );
}
