// Formats numbers, for toLocaleString and for intl.js. The text is that of Node.js. Every locale and
// option whose text is not known here throws.

(/** @type {import("./tools").Tools} */ { cost, hide, shared: { locales: common } }) => {
  const { unsupported } = common;
  const LONGEST_DECIMAL = 1_000;
  const MONEY_DEFAULTS = { currencyDisplay: "symbol", currencySign: "standard" };
  const DEFAULTS = {
    ...{ notation: "standard", signDisplay: "auto", roundingIncrement: 1, roundingMode: "halfExpand" },
    ...{ roundingPriority: "auto", trailingZeroDisplay: "auto" },
  };
  /** The options that can only be absent or have this value. */
  const FIXED = Object.entries({
    ...{ ...MONEY_DEFAULTS, ...DEFAULTS, numberingSystem: "latn" },
    ...{ minimumSignificantDigits: undefined, maximumSignificantDigits: undefined },
  });
  /** @type {Record<string, string | undefined>} */
  const GROUPINGS = { auto: "auto", always: "always", min2: "min2", true: "auto", false: "auto" };

  /**
   * Multiplies a decimal form by a power of ten, and rounds it half away from zero, as ICU does: 1.005
   * gives 1.01, where `toFixed` gives 1.00.
   * @type {(magnitude: string, power: number, places: number) => [string, string]}
   */
  function rounded(magnitude, power, places) {
    const [mantissa, exponent = "0"] = magnitude.split(/e/i);
    const [whole, fraction = ""] = mantissa.split(".");
    const shift = Number(exponent) + power - fraction.length + places;
    const scale = 10n ** BigInt(Math.abs(shift));
    const exact = BigInt(whole + fraction);
    const scaled = shift >= 0 ? exact * scale : (exact + scale / 2n) / scale;
    const digits = String(scaled).padStart(places + 1, "0");
    return [digits.slice(0, digits.length - places), digits.slice(digits.length - places)];
  }

  /**
   * The decimal form of a value, without its sign. A string keeps all its digits.
   * @type {(method: string, value: unknown, number: number) => string}
   */
  function magnitudeOf(method, value, number) {
    if (typeof value === "bigint") return String(value < 0n ? -value : value);
    if (typeof value !== "string" || number === 0) return String(Math.abs(number));
    if (value.length > LONGEST_DECIMAL) throw new RangeError(`${method}: the string has ${value.length} characters; the limit is ${LONGEST_DECIMAL}`);
    return /^\s*0[box]/i.test(value) ? String(BigInt(value)) : value.trim().replace(/^[+-]/, "");
  }

  /** Decimal classes convert to strings, which keep their digits. */
  function primitive(/** @type {import("./tools").Unchecked} */ object) {
    const value = object[Symbol.toPrimitive]?.("number") ?? object.valueOf();
    return Object(value) === value ? String(object) : value;
  }

  /** @type {(method: string, options: Record<string, unknown>, name: string, least: number, most: number) => number | undefined} */
  function digitCount(method, options, name, least, most) {
    if (options[name] === undefined) return undefined;
    const count = Number(options[name]);
    if (count >= least && count <= most) return Math.floor(count);
    throw new RangeError(`${method}: ${name} is out of range; use ${least} to ${most}`);
  }

  class Formatter {
    #method;
    #layout;
    /** @type {Record<string, import("./tools").Part | undefined>} The parts for the marks in a pattern. */
    #marks;
    #nan;
    /** What `resolvedOptions` returns. */
    resolved;

    /**
     * @param {string} method
     * @param {unknown} locales
     * @param {Record<string, unknown>} options
     */
    constructor(method, locales, options) {
      cost(200);
      const locale = common.require(method, locales);
      for (const [name, only] of FIXED) {
        const given = options[name];
        if (given !== undefined && String(given) !== String(only)) throw unsupported(method, `${name} '${given}'`);
      }
      const { style = "decimal", currency: code, useGrouping: grouping = "auto" } = options;
      if (style !== "decimal" && style !== "percent" && style !== "currency") throw unsupported(method, `style '${style}'`);
      const isMoney = style === "currency";
      if (isMoney && code === undefined) throw new TypeError(`${method}: style 'currency' needs the option currency`);
      if (code !== undefined && !/^[a-z]{3}$/i.test(String(code))) {
        throw new RangeError(`${method}: currency '${code}' is invalid; use an ISO 4217 code such as 'EUR'`);
      }
      const currency = String(code).toUpperCase();
      /** @type {number} */
      const places = isMoney ? (common.read("digits")[currency] ?? 2) : 0;
      const useGrouping = grouping === true ? "always" : grouping ? GROUPINGS[String(grouping)] : false;
      if (typeof useGrouping !== "string" && useGrouping !== false) throw new RangeError(`${method}: useGrouping '${grouping}' is invalid`);
      const [least, most] = ["minimum", "maximum"].map((end) => digitCount(method, options, `${end}FractionDigits`, 0, 100));
      const minimumFractionDigits = least ?? Math.min(places, most ?? places);
      const maximumFractionDigits = most ?? Math.max(style === "decimal" ? 3 : places, minimumFractionDigits);
      if (minimumFractionDigits > maximumFractionDigits) throw new RangeError(`${method}: minimumFractionDigits exceeds maximumFractionDigits`);
      this.#method = method;
      /** @type {import("./tools").NumberFormats} */
      const formats = common.read(locale.numbers);
      const [symbol, layout] = (isMoney && formats.currencies[currency]) || [currency, formats.styles[style]];
      this.#layout = formats.layouts[layout];
      this.#nan = formats.nan;
      this.#marks = {
        "-": { type: "minusSign", value: formats.minus },
        "%": { type: "percentSign", value: formats.percent },
        "¤": { type: "currency", value: symbol },
      };
      this.resolved = {
        locale: locale.resolved + (locale.extension.endsWith("-nu-latn") ? "-u-nu-latn" : ""),
        numberingSystem: "latn",
        style,
        ...(isMoney && { currency, ...MONEY_DEFAULTS }),
        minimumIntegerDigits: digitCount(method, options, "minimumIntegerDigits", 1, 21) ?? 1,
        minimumFractionDigits,
        maximumFractionDigits,
        useGrouping,
        ...DEFAULTS,
      };
    }

    /** @type {(given: unknown) => import("./tools").Part[]} */
    parts(given) {
      cost(100);
      const value = Object(given) === given ? primitive(given) : given;
      const number = Number(value);
      const hasDigits = Number.isFinite(number) || typeof value === "bigint";
      const pattern = this.#layout.patterns[(hasDigits ? 0 : 2) + Number(number < 0 || Object.is(number, -0))];
      const other = Number.isNaN(number) ? { type: "nan", value: this.#nan } : { type: "infinity", value: "∞" };
      const parts = [];
      for (const piece of pattern.match(/[-%¤#]|[^-%¤#]+/g) ?? []) {
        if (piece !== "#") parts.push({ type: "literal", value: piece, ...this.#marks[piece] });
        else if (hasDigits) parts.push(...this.#digits(magnitudeOf(this.#method, value, number)));
        else parts.push(other);
      }
      return parts;
    }

    /** @param {string} magnitude */
    #digits(magnitude) {
      const { style, minimumIntegerDigits, minimumFractionDigits, maximumFractionDigits, useGrouping } = this.resolved;
      const { decimal, group, groupSize, fewestGrouped } = this.#layout;
      const [whole, places] = rounded(magnitude, style === "percent" ? 2 : 0, maximumFractionDigits);
      const integer = whole.padStart(minimumIntegerDigits, "0");
      const fewest = useGrouping === "auto" ? fewestGrouped : useGrouping === "min2" ? 5 : useGrouping ? 4 : Infinity;
      // The last group has three digits in every locale.
      const last = integer.length < fewest ? 0 : integer.length - 3;
      const parts = [];
      for (let start = 0, end = last % groupSize || groupSize; end <= last; start = end, end += groupSize) {
        parts.push({ type: "integer", value: integer.slice(start, end) }, { type: "group", value: group });
      }
      parts.push({ type: "integer", value: integer.slice(last) });
      const fraction = places.replace(/0+$/, "").padEnd(minimumFractionDigits, "0");
      if (fraction) parts.push({ type: "decimal", value: decimal }, { type: "fraction", value: fraction });
      return parts;
    }
  }
  common.formatters.NumberFormat = Formatter;

  for (const { prototype } of [Number, BigInt]) {
    /** @type {(this: unknown) => number | bigint} */
    const unbox = prototype.valueOf;
    const named = {
      /** @type {(this: unknown, locales: unknown, options?: Record<string, unknown>) => string} */
      toLocaleString(locales = undefined, options = {}) {
        return common.text(new Formatter("toLocaleString", locales, options).parts(unbox.call(this)));
      },
    };
    hide(prototype, "toLocaleString", named.toLocaleString);
  }

  const typed = {
    /** @type {(this: Iterable<number>, locales: string, options?: object) => string} */
    toLocaleString(locales, options) {
      return [...this].toLocaleString(locales, options);
    },
  };
  if (globalThis.Uint8Array) hide(Object.getPrototypeOf(Uint8Array.prototype), "toLocaleString", typed.toLocaleString);
};
