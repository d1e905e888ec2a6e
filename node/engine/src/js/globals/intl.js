// `Intl` with `DateTimeFormat`, for a bundle that calls `enableIntl()`.

(/** @type {import("./tools").Tools} */ { hide, shared: { dates } }) => {
  /** @type {WeakMap<object, { formatter: import("./tools").DateFormatter, format?: (date?: unknown) => unknown }>} */
  const states = new WeakMap();

  /** @param {object} format */
  function stateOf(format) {
    const state = states.get(format);
    if (state === undefined) throw new TypeError("this method must be called on an Intl.DateTimeFormat");
    return state;
  }

  /**
   * Luxon checks a zone by formatting the current time, and takes any exception for an unknown zone.
   * Where there is no clock, the exception therefore waits until the text is used.
   * @param {import("./tools").DateFormatter} formatter
   */
  function formatNow(formatter) {
    try {
      return formatter.text(Date.now());
    } catch (error) {
      const fail = () => {
        throw error;
      };
      return Object.defineProperties({}, Object.fromEntries(["toJSON", Symbol.toPrimitive, "length"].map((key) => [key, { get: fail }])));
    }
  }

  /**
   * @this {unknown}
   * @param {unknown} [locales]
   * @param {Record<string, unknown>} [options]
   */
  function DateTimeFormat(locales = undefined, options = {}) {
    const made = new.target ? this : Object.create(DateTimeFormat.prototype);
    states.set(made, { formatter: new dates.Formatter("Intl.DateTimeFormat", locales, options, "date") });
    return made;
  }

  const members = {
    get format() {
      const state = stateOf(this);
      state.format ??= (date) => (date === undefined ? formatNow(state.formatter) : state.formatter.text(Number(date)));
      return state.format;
    },
    /** @param {unknown} date */
    formatToParts(date = Date.now()) {
      return stateOf(this).formatter.parts(Number(date));
    },
    resolvedOptions() {
      return { ...stateOf(this).formatter.resolved };
    },
    [Symbol.toStringTag]: "Intl.DateTimeFormat",
  };
  for (const key of Reflect.ownKeys(members)) {
    Object.defineProperty(DateTimeFormat.prototype, key, { ...Object.getOwnPropertyDescriptor(members, key), enumerable: false });
  }
  hide(DateTimeFormat, "supportedLocalesOf", (/** @type {string | string[]} */ locales = []) => [locales].flat().filter(dates.isSupported));

  /** Without this, Luxon would start the weeks of en-US on Monday. */
  class Locale {
    /** @param {unknown} tag */
    constructor(tag) {
      this.baseName = String(tag);
      if (!dates.isSupported(this.baseName)) throw new RangeError(`Intl.Locale: locale '${tag}' is not supported`);
    }
    getWeekInfo() {
      return { firstDay: 7, weekend: [6, 7], minimalDays: 1 };
    }
    toString() {
      return this.baseName;
    }
  }

  const intl = {};
  hide(intl, "Locale", Locale);
  hide(intl, "DateTimeFormat", DateTimeFormat);
  hide(intl, Symbol.toStringTag, "Intl");
  hide(globalThis, "Intl", intl);
};
