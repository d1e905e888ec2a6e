// Generates expressions for values of every type, with a preference for the edge cases of conversions.
import { between, many, oneOf, pick, word } from "./random.mjs";

export const number = () => oneOf(() => `${between(0, 6)}`, () => `${between(0, 6)}`, () => `(${word("-1 -2 -0 0.5 -0.5 1.9 NaN Infinity -Infinity 2147483647 -2147483648 4294967297 1e21")})`);
export const string = () => JSON.stringify(pick(["", " ", "a", "b", "ab", "abcab", "a,b", "1", "2", "-1", " 1.5 ", "0x10", "length", "é", "😀a", "$&", "null"]));
export const primitive = () => oneOf(number, number, string, string, () => word("undefined null true false 2n"));
/** An object that logs when it is converted. */
export const converted = () =>
  oneOf(
    () => `({ valueOf: () => log(${primitive()}, "valueOf"), toString: () => log(${primitive()}, "toString") })`,
    () => `({ [Symbol.toPrimitive]: (hint) => log(${primitive()}, hint) })`,
  );
export const array = (depth = 1) => `[${many(0, 5, () => oneOf(() => value(depth - 1), number, string, () => "")).join(", ")}]`;
export const record = (depth = 1) => `({ ${many(0, 4, () => `${word("a b c 0 1 length")}: ${value(depth - 1)}`).join(", ")} })`;
export const value = (depth = 2) => (depth <= 0 ? primitive() : oneOf(primitive, primitive, () => array(depth), () => record(depth)));
