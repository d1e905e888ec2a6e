// Formats numbers, sizes and times.

/** @param {number} value */
export const number = (value) => value.toLocaleString("en-US", { maximumFractionDigits: 1 });

/**
 * @param {number} value
 * @param {string} noun
 */
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @param {number} value */
export function bytes(value) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  const scaled = value / 1024 ** power;
  return `${number(scaled < 100 ? scaled : Math.round(scaled))} ${units[power]}`;
}

/** @param {number} ms */
export function duration(ms) {
  if (ms < 1) return `${Math.round(ms * 1000)} µs`;
  if (ms < 1000) return `${number(ms)} ms`;
  if (ms < 120_000) return `${Math.round(ms / 1000)} s`;
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)} min`;
  if (ms < 172_800_000) return `${Math.round(ms / 3_600_000)} h`;
  return `${Math.round(ms / 86_400_000)} days`;
}

/**
 * An ISO 8601 time in UTC, or the number itself if no date has it.
 * @param {number} ms
 */
export const iso = (ms) => new Date(ms).toJSON() ?? String(ms);

/** @param {number} ms */
export const time = (ms) => iso(ms).replace("T", " ").replace(/\.\d+Z$/, " UTC");

/**
 * Like `time`, with the milliseconds if there are any.
 * @param {number} ms
 */
export const exactTime = (ms) => iso(ms).replace("T", " ").replace(/(\.000)?Z$/, " UTC");

/** @param {number} ms */
export function relative(ms) {
  const ahead = ms - Date.now();
  if (Math.abs(ahead) < 1000) return "now";
  return ahead > 0 ? `in ${duration(ahead)}` : `${duration(-ahead)} ago`;
}

/** @param {string} hash */
export const shortHash = (hash) => hash.slice(0, 12);

/**
 * @param {string} text
 * @param {number} length
 */
export const clip = (text, length) => (text.length > length ? `${text.slice(0, length)}…` : text);
