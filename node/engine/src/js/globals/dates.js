// Formats dates in IANA time zones, for the toLocale… methods and for intl.js. The text is that of
// Node.js. Every locale and option whose text is not known here throws.

/**
 * @typedef {Record<string, string | number | boolean | undefined>} Settings
 * @typedef {{ letter: string, style?: unknown, names?: string[] }} Field
 * @typedef {{ pieces: (string | Field)[], hourCycle?: unknown }} Format Its literal texts and fields.
 */

(/** @type {import("./tools").Tools} */ { cost, hide, native, shared: { locales: common } }) => {
  const { unsupported } = common;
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
  /** @type {Record<string, string>} */
  const TYPES = { ...FIELDS, S: "fractionalSecond", a: "dayPeriod", z: "timeZoneName" };
  /** @type {Record<string, string | undefined>} The patterns of en-US, by their fields. N is the name of a month. */
  const PATTERNS = {
    ...{ "": "", E: "E", y: "y", M: "M", N: "M", d: "d", Ed: "d E", Gy: "y G" },
    ...{ yM: "M/y", Md: "M/d", yMd: "M/d/y", EMd: "E, M/d", EyMd: "E, M/d/y", GyMd: "M/d/y G" },
    ...{ yN: "M y", Nd: "M d", yNd: "M d, y", ENd: "E, M d", EyNd: "E, M d, y", GyNd: "M d, y G", EGyNd: "E, M d, y G" },
    ...{ h: "h", m: "m", s: "s", hm: "h:m", ms: "m:s", hms: "h:m:s" },
  };
  const MONTHS = "January February March April May June July August September October November December".split(" ");
  const WEEKDAYS = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday".split(" ");
  const ERAS = { narrow: ["B", "A"], short: ["BC", "AD"], long: ["Before Christ", "Anno Domini"] };
  /** The abbreviations that en-US uses from 1970 to 9999, with their offsets in hours. */
  const ABBREVIATIONS = "GMT0 AST-4 ADT-3 EST-5 EDT-4 CST-6 CDT-5 MST-7 MDT-6 PST-8 PDT-7 AKST-9 AKDT-8 HST-10 HDT-9".split(" ");
  /** @type {Record<string, number>} By zone and first letter of such an abbreviation, until when Node.js shows an offset instead. */
  const UNABBREVIATED = {
    ...Object.fromEntries(["Chihuahua", "Dawson", "Hermosillo", "Mazatlan", "Whitehorse"].map((city) => [`America/${city} M`, Infinity])),
    "America/Ciudad_Juarez M": Date.UTC(2022, 10),
    "America/Santo_Domingo E": Date.UTC(1975, 0),
  };
  /** @type {Record<string, string | undefined>} Zones that keep summer time since 2026. Node.js keeps its name too. */
  const ALWAYS_SUMMER = { "America/Vancouver": "PDT", "America/Edmonton": "MDT", "America/Inuvik": "MDT", "America/Winnipeg": "CDT" };
  /** @type {Record<string, string>} The letter of each style in locales.txt. */
  const TABLE_STYLES = { n: "numeric", 2: "2-digit", w: "narrow", s: "short", l: "long" };
  const OFFSET = /^([+-])([01]\d|2[0-3])(?::?([0-5]\d))?$/;
  const DATE = { year: "numeric", month: "numeric", day: "numeric" };
  const TIME = { hour: "numeric", minute: "numeric", second: "numeric" };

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

  /**
   * Adds the fields that a method shows if the options name none.
   * @type {(method: string, options: Settings) => Settings}
   */
  function withDefaults(method, options) {
    const any = (/** @type {string[]} */ ...names) => names.some((name) => options[name] !== undefined);
    const hasDate = any("weekday", "year", "month", "day");
    const hasTime = any("dayPeriod", "hour", "minute", "second", "fractionalSecondDigits");
    const [isForDate, isForTime] = [method === "toLocaleDateString", method === "toLocaleTimeString"];
    if (any("dateStyle", "timeStyle")) {
      if (hasDate || hasTime || any("era", "timeZoneName") || (isForDate && any("timeStyle")) || (isForTime && any("dateStyle"))) {
        throw new TypeError(`${method}: dateStyle or timeStyle cannot be used with these options`);
      }
      return options;
    }
    if ((hasDate && !isForTime) || (hasTime && !isForDate)) return options;
    return { ...options, ...(!isForTime && DATE), ...((isForTime || method === "toLocaleString") && TIME) };
  }

  /** @type {(settings: Settings) => Settings} */
  function shownFields(settings) {
    const { dateStyle, timeStyle } = settings;
    if (!dateStyle && !timeStyle) return { ...settings };
    const month = dateStyle === "medium" ? "short" : "long";
    return {
      ...(dateStyle && { ...DATE, ...(dateStyle === "short" ? { year: "2-digit" } : { month }) }),
      ...(dateStyle === "full" && { weekday: "long" }),
      ...(timeStyle && { ...TIME, ...(timeStyle === "short" && { second: undefined }) }),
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

  /** @type {(settings: Settings, calendar: unknown, cycle: unknown) => Format | undefined} */
  function americanFormat(settings, calendar, cycle = "h12") {
    const is12 = cycle === "h11" || cycle === "h12";
    const fields = shownFields(settings);
    if (fields.hour && !is12) fields.hour = "2-digit";
    const isClock = fields.minute && (fields.hour || fields.second);
    for (const unit of ["minute", "second"]) fields[unit] &&= isClock ? "2-digit" : "numeric";
    let pattern = patternOf(fields, is12);
    if (calendar === "iso8601") {
      // Only the form that Temporal polyfills use to find an offset.
      if (pattern !== "M/d/y G, h:m:s" || fields.year !== "numeric") return undefined;
      pattern = " y-M-d, h:m:s";
      fields.month = fields.day = "2-digit";
    }
    const pieces = pattern?.match(/[a-zA-Z]|[^a-zA-Z]+/g)?.map((piece) => {
      const type = TYPES[piece];
      return type ? { letter: piece, style: piece === "S" ? fields.fractionalSecondDigits : fields[type] } : piece.replace("@", "at");
    });
    return pieces && { pieces, hourCycle: fields.hour && cycle };
  }

  /** @type {(formats: import("./tools").DateFormats, settings: Settings, cycle: unknown) => Format | undefined} */
  function tableFormat({ names, patterns, ...lists }, settings, cycle) {
    const { dateStyle, timeStyle, weekday, year, month, day, hour, minute, second, ...others } = settings;
    const keys = common.read("keys");
    /** @type {(list: keyof typeof lists, values: unknown[]) => string | undefined} */
    const find = (list, values) => patterns[lists[list][keys[list === "joins" ? "dates" : list].indexOf(values.join())] ?? -1];
    const [dateFields, timeFields] = [[weekday, year, month, day], [hour, minute, second]];
    const [date, time] = [find("dates", dateFields), find("times", [...timeFields, cycle])];
    let pattern;
    if (dateStyle || timeStyle) pattern = find("styles", [dateStyle, timeStyle, timeStyle && cycle]);
    else if (!timeFields.some(Boolean)) pattern = date;
    else if (!dateFields.some(Boolean)) pattern = time;
    else pattern = date && time && find("joins", dateFields)?.replace("{D}", date).replace("{T}", time);
    if (!pattern || Object.keys(others).length > 0) return undefined;
    /** @type {Format} */
    const format = { pieces: [] };
    for (const [literal, letter, style, number] of pattern.matchAll(/\{(.)(.)(\d*)\}|[^{]+/g)) {
      if (letter === "h") format.hourCycle = `h${number}`;
      const list = number && letter !== "h" ? names[Number(number)].split("|") : undefined;
      format.pieces.push(letter ? { letter, style: TABLE_STYLES[style], names: list } : literal);
    }
    return format;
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
    if (ms < 0 || ms >= Date.UTC(9999, 11, 31, 23, 59)) return offsetText(offset, false);
    if (ms >= Date.UTC(2026, 3) && ALWAYS_SUMMER[zone]) return ALWAYS_SUMMER[zone];
    if (offset === 0 && (zone === "Antarctica/Troll" || zone === "+00:00")) return "GMT";
    const since = UNABBREVIATED[`${zone} ${abbreviation[0]}`] ?? 0;
    if (ms < since || !ABBREVIATIONS.includes(abbreviation + offset / 3600)) return offsetText(offset, false);
    return zone === "America/Adak" ? abbreviation.replace("H", "HA") : abbreviation;
  }

  /**
   * A zone's canonical name, and its offset in seconds if the name is one.
   * @type {(name: string) => [string | undefined, number?]}
   */
  function zoneOf(name) {
    const [, sign, hours, minutes = "00"] = OFFSET.exec(name) ?? [];
    if (!sign) return [native.zoneName(name.toWellFormed())];
    const seconds = Number(`${sign}1`) * (Number(hours) * 3600 + Number(minutes) * 60);
    return [offsetText(seconds, true).slice(3), seconds];
  }

  class Formatter {
    #method;
    #pieces;
    #fixedOffset;
    /** @type {Settings} What `resolvedOptions` returns. */
    resolved;

    /**
     * @param {string} method
     * @param {unknown} locales
     * @param {Record<string, unknown>} options
     */
    constructor(method, locales, options) {
      cost(2_000);
      const locale = common.require(method, locales);
      const { calendar = "gregory", numberingSystem = "latn", hourCycle: asked, ...settings } = withDefaults(method, read(method, options));
      const { hour12, timeZone: name = "UTC" } = options;
      const [timeZone, fixedOffset] = zoneOf(String(name));
      if (!timeZone) throw new RangeError(`${method}: unknown timeZone '${name}'; use an IANA name such as 'Europe/Paris'`);
      const tag = locale.tag + locale.extension;
      if (locale.cycle && (asked ?? hour12) !== undefined) throw unsupported(method, `the combination of '${tag}' and hour12 or hourCycle`);
      const cycle = hour12 === undefined ? (asked ?? locale.cycle) : hour12 ? "h12" : "h23";
      const format = locale.dates ? calendar === "gregory" && tableFormat(common.read(locale.dates), settings, cycle) : americanFormat(settings, calendar, cycle);
      if (!format) {
        const given = Object.entries({ ...read(method, options), ...settings, hour12 }).filter(([, value]) => value !== undefined);
        throw unsupported(method, `the combination of locale '${tag}', ${given.map(([option, value]) => `${option} '${value}'`).join(", ")}`);
      }
      const { pieces, hourCycle } = format;
      this.#method = method;
      this.#pieces = pieces;
      this.#fixedOffset = fixedOffset;
      if (!settings.dateStyle && !settings.timeStyle) {
        for (const piece of pieces) if (typeof piece !== "string" && piece.letter in FIELDS) settings[TYPES[piece.letter]] = String(piece.style);
      }
      const shown = Object.keys(OPTIONS).map((option) => [option, settings[option]]);
      this.resolved = {
        ...{ locale: locale.resolved + locale.extension, calendar, numberingSystem, timeZone },
        ...(hourCycle ? { hourCycle, hour12: hourCycle === "h11" || hourCycle === "h12" } : {}),
        ...Object.fromEntries(shown.filter(([, value]) => value !== undefined)),
      };
    }

    /** @type {(time: unknown) => import("./tools").Part[]} */
    parts(time = Date.now()) {
      const ms = new Date(Number(time)).getTime();
      if (Number.isNaN(ms)) throw new RangeError(`${this.#method}: Invalid time value`);
      cost(500);
      const { timeZone, hourCycle, calendar } = this.resolved;
      const fixed = this.#fixedOffset;
      const [seconds, abbreviation] = fixed === undefined ? native.zoneAt(String(timeZone), Math.floor(ms / 1000)) : [fixed, ""];
      const offset = Number(seconds);
      // The local time of the first and last instants lies outside the range of a Date.
      const cycles = Math.trunc(ms / CYCLE_MS);
      const local = new Date(ms - cycles * CYCLE_MS + offset * 1000);
      const [year, hour] = [local.getUTCFullYear() + cycles * 400, local.getUTCHours()];
      if (calendar === "iso8601" && year < 1583) throw unsupported(this.#method, "calendar 'iso8601' before 1583");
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
        S: (digits) => String(1000 + local.getUTCMilliseconds()).slice(1, 1 + Number(digits)),
        a: () => (hour < 12 ? "AM" : "PM"),
        z: (style) => (style === "short" ? shortName(String(timeZone), ms, offset, abbreviation) : offsetText(offset, style === "longOffset")),
      };
      /** @type {(letter: string, names: string[]) => string} */
      const named = (letter, names) => names[{ E: local.getUTCDay(), M: local.getUTCMonth() }[letter] ?? Math.floor((hour * names.length) / 24)];
      return this.#pieces.map((piece) => {
        if (typeof piece === "string") return { type: "literal", value: piece };
        const { letter, style, names } = piece;
        return { type: TYPES[letter], value: names ? named(letter, names) : values[letter](style) };
      });
    }
  }
  common.formatters.DateTimeFormat = Formatter;

  for (const method of ["toLocaleString", "toLocaleDateString", "toLocaleTimeString"]) {
    const named = {
      /** @type {(this: Date, locales: unknown, options?: Record<string, unknown>) => string} */
      [method](locales, options = {}) {
        const ms = getTime.call(this);
        return Number.isNaN(ms) ? "Invalid Date" : common.text(new Formatter(method, locales, options).parts(ms));
      },
    };
    hide(Date.prototype, method, named[method]);
  }
};
