// Installs the locale-sensitive methods. Each gives the result of Node.js with the default locale
// en-US and the time zone UTC, or throws a RangeError that names the unsupported locale or option.
// Runs before the prelude, which adds cost accounting to these methods and freezes them.

/** @typedef {string | string[] | undefined} Locales */
(/** @type {(left: string, right: string, settings: string) => number} */ collate) => {
  const { stringify } = JSON;
  const { toWellFormed } = String.prototype;
  const { apply } = Reflect;

  /** @type {(prototype: object, methods: object) => void} */
  const install = (prototype, methods) => {
    for (const [name, value] of Object.entries(methods)) {
      Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
    }
  };

  /** @param {Locales} locales */
  const preferred = (locales) => String((Array.isArray(locales) ? locales[0] : locales) ?? "en-US");

  /** @type {(method: string, what: string) => RangeError} */
  const unsupported = (method, what) =>
    new RangeError(`${method}: ${what} is not supported; format the value in the client`);

  /** @type {(method: string, locales: Locales, options: object, supported: string[]) => void} */
  const requireSupported = (method, locales, options, supported) => {
    const locale = preferred(locales);
    if (!/^(en|en-US|default)$/i.test(locale)) throw unsupported(method, `locale '${locale}'`);
    for (const [name, value] of Object.entries(options)) {
      if (value !== undefined && !supported.includes(name)) {
        throw unsupported(method, `option '${name}'`);
      }
    }
  };

  /** @type {(method: string, text: string, locales: Locales) => string} */
  const casingLanguage = (method, text, locales) => {
    const language = preferred(locales).split("-")[0].toLowerCase();
    const lithuanian = language === "lt" && /\p{M}|[ÌÍĨ]/u.test(text);
    const greek = language === "el" && method === "toLocaleUpperCase" && /\p{sc=Greek}/u.test(text);
    if (lithuanian || greek) throw unsupported(method, `locale '${language}'`);
    return language === "az" ? "tr" : language;
  };

  install(String.prototype, {
    /** @type {(this: string, other: string, l: Locales, o?: Intl.CollatorOptions) => number} */
    localeCompare(other, locales, options) {
      let settings = "{}";
      if (locales !== undefined || options !== undefined) {
        const { usage, collation, sensitivity, caseFirst, numeric, ignorePunctuation } = options ?? {};
        settings = stringify({
          locale: preferred(locales),
          usage,
          collation,
          sensitivity,
          caseFirst: caseFirst?.toString(),
          numeric: numeric === undefined ? undefined : !!numeric,
          ignorePunctuation: ignorePunctuation === undefined ? undefined : !!ignorePunctuation,
        });
      }
      return collate(apply(toWellFormed, this, []), apply(toWellFormed, other, []), settings);
    },
    /** @type {(this: string, locales: Locales) => string} */
    toLocaleUpperCase(locales) {
      const turkic = casingLanguage("toLocaleUpperCase", this, locales) === "tr";
      return (turkic ? this.replace(/i/g, "İ") : this).toUpperCase();
    },
    /** @type {(this: string, locales: Locales) => string} */
    toLocaleLowerCase(locales) {
      const turkic = casingLanguage("toLocaleLowerCase", this, locales) === "tr";
      return (turkic ? this.replace(/İ|I\u0307/g, "i").replace(/I/g, "ı") : this).toLowerCase();
    },
  });

  /**
   * Rounds the shortest decimal form half away from zero, as ICU does: 1.005 gives 1.01, where
   * `toFixed` gives 1.00.
   * @type {(magnitude: number | bigint, places: number) => [string, string]}
   */
  const rounded = (magnitude, places) => {
    const [mantissa, exponent = "0"] = String(magnitude).split("e");
    const [whole, fraction = ""] = mantissa.split(".");
    const shift = Number(exponent) - fraction.length + places;
    const scale = 10n ** BigInt(Math.abs(shift));
    const exact = BigInt(whole + fraction);
    const scaled = shift >= 0 ? exact * scale : (exact + scale / 2n) / scale;
    const digits = String(scaled).padStart(places + 1, "0");
    return [digits.slice(0, digits.length - places), digits.slice(digits.length - places)];
  };

  /** @type {Record<string, [symbol: string, places: number] | undefined>} */
  const CURRENCIES = { USD: ["$", 2], EUR: ["€", 2], GBP: ["£", 2], JPY: ["¥", 0] };
  const NUMBER_OPTIONS = [
    "style",
    "currency",
    "useGrouping",
    "minimumIntegerDigits",
    "minimumFractionDigits",
    "maximumFractionDigits",
  ];

  /** @type {(options: Intl.NumberFormatOptions) => { symbol: string, min: number, max: number }} */
  const numberStyle = ({ style = "decimal", currency, minimumFractionDigits, maximumFractionDigits }) => {
    const money = style === "currency" ? CURRENCIES[String(currency).toUpperCase()] : undefined;
    if (style !== "decimal" && money === undefined) {
      const what = style === "currency" ? `currency '${currency}'` : `style '${style}'`;
      throw unsupported("toLocaleString", what);
    }
    const min = Math.floor(minimumFractionDigits ?? Math.min(money?.[1] ?? 0, maximumFractionDigits ?? 2));
    const max = Math.floor(maximumFractionDigits ?? Math.max(money?.[1] ?? 3, min));
    if (!(min >= 0 && min <= max && max <= 100)) {
      throw new RangeError("toLocaleString: minimumFractionDigits or maximumFractionDigits is out of range");
    }
    return { symbol: money?.[0] ?? "", min, max };
  };

  const numbers = {
    /** @type {(this: number | bigint, l: Locales, o?: Intl.NumberFormatOptions) => string} */
    toLocaleString(locales, options = {}) {
      requireSupported("toLocaleString", locales, options, NUMBER_OPTIONS);
      const { symbol, min, max } = numberStyle(options);
      const { useGrouping = true, minimumIntegerDigits = 1 } = options;
      const value = this.valueOf();
      const negative = value < 0 || Object.is(value, -0);
      const prefix = (negative ? "-" : "") + symbol;
      if (typeof value === "number" && !Number.isFinite(value)) {
        return prefix + (Number.isNaN(value) ? "NaN" : "∞");
      }
      let [whole, fraction] = rounded(negative ? -value : value, max);
      whole = whole.padStart(minimumIntegerDigits, "0");
      if (useGrouping === "min2" ? whole.length > 4 : useGrouping) {
        whole = whole.replace(/\B(?=(\d{3})+$)/g, ",");
      }
      fraction = fraction.replace(/0+$/, "").padEnd(min, "0");
      return prefix + whole + (fraction && `.${fraction}`);
    },
  };
  install(Number.prototype, numbers);
  install(BigInt.prototype, numbers);

  // globals/dates.js replaces these in a bundle that names one of them.
  /** @param {Date} date */
  const day = (date) => {
    const year = date.getUTCFullYear();
    return `${date.getUTCMonth() + 1}/${date.getUTCDate()}/${year > 0 ? year : 1 - year}`;
  };
  /** @param {Date} date */
  const time = (date) => {
    const hour = date.getUTCHours();
    return `${hour % 12 || 12}${date.toISOString().slice(-11, -5)} ${hour < 12 ? "AM" : "PM"}`;
  };
  const dateParts = { toLocaleString: [day, time], toLocaleDateString: [day], toLocaleTimeString: [time] };
  for (const [method, parts] of Object.entries(dateParts)) {
    install(Date.prototype, {
      /** @type {(this: Date, l: Locales, o?: Intl.DateTimeFormatOptions) => string} */
      [method](locales, options = {}) {
        if (Number.isNaN(this.getTime())) return "Invalid Date";
        requireSupported(method, locales, options, ["timeZone"]);
        const { timeZone = "UTC" } = options;
        if (!/^(Etc\/)?(UTC|GMT)$/i.test(timeZone)) throw unsupported(method, `timeZone '${timeZone}'`);
        return parts.map((part) => part(this)).join(", ");
      },
    });
  }

  install(Array.prototype, {
    /** @type {(this: (number | null)[], locales: Locales, options?: object) => string} */
    toLocaleString(locales, options) {
      return Array.from(this, (item) => item?.toLocaleString(locales, options)).join(",");
    },
  });
};
