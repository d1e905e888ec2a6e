// Installs the locale-sensitive methods that every isolate has. Each gives the result of Node.js with
// the default locale en-US, or throws a RangeError that names the unsupported locale. Runs before the
// prelude, which adds cost accounting to these methods and freezes them.

/** @typedef {string | string[] | undefined} Locales */
(/** @type {String["localeCompare"]} */ localeCompare) => {
  /** @type {(prototype: object, methods: object) => void} */
  const install = (prototype, methods) => {
    for (const [name, value] of Object.entries(methods)) {
      Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
    }
  };

  /** @type {(method: string, text: string, locales: Locales) => string} */
  const casingLanguage = (method, text, locales) => {
    const language = String((Array.isArray(locales) ? locales[0] : locales) ?? "en").split("-")[0].toLowerCase();
    const lithuanian = language === "lt" && /\p{M}|[ÌÍĨ]/u.test(text);
    const greek = language === "el" && method === "toLocaleUpperCase" && /\p{sc=Greek}/u.test(text);
    if (lithuanian || greek) throw new RangeError(`${method}: locale '${language}' is not supported for this text; convert it in the client`);
    return language === "az" ? "tr" : language;
  };

  install(String.prototype, {
    localeCompare,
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

  // globals/numbers.js and globals/dates.js replace these in a bundle that names one of them.
  function unnamed() {
    throw new TypeError("a toLocale… method of numbers and dates is only available if the code spells out its name");
  }
  for (const { prototype } of [Number, BigInt, Date]) install(prototype, { toLocaleString: unnamed });
  install(Date.prototype, { toLocaleDateString: unnamed, toLocaleTimeString: unnamed });

  install(Array.prototype, {
    /** @type {(this: (number | null)[], locales: Locales, options?: object) => string} */
    toLocaleString(locales, options) {
      return Array.from(this, (item) => item?.toLocaleString(locales, options)).join(",");
    },
  });
};
