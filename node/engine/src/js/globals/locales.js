// What numbers.js, dates.js and intl.js share: the table of locales in locales.txt.

(/** @type {import("./tools").Tools} */ { cost, native, shared }) => {
  /** A tag with the extensions that libraries add. */
  const EXTENDED = /^(.*)(-u(?=-)(?:-ca-gregory)?(?:-hc-(h11|h12|h23|h24))?(?:-nu-latn)?)$/;
  const LONGEST_TAG = 100;
  /** @type {Map<string, import("./tools").Unchecked>} The lines that this call has read. */
  const lines = new Map();

  /** @param {string} name */
  function read(name) {
    if (!lines.has(name)) {
      cost(1_000);
      const json = native.localeLine(name);
      if (json === undefined) return undefined;
      lines.set(name, JSON.parse(json));
    }
    return lines.get(name);
  }

  /** @param {string} tag */
  function find(tag) {
    if (tag.length > LONGEST_TAG) return undefined;
    const lower = tag.toLowerCase();
    const [, name = lower, extension = "", cycle] = EXTENDED.exec(lower) ?? [];
    const locale = read(`locale/${name === "default" ? "en-us" : name.toWellFormed()}`);
    return locale && !(cycle && locale.dates) ? { ...locale, extension, cycle } : undefined;
  }

  /** @type {(method: string, what: string) => RangeError} */
  const unsupported = (method, what) =>
    new RangeError(`${method}: ${what} is not supported; use a format that docs/guide/locales.md lists, or format the value in the client`);

  shared.locales = {
    formatters: {},
    read,
    find,
    unsupported,
    require(method, locales) {
      const tag = String((Array.isArray(locales) ? locales[0] : locales) ?? "en-US");
      const locale = find(tag);
      if (locale) return locale;
      const shown = tag.slice(0, LONGEST_TAG);
      if (/^[a-z]+(-[a-z\d]+)*$/i.test(shown)) throw unsupported(method, `locale '${shown}'`);
      throw new RangeError(`${method}: invalid locale '${shown}'; use a language tag such as 'en-US'`);
    },
    text: (parts) => parts.map(({ value }) => value).join(""),
  };
};
