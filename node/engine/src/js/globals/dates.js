// Formats dates in IANA time zones, for the toLocale… methods and for intl.js. The text is that of
// Node.js for en-US. Every other locale, and every option whose text is not known here, throws.

/**
 * @typedef {Record<string, string | number | boolean | undefined>} Settings
 * @typedef {{ type: string, value: string }} Part
 * @typedef {"date" | "time" | "all"} Defaults The fields that are shown if the options name none.
 */

(/** @type {import("./tools").Tools} */ { cost, hide, native, shared }) => {
  const { getTime } = Date.prototype;
  const DAY_MS = 86_400_000;
  /** The length of the Gregorian cycle. */
  const CYCLE_MS = 146_097 * DAY_MS;
  const NAMES = ["narrow", "short", "long"];
  const NUMBERS = ["numeric", "2-digit"];
  const STYLES = ["full", "long", "medium", "short"];
  /** The options that are known here, with their values, in the order of `resolvedOptions`. */
  const OPTIONS = {
    calendar: ["gregory", "iso8601"],
    numberingSystem: ["latn"],
    hourCycle: ["h11", "h12", "h23", "h24"],
    weekday: NAMES,
    era: NAMES,
    year: NUMBERS,
    month: [...NUMBERS, ...NAMES],
    day: NUMBERS,
    dayPeriod: [],
    hour: NUMBERS,
    minute: NUMBERS,
    second: NUMBERS,
    fractionalSecondDigits: ["1", "2", "3"],
    timeZoneName: ["short", "shortOffset", "longOffset"],
    dateStyle: STYLES,
    timeStyle: STYLES.slice(1),
  };
  /** The letter of each field in a pattern. */
  const FIELDS = { E: "weekday", G: "era", y: "year", M: "month", d: "day", h: "hour", m: "minute", s: "second" };
  const TYPES = { ...FIELDS, S: "fractionalSecond", a: "dayPeriod", z: "timeZoneName" };
  /** @type {Record<string, string | undefined>} Patterns by their fields. N is the name of a month. */
  const PATTERNS = {
    ...{ "": "", E: "E", y: "y", M: "M", N: "M", d: "d", Ed: "d E", Gy: "y G" },
    ...{ yM: "M/y", Md: "M/d", yMd: "M/d/y", EMd: "E, M/d", EyMd: "E, M/d/y", GyMd: "M/d/y G" },
    ...{ yN: "M y", Nd: "M d", yNd: "M d, y", ENd: "E, M d", EyNd: "E, M d, y", GyNd: "M d, y G", EGyNd: "E, M d, y G" },
    ...{ h: "h", m: "m", s: "s", hm: "h:m", ms: "m:s", hms: "h:m:s" },
  };
  const MONTHS = "January February March April May June July August September October November December".split(" ");
  const WEEKDAYS = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday".split(" ");
  const ERAS = { narrow: ["B", "A"], short: ["BC", "AD"], long: ["Before Christ", "Anno Domini"] };
  /** The abbreviations that en-US uses since 1970, with their offsets in hours. */
  const ABBREVIATIONS = "GMT0 AST-4 ADT-3 EST-5 EDT-4 CST-6 CDT-5 MST-7 MDT-6 PST-8 PDT-7 AKST-9 AKDT-8 HST-10 HDT-9".split(" ");
  /** @type {Record<string, number>} By zone and first letter of such an abbreviation, until when Node.js shows an offset instead. */
  const UNABBREVIATED = {
    ...Object.fromEntries(["Chihuahua", "Dawson", "Hermosillo", "Mazatlan", "Whitehorse"].map((city) => [`America/${city} M`, Infinity])),
    "America/Ciudad_Juarez M": Date.UTC(2022, 10),
    "America/Santo_Domingo E": Date.UTC(1975, 0),
  };
  const LOCALE = /^(?:(en)(-us)?|default)(-u(?=-)(?:-ca-gregory)?(?:-hc-(h11|h12|h23|h24))?(?:-nu-latn)?)?$/i;

  /** @type {(method: string, what: string) => RangeError} */
  const unsupported = (method, what) =>
    new RangeError(`${method}: ${what} is not supported; build the text from formatToParts() in en-US, or in the client`);

  /** @type {(method: string, options: Record<string, unknown>) => Settings} */
  function read(method, options) {
    /** @type {Settings} */
    const settings = {};
    for (const [name, values] of Object.entries(OPTIONS)) {
      const given = options[name];
      if (given === undefined) continue;
      if (!(/** @type {string[]} */ (values).includes(String(given)))) throw unsupported(method, `${name} '${given}'`);
      settings[name] = name === "fractionalSecondDigits" ? Number(given) : String(given);
    }
    return settings;
  }

  /** @type {(method: string, settings: Settings, defaults: Defaults, isIntl: boolean) => Settings} */
  function shownFields(method, settings, defaults, isIntl) {
    const { dateStyle, timeStyle } = settings;
    const any = (/** @type {string[]} */ ...names) => names.some((name) => settings[name] !== undefined);
    const hasDate = any("weekday", "year", "month", "day");
    const hasTime = any("hour", "minute", "second", "fractionalSecondDigits");
    const [date, time] = [{ year: "numeric", month: "numeric", day: "numeric" }, { hour: "numeric", minute: "numeric" }];
    if (!dateStyle && !timeStyle) {
      const isEmpty = isIntl || defaults === "all" ? !hasDate && !hasTime : defaults === "date" ? !hasDate : !hasTime;
      return { ...settings, ...(isEmpty && defaults !== "time" && date), ...(isEmpty && defaults !== "date" && { ...time, second: "numeric" }) };
    }
    if (hasDate || hasTime || any("era", "timeZoneName") || (!isIntl && (defaults === "date" ? timeStyle : defaults === "time" && dateStyle))) {
      throw new TypeError(`${method}: dateStyle or timeStyle cannot be used with these options`);
    }
    const month = dateStyle === "medium" ? "short" : "long";
    return {
      ...(dateStyle && { ...date, ...(dateStyle === "short" ? { year: "2-digit" } : { month }) }),
      ...(dateStyle === "full" && { weekday: "long" }),
      ...(timeStyle && { ...time, ...(timeStyle !== "short" && { second: "numeric" }) }),
      ...(timeStyle === "long" && { timeZoneName: "short" }),
    };
  }

  /**
   * The pattern for these fields, or undefined. `@` stands for "at".
   * @type {(fields: Settings, is12: boolean) => string | undefined}
   */
  function patternOf(fields, is12) {
    let letters = Object.entries(FIELDS).map(([letter, name]) => (fields[name] ? letter : "")).join("");
    if (NAMES.includes(String(fields.month))) letters = letters.replace("M", "N");
    const [, dateLetters, timeLetters] = /** @type {string[]} */ (/^([^hms]*)(.*)$/.exec(letters));
    let [date, time] = [PATTERNS[dateLetters], PATTERNS[timeLetters]];
    if (date === undefined || time === undefined || (fields.fractionalSecondDigits && (!timeLetters.endsWith("ms") || dateLetters === "E"))) return undefined;
    if (fields.fractionalSecondDigits) time += ".S";
    if (fields.hour && is12) time += " a";
    if (fields.timeZoneName && (dateLetters === "E" || (time && !(fields.hour && (is12 || fields.minute))))) return undefined;
    if (fields.timeZoneName) time += time ? " z" : "z";
    // Releases of Node.js join these in different ways.
    if (date && time && !fields.month && (dateLetters !== "E" || !timeLetters.startsWith("hm"))) return undefined;
    if (date && time) date += dateLetters === "E" ? " " : fields.month === "long" ? " @ " : ", ";
    return date + time;
  }

  /** @type {(seconds: number, isLong: boolean) => string} */
  function offsetText(seconds, isLong) {
    const size = Math.abs(seconds);
    const [hours, ...rest] = [Math.floor(size / 3600), Math.floor(size / 60) % 60, size % 60].map((n) => String(n).padStart(2, "0"));
    const shown = rest.slice(0, size % 60 ? 2 : isLong || size % 3600 ? 1 : 0);
    return `GMT${seconds < 0 ? "-" : "+"}${[isLong ? hours : Number(hours), ...shown].join(":")}`;
  }

  /** @type {(zone: string, ms: number, offset: number, abbreviation: string) => string} */
  function shortName(zone, ms, offset, abbreviation) {
    if (zone === "UTC") return zone;
    if (zone === "Antarctica/Troll" && offset === 0) abbreviation = "GMT";
    const since = UNABBREVIATED[`${zone} ${abbreviation[0]}`] ?? 0;
    if (ms < since || !ABBREVIATIONS.includes(abbreviation + offset / 3600)) return offsetText(offset, false);
    return zone === "America/Adak" ? abbreviation.replace("H", "HA") : abbreviation;
  }

  class Formatter {
    #method;
    #fields;
    #pattern;
    /** @type {Settings} What `resolvedOptions` returns. */
    resolved;

    /**
     * @param {string} method
     * @param {unknown} locales
     * @param {Record<string, unknown>} options
     * @param {Defaults} defaults
     */
    constructor(method, locales, options, defaults) {
      cost(2_000);
      const tag = String((Array.isArray(locales) ? locales[0] : locales) ?? "en-US");
      const [isKnown, language, region, extension = "", cycle] = LOCALE.exec(tag) ?? [];
      const isBritish = tag.toLowerCase() === "en-gb";
      if (!isKnown && !isBritish) throw unsupported(method, `locale '${tag}'`);
      const { calendar = "gregory", numberingSystem = "latn", hourCycle: asked, ...settings } = read(method, options);
      const { hour12, timeZone: name = "UTC" } = options;
      const timeZone = native.zoneName(String(name).toWellFormed());
      if (!timeZone) throw new RangeError(`${method}: unknown timeZone '${name}'; use an IANA name such as 'Europe/Paris'`);
      if (cycle && (asked ?? hour12) !== undefined) throw unsupported(method, `the combination of '${tag}' and hour12 or hourCycle`);
      const hourCycle = hour12 === undefined ? (asked ?? cycle?.toLowerCase() ?? (isBritish ? "h23" : "h12")) : hour12 ? "h12" : "h23";
      const is12 = hourCycle === "h11" || hourCycle === "h12";
      const fields = shownFields(method, settings, defaults, method === "Intl.DateTimeFormat");
      if (fields.hour && !is12) fields.hour = "2-digit";
      const isClock = fields.minute && (fields.hour || fields.second);
      for (const unit of ["minute", "second"]) fields[unit] &&= isClock ? "2-digit" : "numeric";
      let pattern = patternOf(fields, is12);
      if (calendar === "iso8601") {
        // Only the form that Temporal polyfills use to find an offset.
        if (pattern !== "M/d/y G, h:m:s" || fields.year !== "numeric") throw unsupported(method, "calendar 'iso8601'");
        pattern = " y-M-d, h:m:s";
        fields.month = fields.day = "2-digit";
      }
      // Libraries use this locale for a time of day with 24 hours.
      if (isBritish && (pattern !== "h:m:s" || hourCycle !== "h23")) throw unsupported(method, `locale '${tag}'`);
      if (pattern === undefined) throw unsupported(method, `the combination of ${Object.keys(settings).join(", ")}`);
      this.#method = method;
      this.#fields = fields;
      this.#pattern = pattern.match(/[a-zA-Z]|[^a-zA-Z]+/g) ?? [];
      const isStyled = settings.dateStyle || settings.timeStyle;
      const shown = Object.keys(OPTIONS).map((option) => [option, (isStyled ? settings : fields)[option]]);
      this.resolved = {
        ...{ locale: (isBritish ? "en-GB" : language && !region ? "en" : "en-US") + extension.toLowerCase(), calendar, numberingSystem, timeZone },
        ...(fields.hour && { hourCycle, hour12: is12 }),
        ...Object.fromEntries(shown.filter(([, value]) => value !== undefined)),
      };
    }

    /** @type {(time: number) => Part[]} */
    parts(time) {
      const ms = new Date(time).getTime();
      if (Number.isNaN(ms)) throw new RangeError(`${this.#method}: Invalid time value`);
      cost(500);
      const { timeZone, hourCycle, calendar } = this.resolved;
      const [seconds, abbreviation] = native.zoneAt(String(timeZone), Math.floor(ms / 1000));
      const offset = Number(seconds);
      // The local time of the first and last instants lies outside the range of a Date.
      const cycles = Math.trunc(ms / CYCLE_MS);
      const local = new Date(ms - cycles * CYCLE_MS + offset * 1000);
      const [year, hour] = [local.getUTCFullYear() + cycles * 400, local.getUTCHours()];
      if (calendar === "iso8601" && year < 1583) throw unsupported(this.#method, "calendar 'iso8601' before 1583");
      const fields = this.#fields;
      /** @type {(n: number, style: unknown) => string} */
      const number = (n, style) => (style === "2-digit" ? String(n % 100).padStart(2, "0") : String(n));
      /** @type {(name: string, style: unknown) => string} */
      const word = (name, style) => (style === "long" ? name : name.slice(0, style === "short" ? 3 : 1));
      /** @type {Record<string, (style: unknown) => string>} */
      const values = {
        E: (style) => word(WEEKDAYS[local.getUTCDay()], style),
        G: (style) => ERAS[/** @type {"short"} */ (style)][Number(year > 0)],
        y: (style) => number(year > 0 ? year : 1 - year, style),
        M: (style) => (NAMES.includes(String(style)) ? word(MONTHS[local.getUTCMonth()], style) : number(local.getUTCMonth() + 1, style)),
        d: (style) => number(local.getUTCDate(), style),
        h: (style) => number({ h11: hour % 12, h12: hour % 12 || 12, h24: hour || 24 }[String(hourCycle)] ?? hour, style),
        m: (style) => number(local.getUTCMinutes(), style),
        s: (style) => number(local.getUTCSeconds(), style),
        S: () => String(1000 + local.getUTCMilliseconds()).slice(1, 1 + Number(fields.fractionalSecondDigits)),
        a: () => (hour < 12 ? "AM" : "PM"),
        z: (style) => (style === "short" ? shortName(String(timeZone), ms, offset, abbreviation) : offsetText(offset, style === "longOffset")),
      };
      return this.#pattern.map((piece) => {
        const type = TYPES[/** @type {keyof typeof TYPES} */ (piece)];
        return type ? { type, value: values[piece](fields[type]) } : { type: "literal", value: piece.replace("@", "at") };
      });
    }

    /** @param {number} time */
    text(time) {
      return this.parts(time).map(({ value }) => value).join("");
    }
  }
  shared.dates = { Formatter, isSupported: (tag) => LOCALE.test(tag) };

  /** @type {[string, Defaults][]} */
  const METHODS = [["toLocaleString", "all"], ["toLocaleDateString", "date"], ["toLocaleTimeString", "time"]];
  for (const [method, defaults] of METHODS) {
    const named = {
      /** @type {(this: Date, locales: unknown, options?: Record<string, unknown>) => string} */
      [method](locales, options = {}) {
        const ms = getTime.call(this);
        return Number.isNaN(ms) ? "Invalid Date" : new Formatter(method, locales, options, defaults).text(ms);
      },
    };
    hide(Date.prototype, method, named[method]);
  }
};
