// `Intl`, with `Collator`, `DateTimeFormat`, `NumberFormat` and a part of `Locale`. Its other parts
// stay undefined, so that tests for them work.

/** @typedef {import("./tools").Formatter} Formatter */

(/** @type {import("./tools").Tools} */ { hide, isPure, native, shared: { locales: common } }) => {
  const intl = {};
  hide(intl, Symbol.toStringTag, "Intl");
  hide(globalThis, "Intl", intl);

  /**
   * Adds a constructor, which also works without `new`.
   * @template State
   * @param {string} name
   * @param {(locales: unknown, options: Record<string, unknown>) => State} create
   * @param {(stateOf: (instance: object) => State) => object} membersWith
   */
  function define(name, create, membersWith) {
    /** @type {WeakMap<object, State>} */
    const states = new WeakMap();
    /** @this {unknown} */
    function Type(locales = undefined, options = {}) {
      const made = new.target ? this : Object.create(Type.prototype);
      states.set(made, create(locales, options));
      return made;
    }
    const members = membersWith((instance) => {
      const state = states.get(instance);
      if (state === undefined) throw new TypeError(`this method must be called on an Intl.${name}`);
      return state;
    });
    for (const key of Object.keys(members)) {
      Object.defineProperty(Type.prototype, key, { ...Object.getOwnPropertyDescriptor(members, key), enumerable: false });
    }
    hide(Type.prototype, Symbol.toStringTag, `Intl.${name}`);
    hide(intl, name, Object.defineProperty(Type, "name", { value: name }));
    return Type;
  }

  /** @param {string} tag */
  function supported(tag) {
    const locale = common.find(tag);
    return locale ? [locale.tag + locale.extension] : [];
  }

  /**
   * @param {"DateTimeFormat" | "NumberFormat"} name
   * @param {(formatter: Formatter, value: unknown) => unknown} format
   */
  function defineFormat(name, format) {
    /** @type {(locales: unknown, options: Record<string, unknown>) => { formatter: Formatter, format?: (value: unknown) => unknown }} */
    const create = (locales, options) => ({ formatter: new common.formatters[name](`Intl.${name}`, locales, options) });
    const type = define(name, create, (stateOf) => ({
      get format() {
        const state = stateOf(this);
        state.format ??= (value) => format(state.formatter, value);
        return state.format;
      },
      /** @param {unknown} value */
      formatToParts(value) {
        return stateOf(this).formatter.parts(value);
      },
      resolvedOptions() {
        return { ...stateOf(this).formatter.resolved };
      },
    }));
    hide(type, "supportedLocalesOf", (/** @type {unknown} */ locales = []) => [locales].flat().map(String).flatMap(supported));
  }

  /** @type {(formatter: Formatter, value: unknown) => string} */
  const text = (formatter, value) => common.text(formatter.parts(value));

  /**
   * Luxon checks a zone by formatting the current time, and takes any exception for an unknown zone.
   * Where there is no clock, the exception therefore waits until the text is used.
   * @param {Formatter} formatter
   */
  function formatNow(formatter) {
    if (!isPure()) return text(formatter, Date.now());
    return Object.defineProperties({}, Object.fromEntries(["toJSON", Symbol.toPrimitive, "length"].map((key) => [key, { get: Date.now }])));
  }

  defineFormat("DateTimeFormat", (formatter, date) => (date === undefined ? formatNow(formatter) : text(formatter, date)));
  defineFormat("NumberFormat", text);

  /** @type {(left: string, right: unknown, key: string) => number} */
  const compare = Function.prototype.call.bind(String.prototype.localeCompare);

  /** @type {(locales: unknown, options: object) => (left: unknown, right: unknown) => number} */
  function comparison(locales, options) {
    const key = native.collationKey(locales, options);
    try {
      compare("", "", key);
    } catch (error) {
      throw error instanceof RangeError ? new RangeError(error.message.replace("localeCompare", "Intl.Collator")) : error;
    }
    return (left, right) => compare(typeof left === "string" ? left : `${left}`, right, key);
  }

  define("Collator", comparison, (stateOf) => ({
    get compare() {
      return stateOf(this);
    },
  }));

  /** Without this, Luxon would start the weeks of every locale on Monday. */
  class Locale {
    #locale;

    /** @param {unknown} tag */
    constructor(tag, options = {}) {
      this.#locale = common.require("Intl.Locale", String(tag));
      for (const [name, value] of Object.entries(options)) if (value !== undefined) throw common.unsupported("Intl.Locale", `option '${name}'`);
    }
    get baseName() {
      return this.#locale.tag;
    }
    get language() {
      return this.baseName.split("-")[0];
    }
    get region() {
      return this.baseName.split("-")[1];
    }
    getWeekInfo() {
      const { firstDay, weekend } = this.#locale.week;
      return { firstDay, weekend: [...weekend] };
    }
    toString() {
      return this.baseName + this.#locale.extension;
    }
  }
  hide(intl, "Locale", Locale);
};
