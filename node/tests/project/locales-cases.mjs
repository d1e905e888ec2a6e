// Runs both on a node and in Node.js.
const attempt = (run) => {
  try {
    return run();
  } catch (error) {
    return { [error.name]: error.message };
  }
};

/** Values that JSON cannot carry. */
const SPECIAL = { nan: NaN, infinity: Infinity, minusInfinity: -Infinity, minusZero: -0, big: -123456789012345678901234n };

export const numbers = ({ cases }) =>
  cases.map(([locale, options, given]) =>
    attempt(() => {
      const value = SPECIAL[given] ?? given;
      const format = new Intl.NumberFormat(locale, options);
      return [format.format(value), format.formatToParts(value), format.resolvedOptions(), value.toLocaleString(locale, options)];
    }),
  );

export const amounts = ({ locale, currencies }) => currencies.map((currency) => (-1234.567).toLocaleString(locale, { style: "currency", currency }));

export const lists = ({ locale }) => [[1234.5, null, 10n ** 4n], new Float64Array([1234.5, 0])].map((list) => list.toLocaleString(locale, { style: "percent" }));

export const facts = ({ tags }) =>
  tags.map((tag) => {
    const locale = new Intl.Locale(tag.toUpperCase());
    return [String(locale), locale.language, locale.region ?? null, locale.getWeekInfo(), Intl.NumberFormat.supportedLocalesOf([tag.toLowerCase(), "qq"])];
  });

export const orders = ({ cases, words }) =>
  cases.map(([locale, options]) => [
    words.toSorted(new Intl.Collator(locale, options).compare),
    words.toSorted((a, b) => a.localeCompare(b, locale, options)),
  ]);
