// Reads the formats of numbers from Node.js, for generate.mjs.

import assert from "node:assert/strict";

/** @typedef {import("../src/js/globals/tools").NumberLayout} NumberLayout */

const CURRENCIES = [...Intl.supportedValuesOf("currency"), "XXX"];
/** A code that no currency has. */
const UNKNOWN = "QQQ";
/** @type {Record<string, string | undefined>} */
const MARKS = { minusSign: "-", currency: "¤", percentSign: "%", infinity: "#" };

/** @type {(format: Intl.NumberFormat, value: number, type: string) => string[]} */
const partsOf = (format, value, type) => format.formatToParts(value).flatMap((part) => (part.type === type ? [part.value] : []));

/** @type {(format: Intl.NumberFormat, value: number) => string} */
function patternOf(format, value) {
  const pieces = format.formatToParts(value).map((part) => {
    if (part.type !== "literal") return MARKS[part.type] ?? "#";
    assert.doesNotMatch(part.value, /[-¤%#]/);
    return part.value;
  });
  return pieces.join("").replace(/#+/, "#");
}

/** @type {(tag: string, options: Intl.NumberFormatOptions) => NumberLayout} */
function layoutOf(tag, options) {
  const format = new Intl.NumberFormat(tag, { ...options, minimumFractionDigits: 1 });
  const thousand = options.style === "percent" ? 10 : 1_000;
  return {
    patterns: [1, -1, Infinity, -Infinity].map((value) => patternOf(format, value)),
    decimal: partsOf(format, 1, "decimal")[0],
    group: partsOf(format, 1e9, "group")[0],
    groupSize: partsOf(format, 1e9, "integer")[1].length,
    fewestGrouped: partsOf(format, thousand, "group").length > 0 ? 4 : 5,
  };
}

/** @type {(tag: string) => import("../src/js/globals/tools").NumberFormats} */
export function numberFormats(tag) {
  /** @type {string[]} */
  const layouts = [];
  /** @param {Intl.NumberFormatOptions} options */
  function layout(options) {
    const json = JSON.stringify(layoutOf(tag, options));
    return layouts.includes(json) ? layouts.indexOf(json) : layouts.push(json) - 1;
  }
  const styles = { decimal: layout({}), percent: layout({ style: "percent" }), currency: layout({ style: "currency", currency: UNKNOWN }) };
  /** @type {Record<string, [string, number]>} */
  const currencies = {};
  for (const currency of CURRENCIES) {
    const [symbol] = partsOf(new Intl.NumberFormat(tag, { style: "currency", currency }), 1, "currency");
    const own = layout({ style: "currency", currency });
    if (symbol !== currency || own !== styles.currency) currencies[currency] = [symbol, own];
  }
  const percent = new Intl.NumberFormat(tag, { style: "percent" });
  return {
    minus: partsOf(percent, -1, "minusSign")[0],
    percent: partsOf(percent, 1, "percentSign")[0],
    nan: partsOf(percent, NaN, "nan")[0],
    styles,
    layouts: layouts.map((json) => JSON.parse(json)),
    currencies,
  };
}

/** The currencies that do not have two decimal places. */
export function currencyDigits() {
  /** @param {string} currency */
  const digits = (currency) => new Intl.NumberFormat("en", { style: "currency", currency }).resolvedOptions().maximumFractionDigits;
  return Object.fromEntries(CURRENCIES.map((currency) => [currency, digits(currency)]).filter(([, count]) => count !== 2));
}
