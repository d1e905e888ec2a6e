// Joins a locale and the options of a comparison into a key, which collation/collators.rs reads.
// A locale alone is a key too.

(/** @type {unknown} */ locales, /** @type {Intl.CollatorOptions | undefined} */ options) => {
  const locale = (Array.isArray(locales) ? locales[0] : locales) ?? "en-US";
  const { usage, collation, sensitivity, caseFirst, numeric, ignorePunctuation } = options ?? {};
  const isNumeric = numeric === undefined ? undefined : !!numeric;
  const isIgnoring = ignorePunctuation === undefined ? undefined : !!ignorePunctuation;
  return `${locale}\0${usage}\0${collation}\0${sensitivity}\0${caseFirst}\0${isNumeric}\0${isIgnoring}`;
};
