// Generates date text in the supported forms, mutations of it, and the arithmetic of dates.
import { between, chance, many, maybe, oneOf, pick, word } from "./random.mjs";
import { converted, number, primitive } from "./values.mjs";

export const declarations = "let date = new Date(0);";

const MONTHS = "January February March April May June July August September October November December".split(" ");
const padded = (n, width = 2) => String(n).padStart(width, "0");
const loose = (n) => (chance(0.5) ? padded(n) : n);
const offset = (separator) => `${word("+ -")}${padded(between(0, 14))}${separator}${word("00 00 30 45")}`;
const fraction = () => maybe(`.${many(1, 9, () => between(0, 9)).join("")}`);

/** Text in a form that the guide lists. */
export function validText() {
  const year = chance(0.8) ? between(1950, 2049) : between(1000, 9999);
  const month = between(1, 12);
  const day = between(1, 31);
  const name = MONTHS[month - 1].slice(0, pick([3, 9]));
  const weekday = word("Mon Tue Wed Thu Fri Sat Sun");
  const minutes = `${padded(between(0, 23))}:${padded(between(0, 59))}`;
  const seconds = `${minutes}:${padded(between(0, 59))}`;
  const time = pick([minutes, seconds, seconds + fraction(), `${between(1, 12)}${seconds.slice(2, pick([5, 8]))}${pick([" ", "\u202f"])}${word("AM PM am pm")}`]);
  const zone = pick([word("Z UT UTC GMT EST EDT CST CDT MST MDT PST PDT"), offset(""), offset(":"), `GMT${offset("")}`, `UTC${word("+ -")}${between(0, 12)}`]);
  const iso = `${year}-${padded(month)}-${padded(day)}`;
  const written = pick([
    `${name} ${day}, ${year}`,
    `${word("Monday Saturday Wed")}, ${name} ${day}, ${year}`,
    `${loose(day)} ${name} ${year}`,
    `${loose(day)}-${name}-${year}`,
    `${loose(month)}/${loose(day)}/${chance(0.7) ? year : padded(year % 100)}`,
    `${year}/${loose(month)}/${loose(day)}`,
    `${year}-${loose(month)}-${loose(day)}`,
  ]);
  return pick([
    `${iso}T${pick([minutes, seconds + fraction(), "24:00"])}${pick(["", "Z", offset(":"), offset("")])}`,
    `${pick([padded(between(0, 200), 4), `${word("+ -")}${padded(between(1, 271_000), 6)}`])}${iso.slice(4)}${maybe(`T${seconds}Z`)}`,
    iso.slice(0, pick([4, 7, 10])),
    `${iso} ${seconds}${fraction()}${pick(["", "Z", offset(":"), offset(":").slice(0, 3), " UTC", " +0000 UTC"])}`,
    `${weekday}, ${loose(day)} ${name} ${year} ${seconds} ${zone}`,
    `${weekday} ${name} ${padded(day)} ${year} ${seconds} GMT${offset("")}${maybe(" (Central European Standard Time)")}`,
    `${weekday} ${name} ${String(day).padStart(2)} ${seconds} ${pick([year, `${zone} ${year}`, `${year} ${offset("")}`])}`,
    `${name} ${year}`,
    written,
    `${written} ${word("UTC GMT EST GMT+0200")}`,
    `${written}${maybe(",")} ${time}${maybe(` ${zone}`)}`,
    `${written}${maybe(",")} ${time}${maybe(` ${zone}`)}`,
    `${time} ${written.replace(/^\w+, /, "")}`,
  ]);
}

function mutated(text) {
  const tokens = text.match(/\d+|[a-z]+|./gis) ?? [];
  const token = () =>
    oneOf(
      () => pick([..."  -+/.,:()TZtz\t\u00a0\u2212\0", " - ", ", "]),
      () => word("0 00 1 12 13 24 31 32 49 50 59 60 99 100 001 0000 0001 0099 0100 2027 12345 275760 1234567890"),
      () => word("AM PM UTC GMT EST CET BST at of th Jan May Sept Mayday Sat"),
      () => pick(tokens) ?? "",
    );
  tokens.splice(between(0, tokens.length), between(0, 2), ...many(0, 2, token));
  return tokens.join("");
}

const withOddField = (text) => text.replace(/(?<!\d)\d\d(?!\d)/g, (digits) => (chance(0.25) ? word("00 00 13 24 31 32 60") : digits));

/** Text that may be invalid. */
export const doubtfulText = () => many(1, 3, () => pick([mutated, mutated, withOddField])).reduce((text, change) => change(text), validText());

const field = () => oneOf(() => between(-40, 70), () => between(0, 12), () => between(1900, 2100), number, primitive);
const instant = () => oneOf(() => between(-4e12, 4e12), () => between(-8.64e15, 8.64e15), () => word("8.64e15 -8.64e15 8640000000000001 -1 1.9 NaN"));
const part = () => `${maybe("UTC")}${word("FullYear Month Date Hours Minutes Seconds Milliseconds")}`;

export function statement() {
  return oneOf(
    () => `log(${many(1, 5, () => `Date.parse(${JSON.stringify(validText())})`)});`,
    () => `log(date = new Date(${JSON.stringify(validText())}));`,
    () => `for (const text of ${JSON.stringify(many(1, 12, doubtfulText))}) logOptional(Date.parse(text));`,
    () => `logOptional(new Date(${JSON.stringify(doubtfulText())}).getTime());`,
    () => `log(date = new Date(${oneOf(instant, instant, () => word("date null undefined true [2027] 1n"))}));`,
    () => `logOptional(new Date(${converted()}).getTime());`,
    () => `log(date = new Date(${many(2, 7, field)}), Date.UTC(${many(1, 7, field)}));`,
    () => `log(date.set${chance(0.9) ? part() : word("Time Year")}(${many(0, 3, field)}), date);`,
    () => `log(date.get${part()}(), date.${word("getDay getUTCDay getYear getTimezoneOffset")}());`,
    () => `log(date.${word("toISOString toJSON toString toUTCString toDateString toTimeString")}());`,
    () => `if (date.getFullYear() >= 100) log(Date.parse(date.${word("toISOString toString toUTCString toDateString")}()));`,
    () => `log(date ${word("+ - < ==")} ${oneOf(primitive, () => "new Date(date)", () => "String(date)")});`,
  );
}
