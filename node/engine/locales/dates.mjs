// Reads the formats of dates from Node.js, for generate.mjs. A format that a pattern cannot express
// becomes null, and so throws in Flower.

/** @typedef {Record<string, string | boolean | undefined>} Options */

const NUMBERS = ["numeric", "2-digit"];
const NAMES = ["short", "long"];
/** @type {Record<string, string[]>} */
const VALUES = {
  ...{ dateStyle: ["full", "long", "medium", "short"], weekday: NAMES, year: NUMBERS, month: [...NUMBERS, ...NAMES], day: NUMBERS },
  ...{ timeStyle: ["medium", "short"], hour: NUMBERS, minute: NUMBERS, second: NUMBERS, hourCycle: ["h12", "h23"] },
};

/** @type {(shape: string) => Options[]} All options with exactly these names. */
const optionsOf = (shape) =>
  shape.split(" ").reduce((all, name) => all.flatMap((some) => VALUES[name].map((value) => ({ ...some, [name]: value }))), [{}]);

const DATES = [
  ...["weekday", "year", "month", "day", "year month"],
  ...["month day", "year month day", "weekday month day", "weekday year month day"],
].flatMap(optionsOf);
/** @type {(shapes: string[]) => Options[]} */
const withCycles = (shapes) => shapes.flatMap((shape) => [shape, `${shape} hourCycle`]).flatMap(optionsOf);
const TIMES = withCycles(["hour", "hour minute", "hour minute second"]);
const STYLES = [...optionsOf("dateStyle"), ...withCycles(["timeStyle", "dateStyle timeStyle"])];

/** @type {(all: Options[], names: string[]) => string[]} */
const keysOf = (all, names) => all.map((options) => names.map((name) => options[name]).join());
export const KEYS = {
  styles: keysOf(STYLES, ["dateStyle", "timeStyle", "hourCycle"]),
  dates: keysOf(DATES, ["weekday", "year", "month", "day"]),
  times: keysOf(TIMES, ["hour", "minute", "second", "hourCycle"]),
};

/** A Sunday whose fields, but for the year, have one digit. */
const SAMPLE = Date.UTC(2001, 0, 7, 3, 4, 5);
/** @type {(count: number, instant: (n: number) => number) => number[]} */
const series = (count, instant) => Array.from({ length: count }, (_, n) => instant(n));
const HALF_HOURS = series(48, (n) => Date.UTC(2001, 0, 7, 0, 30 * n));
/** @type {Record<string, [letter: string, instants?: number[]]>} For each field, the instants with each of its names. */
const FIELDS = {
  weekday: ["E", series(7, (n) => Date.UTC(2001, 0, 7 + n))],
  month: ["M", series(12, (n) => Date.UTC(2001, n, 7))],
  dayPeriod: ["a", HALF_HOURS],
  ...{ year: ["y"], day: ["d"], hour: ["h"], minute: ["m"], second: ["s"] },
};

/** @type {(tag: string, options: Options) => Intl.DateTimeFormat} */
const formatOf = (tag, options) => new Intl.DateTimeFormat(tag, { ...options, timeZone: "UTC" });

/** @type {(all: string[], size: number) => string[] | undefined} One name for each run of this size, if no run has two. */
const evenly = (all, size) => (all.every((name, n) => name === all[n - (n % size)]) ? all.filter((_, n) => n % size === 0) : undefined);

/**
 * The pattern of a format. It adds the lists of names that the pattern refers to.
 * @type {(format: Intl.DateTimeFormat, lists: string[]) => string | null}
 */
function patternOf(format, lists) {
  /** @type {Record<string, unknown>} */
  const resolved = { ...format.resolvedOptions() };
  const pieces = format.formatToParts(SAMPLE).map(({ type, value }, at) => {
    if (type === "literal") return value;
    if (!FIELDS[type]) return null;
    const [letter, instants] = FIELDS[type];
    const isPadded = /^0\d$/.test(value);
    if (type === "hour") return `{h${isPadded ? 2 : "n"}${String(resolved.hourCycle).slice(1)}}`;
    if (/^\d+$/.test(value)) return `{${letter}${isPadded ? 2 : "n"}}`;
    const all = instants?.map((instant) => format.formatToParts(instant)[at].value);
    const names = all && type === "dayPeriod" ? (evenly(all, 24) ?? evenly(all, 2)) : all;
    if (!names) return null;
    const list = names.join("|");
    const style = { long: "l", narrow: "w", numeric: "n", "2-digit": "2" }[String(resolved[type])] ?? "s";
    return `{${letter}${style}${lists.includes(list) ? lists.indexOf(list) : lists.push(list) - 1}}`;
  });
  return pieces.includes(null) ? null : pieces.join("");
}

/** @type {(format: Intl.DateTimeFormat) => string} The parts of the sample, with their types. */
const sampleOf = (format) =>
  format.formatToParts(SAMPLE).map(({ type, value }) => (type === "literal" ? value : `<${type} ${value}>`)).join("");

/**
 * The text around a date and a time, if it is the same for every time.
 * @type {(tag: string, date: Options, times: { options: Options, sample: string }[]) => string | null}
 */
function joinOf(tag, date, times) {
  if (!date.month || !date.day) return null;
  const sample = sampleOf(formatOf(tag, date));
  const joins = times.map((time) => sampleOf(formatOf(tag, { ...date, ...time.options })).replace(sample, "{D}").replace(time.sample, "{T}"));
  return joins.every((join) => join === joins[0]) && !joins[0].includes("<") ? joins[0] : null;
}

/** @type {(tag: string) => import("../src/js/globals/tools").DateFormats} */
export function dateFormats(tag) {
  /** @type {string[]} */
  const names = [];
  /** @type {string[]} */
  const patterns = [];
  /** @param {string | null} pattern */
  const indexOf = (pattern) => (pattern === null ? null : patterns.includes(pattern) ? patterns.indexOf(pattern) : patterns.push(pattern) - 1);
  /** Flower reads `hour12` as one of the two cycles, so they must agree. */
  function entry(/** @type {Options} */ options) {
    const pattern = patternOf(formatOf(tag, options), names);
    const alike = options.hourCycle ? patternOf(formatOf(tag, { ...options, hourCycle: undefined, hour12: options.hourCycle === "h12" }), names) : pattern;
    return indexOf(pattern === alike ? pattern : null);
  }
  const [styles, dates, times] = [STYLES, DATES, TIMES].map((all) => all.map(entry));
  const known = TIMES.filter((_, at) => times[at] !== null).map((options) => ({ options, sample: sampleOf(formatOf(tag, options)) }));
  return { names, patterns, styles, dates, times, joins: DATES.map((options) => indexOf(joinOf(tag, options, known))) };
}
